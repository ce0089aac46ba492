// _core.Relay and _core.StreamKeys: what the relay needs from Redis.
#include <utility>

#include "bindings/operation_factory.hpp"
#include "relay/call.hpp"
#include "types/stream_keys.hpp"
#include "wire/server_error.hpp"

namespace redislock::bindings {
namespace {

py::object answers_as_tuple(const relay::answers& answers) {
    py::dict replies;
    for (const auto& [index, reply] : answers.replies) {
        if (reply.is_text()) replies[py::int_(index)] = py::bytes(reply.text);
        else if (reply.type == wire::reply::kind::integer) replies[py::int_(index)] = reply.integer;
        else raise(wire::unexpected_reply(reply));
    }
    return py::make_tuple(replies, answers.failure ? make_exception(*answers.failure) : py::none());
}

class relay_factory : public operation_factory {
public:
    explicit relay_factory(const client_options& options) : operation_factory(options) {}

    operation_ptr call(std::vector<relay::script_call> calls) const {
        return make<answers_as_tuple>(py::none(), relay::call, std::move(calls));
    }
    operation_ptr count(std::string command, std::vector<std::string> keys) const {
        return make<answers_as_tuple>(py::none(), relay::count, std::move(command), std::move(keys));
    }
};

stream_keys make_stream_keys(const std::string& prefix, bool has_parts) {
    return {unwrap(key_scheme::make(prefix)).changes(), has_parts};
}

}  // namespace

void register_relay(py::module_& m) {
    factory_class<relay_factory>(m, "Relay", "relay.",
                                 "Makes the operations of the relay. Each result is a dict with the replies "
                                 "other than 0 by the index of their request, and the first error or None.")
        .def(py::init<const client_options&>(), "options"_a)
        .def("call", &relay_factory::call, "calls"_a,
             "Call src/relay/scripts/relay.lua for each pair of keys and request. The replies are bytes.")
        .def("count", &relay_factory::count, "command"_a, "keys"_a, "Send XLEN or EXISTS for each key.");
    m.attr("WRONG_SCHEME_ADVICE") = wrong_scheme_advice;
    define_class<stream_keys>(m, "StreamKeys", "The keys of a change stream, see src/types/stream_keys.hpp.")
        .def(py::init(&make_stream_keys), "prefix"_a, "has_parts"_a)
        .def_property_readonly("name", &stream_keys::name)
        .def("key_for", &stream_keys::key_for, "balance_key"_a)
        .def("parts", &stream_keys::parts);
}

}  // namespace redislock::bindings
