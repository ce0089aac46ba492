// _core.Histogram: the histogram of the load generator, for measurements in Python.
#include "load/histogram.hpp"

#include <pybind11/typing.h>

#include <cmath>
#include <mutex>

#include "bindings/bindings.hpp"

namespace redislock::bindings {
namespace {

constexpr double max_seconds = 1e9;  // above the histogram's range, and fits into 64 bits as nanoseconds

// Has a mutex, because threads of free-threaded Python can use it at the same time. No Python code runs while
// it is locked.
class shared_histogram {
public:
    void record(double value) {
        const bool in_range = value >= 0 && value <= max_seconds;  // false for NaN
        if (!in_range) throw py::value_error("seconds must be from 0 to 1000000000");
        const auto latency = static_cast<nanos>(std::llround(value * static_cast<double>(second)));
        const std::scoped_lock guard(mutex_);
        histogram_.record(latency);
    }

    void merge(const py::bytes& encoded) {
        const std::string_view text(encoded);
        const std::scoped_lock guard(mutex_);
        if (!histogram_.merge_encoded(text)) throw py::value_error("invalid encoded histogram");
    }

    void clear() {
        const std::scoped_lock guard(mutex_);
        histogram_.clear();
    }

    load::histogram copy() const {
        const std::scoped_lock guard(mutex_);
        return histogram_;
    }

private:
    mutable std::mutex mutex_;
    load::histogram histogram_;
};

}  // namespace

py::dict summarize(const load::histogram& latencies) {
    py::dict result;
    result["count"] = latencies.count();
    result["min"] = seconds(latencies.min());
    result["mean"] = latencies.mean() / static_cast<double>(second);
    result["p50"] = seconds(latencies.quantile(0.50));
    result["p95"] = seconds(latencies.quantile(0.95));
    result["p99"] = seconds(latencies.quantile(0.99));
    result["p999"] = seconds(latencies.quantile(0.999));
    result["max"] = seconds(latencies.max());
    return result;
}

void register_histogram(py::module_& m) {
    define_class<shared_histogram>(m, "Histogram",
                                   "A histogram of latencies in seconds, exact to three significant digits.")
        .def(py::init<>())
        .def("record", &shared_histogram::record, "seconds"_a, "Add one latency.")
        .def("merge", &shared_histogram::merge, "encoded"_a,
             "Add an encoded histogram, without loss of precision.")
        .def(
            "encode", [](const shared_histogram& histogram) { return py::bytes(histogram.copy().encode()); },
            "Return the histogram in a compact form for `merge`.")
        .def("clear", &shared_histogram::clear, "Remove all latencies.")
        .def(
            "summary",
            [](const shared_histogram& histogram) -> py::typing::Dict<py::str, py::object> {
                return summarize(histogram.copy());
            },
            "Return the fields of a Latency: count, min, mean, percentiles and max.");
}

}  // namespace redislock::bindings
