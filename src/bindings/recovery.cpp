// _core.Relay: what the relay needs from Redis.
#include "recovery/call.hpp"

#include <utility>

#include "bindings/operation_factory.hpp"

namespace redislock::bindings {
namespace {

py::object reply_as_bytes(const std::string& reply) { return py::bytes(reply); }

class relay_factory : public operation_factory {
public:
    explicit relay_factory(const client_options& options) : operation_factory(options) {}

    operation_ptr call(const std::vector<py::bytes>& keys, const py::bytes& request) const {
        std::vector<std::string> names(keys.begin(), keys.end());
        return make<reply_as_bytes>(py::none(), recovery::call, std::move(names), std::string(request));
    }
    operation_ptr is_master(std::string key) const {
        return make(py::none(), recovery::is_master, std::move(key));
    }
};

}  // namespace

void register_recovery(py::module_& m) {
    factory_class<relay_factory>(m, "Relay", "relay.", "Makes the operations of the relay.")
        .def(py::init<const client_options&>(), "options"_a)
        .def("call", &relay_factory::call, "keys"_a, "request"_a,
             "Call src/recovery/scripts/relay.lua. The result is its reply, as bytes.")
        .def("is_master", &relay_factory::is_master, "key"_a,
             "Ask the Sentinels or the cluster whether the server of this key is the master.");
}

}  // namespace redislock::bindings
