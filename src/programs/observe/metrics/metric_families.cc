#include "programs/observe/metrics/metric_families.h"

#include <prometheus/text_serializer.h>

#include <algorithm>
#include <chrono>
#include <limits>

#include "runtime/base/visible.h"

namespace plumeria::observe {
namespace {

using prometheus::MetricType;

double in_seconds(Duration duration) { return std::chrono::duration<double>(duration).count(); }

}  // namespace

void MetricFamilies::counter(std::string_view name, const char* help, std::uint64_t value,
                             Labels labels) {
  add(name, help, MetricType::Counter, std::move(labels)).counter.value =
      static_cast<double>(value);
}

void MetricFamilies::gauge(std::string_view name, const char* help, std::uint64_t value,
                           Labels labels) {
  add(name, help, MetricType::Gauge, std::move(labels)).gauge.value = static_cast<double>(value);
}

void MetricFamilies::gauge(std::string_view name, const char* help, Duration value, Labels labels) {
  add(name, help, MetricType::Gauge, std::move(labels)).gauge.value = in_seconds(value);
}

void MetricFamilies::histogram(std::string_view name, const char* help,
                               const stats::Histogram& latencies, Labels labels) {
  auto& sample = add(name, help, MetricType::Histogram, std::move(labels)).histogram;
  for (std::size_t i = 0; i < stats::Histogram::bucket_count; ++i) {
    sample.sample_count += latencies.buckets[i];
    sample.bucket.push_back({sample.sample_count, in_seconds(stats::Histogram::upper_bound(i))});
  }
  sample.bucket.back().upper_bound = std::numeric_limits<double>::infinity();
  sample.sample_sum = in_seconds(latencies.sum);
}

std::string MetricFamilies::text() const {
  return prometheus::TextSerializer().Serialize(families_);
}

prometheus::ClientMetric& MetricFamilies::add(std::string_view name, const char* help,
                                              MetricType type, Labels labels) {
  const std::string full_name = "plumeria_" + std::string(name);
  auto family = std::ranges::find(families_, full_name, &prometheus::MetricFamily::name);
  if (family == families_.end()) {
    family = families_.insert(family, prometheus::MetricFamily{full_name, help, type});
  }
  // Prometheus rejects the whole scrape if one value is not UTF-8, which a path need not be.
  for (auto& label : labels) label.value = visible(label.value);
  prometheus::ClientMetric& sample = family->metric.emplace_back();
  sample.label = std::move(labels);
  return sample;
}

}  // namespace plumeria::observe
