// Collects samples for prometheus-cpp, which writes them in Prometheus's text format.
//
// The library's registry and its atomic counters are not used. The daemons count in plain integers
// on their executors anyway, so metrics cost nothing between two scrapes.
#pragma once

#include <prometheus/metric_family.h>

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/base/time.h"
#include "schema/stats/activity.h"

namespace plumeria::observe {

class MetricFamilies {
 public:
  // A label's value may have any bytes. It is escaped by visible().
  using Labels = std::vector<prometheus::ClientMetric::Label>;

  // Each adds one sample to the family "plumeria_" + `name`. Requires: its labels differ from those
  // of the family's other samples.
  void counter(std::string_view name, const char* help, std::uint64_t value, Labels labels = {});
  void gauge(std::string_view name, const char* help, std::uint64_t value, Labels labels = {});
  void gauge(std::string_view name, const char* help, Duration value,
             Labels labels = {});  // seconds
  void histogram(std::string_view name, const char* help, const stats::Histogram& latencies,
                 Labels labels);

  std::string text() const;

 private:
  prometheus::ClientMetric& add(std::string_view name, const char* help,
                                prometheus::MetricType type, Labels labels);

  std::vector<prometheus::MetricFamily> families_;
};

}  // namespace plumeria::observe
