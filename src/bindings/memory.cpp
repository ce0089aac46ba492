// _core.MemorySession: sends commands to a memory:// server. For tests, which compare it with real servers.
#include "bindings/bindings.hpp"
#include "wire/command.hpp"

namespace redislock::bindings {
namespace {

py::object to_value(const wire::reply& reply) {
    using kind = wire::reply::kind;
    switch (reply.type) {
        case kind::nil: return py::none();
        case kind::integer: return py::int_(reply.integer);
        case kind::text: return py::bytes(reply.text);
        case kind::status: return py::str(reply.text);
        case kind::failure:
            return py::reinterpret_borrow<py::object>(PyExc_RuntimeError)(
                py::bytes(reply.text).attr("decode")());
        case kind::array:
        case kind::push: break;
    }
    py::list values;
    for (const auto& item : reply.items) values.append(to_value(item));
    return values;
}

py::object execute(memory::session& session, const py::list& arguments) {
    wire::commands request;
    request.begin(arguments.size());
    for (const auto argument : arguments) request.argument(std::string_view(py::cast<std::string>(argument)));
    std::vector<wire::reply> replies;
    {
        const py::gil_scoped_release released;
        memory::locked_server(session.server()).execute(session, request.bytes(), replies);
    }
    return to_value(replies.at(0));
}

}  // namespace

void register_memory(py::module_& m) {
    py::class_<memory::session>(m, "MemorySession", "A client of the memory:// server with this name.")
        .def(py::init([](const std::string& name) {
                 return std::make_unique<memory::session>(memory::server::named(name));
             }),
             "name"_a)
        .def("execute", &execute, "command"_a,
             "Run one command, a list of strings, and return the reply. An error reply is returned as a\n"
             "RuntimeError.")
        .def("__reduce__", &reject_pickling);
}

}  // namespace redislock::bindings
