// plumeria-scale: runs one workload on many simulated mounts, in virtual time, and prints its
// figures as lines of JSON (docs/design/scaling.md, "The simulator's model").
//
//   --workload andrew|read|write|readers|writers|checkpoint|idle|recovery|failover|lifecycle
//   --mounts N            default: 1; the workload readers has one more, which writes
//   --osds N              default: 0, which is a served store
//   --seed N
//   --lease-s X           default: that of a new store
//
// The size of a workload; sim/scale/experiment.h has the defaults:
//
//   --files N             andrew, recovery, lifecycle: in the tree of each mount
//   --compile-ms X        andrew: to compile one file
//   --file-mib N          read, write, writers, checkpoint: of a file, or of a writer's own part
//   --seconds X           readers, writers
//   --read-ahead 1|0      readers
//   --shared-kib N        writers: the bytes that all of them write; 0: each has its own part
//   --set-size 0|1        checkpoint: whether one mount sets the size first
//   --dead N              recovery: more than --mounts means all
//   --lockd 1|0           lifecycle: whether a `plumeria lockd` is the first coordinator of a pool
//
// The model; sim/world/hardware.h has the meanings and the defaults:
//
//   --latency-us X  --link-mbs X  --disk-mbs X  --read-us X  --durable-us X  --copies N
//   --osd-request-us X  --message-us X  --copy-mbs X  --fuse-us X
//
// Exit code: 0 all is well, 1 the run failed, 2 wrong arguments.
#include <absl/strings/str_cat.h>

#include <cstdio>
#include <cstdlib>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "runtime/base/log/log.h"
#include "sim/scale/workloads.h"

namespace plumeria::sim::scale {
namespace {

constexpr double value_max = 1e6;  // of any option

struct Option {
  double least = 0;
  std::function<void(double)> set;
};

template <class Number>
Option count_option(Number& to, double least, std::uint64_t unit = 1) {
  return {least, [&to, unit](double value) {
            to = static_cast<Number>(static_cast<std::uint64_t>(value) * unit);
          }};
}

Option time_option(Duration& to, Duration unit, double least = 0) {
  return {least, [&to, unit](double value) {
            to = Duration(static_cast<Duration::rep>(value * static_cast<double>(unit.count())));
          }};
}

Option rate_option(double& to) {
  return {1, [&to](double value) { to = value * 1e6; }};
}

std::map<std::string, Option> options_of(Experiment& experiment) {
  HardwareModel& hardware = experiment.hardware;
  return {
      {"--mounts", count_option(experiment.mounts, 1)},
      {"--osds", count_option(hardware.osds, 0)},
      {"--seed", count_option(experiment.seed, 0)},
      {"--lease-s", time_option(experiment.lease, 1s, 1)},
      {"--files", count_option(experiment.files, 1)},
      {"--compile-ms", time_option(experiment.compile_time, 1ms)},
      {"--file-mib", count_option(experiment.file_size, 1, mebibyte)},
      {"--seconds", time_option(experiment.duration, 1s, 0.001)},
      {"--read-ahead", {0, [&experiment](double value) { experiment.reads_ahead = value > 0; }}},
      {"--shared-kib", count_option(experiment.shared_size, 0, kibibyte)},
      {"--set-size", {0, [&experiment](double value) { experiment.sets_size = value > 0; }}},
      {"--dead", count_option(experiment.dead, 1)},
      {"--lockd", {0, [&experiment](double value) { experiment.has_lockd = value > 0; }}},
      {"--latency-us", time_option(hardware.latency, 1us)},
      {"--link-mbs", rate_option(hardware.link_rate)},
      {"--disk-mbs", rate_option(hardware.disk_rate)},
      {"--read-us", time_option(hardware.read_time, 1us)},
      {"--durable-us", time_option(hardware.durable_time, 1us)},
      {"--copies", count_option(hardware.copies, 1)},
      {"--osd-request-us", time_option(hardware.osd_request_time, 1us)},
      {"--message-us", time_option(hardware.message_time, 1us)},
      {"--copy-mbs", rate_option(hardware.copy_rate)},
      {"--fuse-us", time_option(experiment.fuse_time, 1us)}};
}

std::string variant_of(const std::string& workload, const Experiment& experiment) {
  if (workload == "readers") return experiment.reads_ahead ? "read_ahead" : "no_read_ahead";
  if (workload == "writers" && experiment.shared_size == 0) return "disjoint";
  if (workload == "writers") return absl::StrCat(experiment.shared_size / kibibyte, "k");
  if (workload == "recovery" && experiment.dead > experiment.mounts) return "all";
  if (workload == "recovery") return absl::StrCat(experiment.dead);
  return "";
}

void print_figure(const std::string& workload, const Experiment& experiment, const Figure& figure) {
  std::printf(
      "{\"fs\": \"simulated\", \"store\": \"%s\", \"osds\": %u, \"mounts\": %zu, "
      "\"workload\": \"%s\", \"variant\": \"%s\", \"metric\": \"%s\", \"value\": %.6g, "
      "\"unit\": \"%s\"}\n",
      experiment.hardware.osds > 0 ? "pool" : "served", experiment.hardware.osds, experiment.mounts,
      workload.c_str(), variant_of(workload, experiment).c_str(), figure.metric.c_str(),
      figure.value, figure.unit.c_str());
}

int complain(const std::string& what) {
  std::fprintf(stderr, "plumeria-scale: %s; see the first lines of sim/scale_main.cc\n",
               what.c_str());
  return 2;
}

void drop_log(Severity, std::string_view) {}

int main(const std::vector<std::string>& words) {
  const std::map<std::string, Figures (*)(const Experiment&)> workloads = {
      {"andrew", run_andrew},        {"read", run_read},         {"write", run_write},
      {"readers", run_readers},      {"writers", run_writers},   {"idle", run_idle},
      {"recovery", run_recovery},    {"failover", run_failover}, {"lifecycle", run_lifecycle},
      {"checkpoint", run_checkpoint}};
  Experiment experiment;
  std::string workload;
  const std::map<std::string, Option> options = options_of(experiment);
  for (std::size_t i = 0; i < words.size(); i += 2) {
    if (i + 1 == words.size()) return complain(words[i] + " is not an option, or lacks its value");
    const std::string &name = words[i], &text = words[i + 1];
    if (name == "--workload") {
      workload = text;
      continue;
    }
    const auto option = options.find(name);
    if (option == options.end()) return complain("no option: " + name);
    char* rest = nullptr;
    const double value = std::strtod(text.c_str(), &rest);
    const bool is_in_range = value >= option->second.least && value <= value_max;
    if (text.empty() || *rest != 0 || !is_in_range) {
      return complain(absl::StrCat(name, " cannot be ", text));
    }
    option->second.set(value);
  }
  if (!workloads.contains(workload)) return complain("no workload: " + workload);
  if (experiment.shared_size > Application::write_size)
    return complain("--shared-kib is above 1024");
  if (!experiment.has_lockd && workload != "lifecycle") {
    return complain("--lockd 0 is only for the workload lifecycle");
  }

  set_log_sink(drop_log);
  const Figures figures = workloads.at(workload)(experiment);
  if (!figures) {
    std::fprintf(stderr, "plumeria-scale: %s\n", figures.error().message().c_str());
    return 1;
  }
  for (const Figure& figure : *figures) print_figure(workload, experiment, figure);
  return 0;
}

}  // namespace
}  // namespace plumeria::sim::scale

int main(int argc, char** argv) {
  return plumeria::sim::scale::main(std::vector<std::string>(argv + 1, argv + argc));
}
