// plumeria-sim: runs simulated clusters from seeds, and replays the one that failed.
//
//   plumeria-sim --seed N                     one run
//   plumeria-sim --seeds A-B                  many, until the first failure
//   --store disk|pool                         default: disk
//   --workload NAME                           of sim/cluster/runs/run.h; default: by the seed
//   --fault NAME                              of sim/cluster/faults/trouble.h; default: by the seed
//   --calls N                                 of the workload tree; default: 400
//   --slowness N                              clients pause N times as long: shorter histories
//   --features A,B|none                       of the workload mixed; default: by the seed
//   --quota                                   all files count for a quota; not for mixed
//   --no-journal                              shows that the workload living fails without one
//   --lock-servers N                          processes of `lockd`; default: by the seed
//   --trim-above P                            how full a log gets, in percent; default: by the seed
//   --plant NAME|none                         a planted fault (base/testing/fault.h)
//   --twice                                   each seed twice; their traces must be equal
//   --trace                                   what happens, line by line
//   --quiet                                   only failures, and of many seeds the marks never
//   reached
//
// Exit code: 0 all is well, 1 a run failed (with its seed and how to repeat it), 2 wrong arguments.
#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>
#include <absl/strings/str_split.h>
#include <malloc.h>

#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "runtime/base/log/log.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"
#include "sim/cluster/runs/damage_run.h"
#include "sim/cluster/runs/run.h"
#include "sim/mixed/mixed_run.h"
#include "sim/world/which_run.h"

