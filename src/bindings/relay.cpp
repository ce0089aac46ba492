// _core.Relay: what the relay needs from Redis.
#include <utility>

#include "bindings/operation_factory.hpp"
#include "relay/call.hpp"

namespace redislock::bindings {
namespace {

py::object reply_as_bytes(const std::string& reply) { return py::bytes(reply); }

class relay_factory : public operation_factory {
public:
    explicit relay_factory(const client_options& options) : operation_factory(options) {}

    operation_ptr call(std::vector<std::string> keys, std::string request) const {
        return make<reply_as_bytes>(py::none(), relay::call, std::move(keys), std::move(request));
    }
};

}  // namespace

void register_relay(py::module_& m) {
    factory_class<relay_factory>(m, "Relay", "relay.", "Makes the operations of the relay.")
        .def(py::init<const client_options&>(), "options"_a)
        .def("call", &relay_factory::call, "keys"_a, "request"_a,
             "Call src/relay/scripts/relay.lua. The result is its reply, as bytes.");
}

}  // namespace redislock::bindings
