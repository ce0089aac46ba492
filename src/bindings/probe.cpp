// _core.Probe: tries commands for `redislock health --features`.
#include "server_checks/probe.hpp"

#include <utility>

#include "bindings/operation_factory.hpp"

namespace redislock::bindings {
namespace {

// Converts a reply to None, int, str, list or, for an error, {"error": str}.
py::object reply_as_object(const wire::reply& reply) {
    using kind = wire::reply::kind;
    switch (reply.type) {
        case kind::nil: return py::none();
        case kind::integer: return py::int_(reply.integer);
        case kind::text:
        case kind::status: return decode(reply.text);
        case kind::failure: return py::dict("error"_a = decode(reply.text));
        case kind::array:
        case kind::push: break;
    }
    py::list items;
    for (const auto& item : reply.items) items.append(reply_as_object(item));
    return items;
}

class probe_factory : public operation_factory {
public:
    explicit probe_factory(const client_options& options) : operation_factory(options) {}

    operation_ptr command(std::vector<std::string> words) const {
        return make<reply_as_object>(py::none(), server_checks::try_command, std::move(words));
    }
    operation_ptr watch(std::string key) const {
        return make<reply_as_object>(py::none(), server_checks::try_watch, std::move(key));
    }
    operation_ptr subscribe(std::string channel) const {
        return make(py::none(), server_checks::try_subscribe, std::move(channel));
    }
};

}  // namespace

void register_probe(py::module_& m) {
    factory_class<probe_factory>(m, "Probe", "probe.",
                                 "Makes operations that fail if the server refuses them.")
        .def(py::init<const client_options&>(), "options"_a)
        .def("command", &probe_factory::command, "words"_a, "Send a command that may run twice.")
        .def("watch", &probe_factory::watch, "key"_a, "Send MULTI, EXEC and WATCH on another connection.")
        .def("subscribe", &probe_factory::subscribe, "channel"_a, "Subscribe to a channel, and unsubscribe.");
}

}  // namespace redislock::bindings