namespace plumeria::sim {
namespace {

struct Arguments {
  std::uint64_t first = 1, last = 1;
  StoreKind store = StoreKind::disk;
  std::string workload, fault, plant, trim_above;
  bool twice = false, trace = false, quiet = false, embedded = false, quota = false;
  bool no_journal = false;
  std::size_t mounts = 0;
  int slowness = 1;
  std::optional<std::size_t> lock_servers;
  std::optional<std::uint64_t> calls;
  std::optional<std::vector<std::string>> features;
};

void choose_disk_cluster(RunOptions& options, RandomStream& random, const Arguments& arguments) {
  options.embedded = random.with_probability(1, 10) || arguments.embedded;
  if (arguments.mounts > 1) options.embedded = false;
  if (options.trouble == Trouble::rollback) {
    options.embedded = false;
    if (options.workload == "tree") options.workload = "operations";
  }
  if (options.embedded) return;
  // Drawn apart, so that a seed runs the rest as it did before there were any.
  RandomStream servers(options.seed * 104729 + 5);
  options.lock_servers =
      arguments.lock_servers.value_or(servers.with_probability(1, 3) ? servers.between(1, 4) : 0);
}

// What a seed runs unless it was said.
RunOptions options_for(std::uint64_t seed, const Arguments& arguments) {
  RandomStream random(seed);
  RunOptions options;
  options.seed = seed;
  options.store = arguments.store;
  options.workload = workload_names()[random.below(3)];
  // Drawn apart, so that the other seeds run what they did before there was this one.
  if (RandomStream(seed * 15485863 + 7).with_probability(1, 5)) options.workload = "operations";
  const std::vector<Trouble> troubles = drawn_troubles(options.store);
  options.trouble = troubles[random.below(troubles.size())];
  options.mounts = arguments.mounts;
  options.slowness = arguments.slowness;
  options.calls = arguments.calls;
  options.has_quota = arguments.quota;
  options.lacks_journal = arguments.no_journal;
  if (!arguments.trim_above.empty()) {
    options.trim_log_above = std::strtod(arguments.trim_above.c_str(), nullptr) / 100;
  }
  if (!arguments.workload.empty()) options.workload = arguments.workload;
  if (!arguments.fault.empty()) options.trouble = *trouble_of(arguments.fault);
  if (options.store == StoreKind::pool) {
    options.lock_servers = arguments.lock_servers.value_or(random.below(3));
    // Keep the trouble and change the workload, because lost leases are what a pool is run for.
    if (arguments.workload.empty() && options.workload == "tree" &&
        !costs_no_lease(options.trouble)) {
      options.workload = random.with_probability(1, 2) ? "files" : "operations";
    }
  } else {
    choose_disk_cluster(options, random, arguments);
  }
  if (options.workload == "mixed") {
    options.features = arguments.features.value_or(mixed::draw_features(seed));
  }
  if (options.workload == "deaths" || options.workload == "absences" ||
      options.workload == "living") {
    options.trouble = Trouble::none;
  }
  if (options.workload == "absences") options.embedded = false;
  if (is_damage(options.trouble)) return options;  // Those have a workload of their own.
  // Comparing call by call makes no sense where calls may be lost.
  if (options.workload == "tree" && !costs_no_lease(options.trouble)) {
    options.trouble = Trouble::calm;
  }
  if (options.workload == "tree" && options.embedded) options.trouble = Trouble::none;
  return options;
}

std::string conditions_of(const RunOptions& options) {
  if (options.workload != "mixed") return trouble_name(options.trouble);
  return options.features.empty() ? "none" : absl::StrJoin(options.features, ",");
}

std::string hint_for(const RunOptions& options, const Arguments& arguments) {
  std::string hint = absl::StrCat(
      "seed ", options.seed, " (commit ", commit(), "); repeat it: plumeria-sim --seed ",
      options.seed, " --workload ", options.workload,
      options.workload == "mixed" ? " --features " : " --fault ", conditions_of(options));
  if (options.store == StoreKind::pool) hint += " --store pool";
  if (options.embedded) hint += " --embedded";
  if (options.has_quota) hint += " --quota";
  if (options.lacks_journal) hint += " --no-journal";
  if (options.mounts != 0) absl::StrAppend(&hint, " --mounts ", options.mounts);
  if (options.slowness != 1) absl::StrAppend(&hint, " --slowness ", options.slowness);
  if (options.calls) absl::StrAppend(&hint, " --calls ", *options.calls);
  absl::StrAppend(&hint, " --lock-servers ", options.lock_servers);
  if (!arguments.trim_above.empty()) {
    absl::StrAppend(&hint, " --trim-above ", arguments.trim_above);
  }
  if (!arguments.plant.empty()) absl::StrAppend(&hint, " --plant ", arguments.plant);
  return hint;
}

// A broken promise inside the code under test ends the program, and somebody's timeout a run that
// spins within one event: say first how to repeat it.
void on_abort(int signal) {
  std::signal(signal, SIG_DFL);  // The second time it ends the program.
  std::fprintf(stderr, "plumeria-sim: aborted: %s\n", which_run().c_str());
  std::fflush(stderr);
  std::raise(signal);
}

void drop_log(Severity, std::string_view) {}
void print_line(std::string_view line) {
  std::printf("%.*s\n", static_cast<int>(line.size()), line.data());
}
void print_log(Severity, std::string_view line) { print_line("    log: " + std::string(line)); }

struct Totals {
  std::uint64_t runs = 0, calls = 0, events = 0;
  std::map<std::string, std::uint64_t> marks;
};

RunReport run_once(const RunOptions& options, const Arguments& arguments) {
  set_replay_hint(hint_for(options, arguments));
  RunReport report = options.workload == "mixed" ? mixed::run(options) : run(options);
  if (!report.failure.empty()) {
    std::fprintf(stderr, "plumeria-sim: failed: %s\n  %s\n", which_run().c_str(),
                 report.failure.c_str());
  }
  return report;
}

bool run_seed(std::uint64_t seed, const Arguments& arguments, Totals& totals) {
  RunOptions options = options_for(seed, arguments);
  if (arguments.trace) options.trace = print_line;
  const RunReport report = run_once(options, arguments);
  ++totals.runs;
  totals.calls += report.calls;
  totals.events += report.events;
  for (const auto& [mark, times] : report.marks) totals.marks[mark] += times;
  if (!report.failure.empty()) return false;
  if (!arguments.quiet) {
    std::printf(
        "seed %llu: %s under %s%s, %zu more lock servers, %llu calls, %llu events, %.1f s, trace "
        "%016llx\n",
        static_cast<unsigned long long>(seed), options.workload.c_str(),
        conditions_of(options).c_str(), options.embedded ? ", embedded" : "", options.lock_servers,
        static_cast<unsigned long long>(report.calls),
        static_cast<unsigned long long>(report.events),
        static_cast<double>(report.virtual_time / 1ms) / 1000.0,
        static_cast<unsigned long long>(report.trace_hash));
    std::fflush(stdout);
  }
  if (!arguments.twice) return true;
  const RunReport again = run_once(options, arguments);
  if (again.trace_hash == report.trace_hash && again.events == report.events) return true;
  std::fprintf(stderr, "plumeria-sim: took another course the second time: %s\n",
               which_run().c_str());
  return false;
}

// All marks, or those never reached. False if too many runs were made smaller: a wrong history also
// makes a search long, so that may hide a fault.
bool print_marks(Totals totals, bool quiet) {
  constexpr std::uint64_t runs_for_one_smaller = 10;
  std::uint64_t smaller = 0;
  for (const RareMark* mark = rare_marks(); mark != nullptr; mark = mark->next()) {
    totals.marks[std::string(mark->text())] += mark->times();
    if (mark->text().starts_with("judge: ")) smaller += mark->times();
  }
  std::printf("%llu runs, %llu calls, %llu events\n", static_cast<unsigned long long>(totals.runs),
              static_cast<unsigned long long>(totals.calls),
              static_cast<unsigned long long>(totals.events));
  for (const auto& [mark, times] : totals.marks) {
    if (quiet && times > 0) continue;
    std::printf("  %10llu  %s%s\n", static_cast<unsigned long long>(times), mark.c_str(),
                times == 0 ? "  <- never reached" : "");
  }
  if (smaller == 0) return true;
  std::printf("%llu runs were judged only with fewer calls\n",
              static_cast<unsigned long long>(smaller));
  return smaller * runs_for_one_smaller <= std::max(totals.runs, runs_for_one_smaller);
}

int complain(const std::string& what) {
  std::fprintf(stderr, "plumeria-sim: %s; see the first lines of sim/main.cc\n", what.c_str());
  return 2;
}

bool is_workload(const std::string& name) {
  return name == "mixed" || std::ranges::count(workload_names(), name) > 0;
}

bool parse_seeds(const std::string& text, Arguments& arguments) {
  const std::vector<std::string> ends = absl::StrSplit(text, '-');
  char* rest = nullptr;
  arguments.first = std::strtoull(ends.front().c_str(), &rest, 10);
  if (*rest != 0 || ends.front().empty()) return false;
  arguments.last = std::strtoull(ends.back().c_str(), &rest, 10);
  return *rest == 0 && !ends.back().empty() && ends.size() <= 2 &&
         arguments.first <= arguments.last;
}

int main(const std::vector<std::string>& words) {
  Arguments arguments;
  const std::map<std::string, bool*> flags = {
      {"--twice", &arguments.twice},           {"--trace", &arguments.trace},
      {"--quiet", &arguments.quiet},           {"--embedded", &arguments.embedded},
      {"--no-journal", &arguments.no_journal}, {"--quota", &arguments.quota}};
  for (std::size_t i = 0; i < words.size(); ++i) {
    const std::string& word = words[i];
    const bool has_value = i + 1 < words.size();
    if (flags.contains(word)) {
      *flags.at(word) = true;
    } else if (!has_value) {
      return complain(word + " is not an option, or lacks its value");
    } else if (word == "--seed" || word == "--seeds") {
      if (!parse_seeds(words[++i], arguments)) return complain("no seeds: " + words[i]);
    } else if (word == "--store") {
      const std::string& kind = words[++i];
      if (kind != "disk" && kind != "pool") return complain("no kind of store: " + kind);
      arguments.store = kind == "pool" ? StoreKind::pool : StoreKind::disk;
    } else if (word == "--workload") {
      arguments.workload = words[++i];
      if (!is_workload(words[i])) return complain("no workload: " + words[i]);
    } else if (word == "--features") {
      arguments.features = mixed::parse_features(words[++i]);
      if (!arguments.features) return complain("no features: " + words[i]);
    } else if (word == "--fault") {
      arguments.fault = words[++i];
      if (!trouble_of(arguments.fault)) return complain("no fault: " + words[i]);
    } else if (word == "--calls") {
      arguments.calls = std::strtoull(words[++i].c_str(), nullptr, 10);
    } else if (word == "--slowness") {
      arguments.slowness = std::atoi(words[++i].c_str());
      if (arguments.slowness < 1) return complain("no slowness: " + words[i]);
    } else if (word == "--mounts") {
      arguments.mounts = std::strtoull(words[++i].c_str(), nullptr, 10);
    } else if (word == "--lock-servers") {
      arguments.lock_servers = std::strtoull(words[++i].c_str(), nullptr, 10);
    } else if (word == "--trim-above" && has_value) {
      arguments.trim_above = words[++i];
    } else if (word == "--plant") {
      arguments.plant = words[++i];
      if (!plant_named(arguments.plant)) {
        return complain("there is no planted fault: " + words[i]);
      }
    } else {
      return complain("no option: " + word);
    }
  }
  if (!arguments.fault.empty() && !applies_to(*trouble_of(arguments.fault), arguments.store)) {
    return complain("this kind of store does not have the fault " + arguments.fault);
  }
  if (arguments.embedded && arguments.store == StoreKind::pool) {
    return complain("a mount of a pool is never embedded");
  }
  // Whole logs are read thousands of times; their memory need not go back to the system each time.
  mallopt(M_MMAP_THRESHOLD, 64 << 20);
  mallopt(M_TRIM_THRESHOLD, 256 << 20);
  set_log_sink(arguments.trace ? print_log : drop_log);
  std::signal(SIGABRT, on_abort);
  std::signal(SIGSEGV, on_abort);
  std::signal(SIGTERM, on_abort);
  Totals totals;
  bool fine = true;
  for (std::uint64_t seed = arguments.first; fine && seed <= arguments.last; ++seed) {
    fine = run_seed(seed, arguments, totals);
  }
  if (arguments.first != arguments.last) {
    fine = print_marks(std::move(totals), arguments.quiet) && fine;
  }
  return fine ? 0 : 1;
}

}  // namespace
}  // namespace plumeria::sim

int main(int argc, char** argv) {
  return plumeria::sim::main(std::vector<std::string>(argv + 1, argv + argc));
}
