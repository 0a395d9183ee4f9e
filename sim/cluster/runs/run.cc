#include "sim/cluster/runs/run.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>

#include <algorithm>
#include <set>

#include "runtime/base/testing/rare.h"
#include "schema/lock/lease_clock.h"
#include "sim/checkers/quota_usage.h"
#include "sim/cluster/faults/lasting_faults.h"
#include "sim/cluster/runs/damage_run.h"
#include "sim/cluster/runs/rollback_run.h"
#include "sim/cluster/snapshot_look.h"
#include "sim/workloads/absence_run.h"
#include "sim/workloads/death_run.h"
#include "sim/workloads/living_run.h"
#include "sim/workloads/tree_run.h"
#include "sim/workloads/workload.h"

namespace plumeria::sim {
namespace {

constexpr Duration up_limit = 300s;
constexpr Duration quiet_limit = 300s;

}  // namespace

ClusterOptions cluster_options(const RunOptions& options) {
  RandomStream random(options.seed * 7919 + 1);
  ClusterOptions cluster;
  cluster.seed = options.seed;
  cluster.store = options.store;
  cluster.embedded = options.embedded;
  cluster.has_quotas = options.has_quota || options.workload == "quotas";
  cluster.mounts = options.mounts != 0 ? options.mounts : random.between(2, 4);
  if (options.embedded) cluster.mounts = 1;
  if (!options.embedded) cluster.lock_servers = options.lock_servers;
  // Now and then a cache so small that blocks come and go.
  if (random.with_probability(1, 4)) cluster.cache_size = 1u << 20;
  // And often a log that is trimmed so soon that a crash finds little of it.
  if (random.with_probability(1, 3))
    cluster.trim_log_above = random.with_probability(1, 2) ? 0.02 : 0.1;
  if (options.trim_log_above) cluster.trim_log_above = *options.trim_log_above;
  if (random.with_probability(1, 3))
    cluster.geometry.inode_size = format::inode_size_min << random.below(3);
  cluster.discards_eagerly = random.with_probability(1, 3);  // as on a disk that is nearly full
  // A slow pool has many requests in flight when a fault strikes.
  cluster.pool.trip_time_max = 500us * (1 << random.below(4));
  // With many placement groups, some hear of a fence from nobody but its barrier.
  cluster.pool.placement_groups = random.with_probability(1, 2) ? 4 : 32;
  cluster.pool.map_delay_max = 10s;
  cluster.pool.reports_holes = random.with_probability(3, 4);
  cluster.pool.has_data_pool = options.seed % 3 == 0;
  // So few that mounts reserve each one when they accept a write, but more than a run needs.
  if (options.seed % 7 == 6) cluster.disk.host_inodes = 50'000;
  if (options.seed % 4 == 1) cluster.simulation.long_queue_max = cluster.lease / 20;
  cluster.kernel.reads_changing_directly = options.seed % 5 >= 3;
  cluster.kernel.direct_may_map = options.embedded || random.with_probability(2, 3);
  if (options.seed % 2 == 0)
    cluster.kernel.old_file_age = Duration();  // Few files get old in a run.
  if (random.with_probability(1, 4)) cluster.mounts_without_transfer = 1;
  if (options.workload == "parts") cluster.kernel.direct_may_map = true;  // Ranges need that.
  // It checks the order of time stamps, which holds only between coordinators with similar clocks.
  if (options.workload == "parts" && cluster.store == StoreKind::pool) {
    cluster.simulation.wall_offset_max = lock::clock_difference_max / 3;
  }
  if (options.workload == "deaths") {
    cluster.syncs_close = random.with_probability(1, 6);
    cluster.log_size <<= random.below(2) * 4;  // The size of the log bounds ordered data.
  }
  cluster.kernel.has_processes = options.workload == "absences" || options.workload == "living";
  if (options.workload == "living") {
    cluster.has_journal = !options.lacks_journal;
    if (random.with_probability(1, 3)) {
      cluster.journal_size = fs::Journal::size_min << random.below(2) * random.below(4);
    } else if (random.with_probability(1, 6)) {
      cluster.journal_memory_max = fs::Journal::size_min << random.below(3);
    }
  }
  // The damage is done to a store whose dead mounts are all recovered.
  if (is_damage(options.trouble)) cluster.silence_limit = {};
  // A permanent coordinator would keep the repair out.
  if (is_damage(options.trouble) && options.store == StoreKind::pool) cluster.lock_servers = 0;
  cluster.checks_locks = options.trouble != Trouble::garbled_message;
  if (options.trouble == Trouble::lasting) {
    cluster.lease = 10s;  // the default, because some timeouts do not shrink with it
    cluster.mounts = options.mounts != 0 ? options.mounts : random.between(3, 5);
  }
  return cluster;
}

std::unique_ptr<Nemesis> make_nemesis(Cluster& cluster, Workload* workload, Trouble trouble) {
  if (trouble == Trouble::rollback) return nullptr;
  if (trouble == Trouble::lasting) trouble = Trouble::all;
  if (cluster.options().store == StoreKind::pool) {
    return make_pool_nemesis(cluster, workload, trouble);
  }
  return make_disk_nemesis(cluster, workload, trouble);
}

namespace {

std::unique_ptr<Workload> make_workload(const std::string& name, Cluster& cluster) {
  RandomStream random = cluster.simulation().stream(absl::StrCat("workload ", name));
  if (name == "names") return make_name_workload(cluster, random);
  if (name == "operations") return make_operation_workload(cluster, random);
  if (name == "parts") return make_part_workload(cluster, random);
  if (name == "quotas") return make_quota_workload(cluster, random);
  CHECK(name == "files");
  return make_file_workload(cluster, random);
}

// Imagines power cuts of all machines at many moments, most of them when something is being written
// that must come after something else; and keeps what fsck finds first.
class ImaginedCuts {
 public:
  explicit ImaginedCuts(Cluster& cluster)
      : cluster_(cluster), random_(cluster.simulation().stream("imagined cuts")) {
    cluster_.backend().on_change([this](Place place) { changed(place); });
  }
  ~ImaginedCuts() { cluster_.backend().on_change({}); }
  ImaginedCuts(const ImaginedCuts&) = delete;
  ImaginedCuts& operator=(const ImaginedCuts&) = delete;

 private:
  void changed(Place place) {
    std::uint64_t one_in = 2000;
    if (place == Place::log_header) one_in = 4;
    if (place == Place::metadata) one_in = 60;
    if (!random_.with_probability(1, one_in) || !cluster_.simulation().violation().empty()) return;
    rarely<"world: a power cut is imagined">();
    const auto problems = cluster_.check_after_imagined_power_cut(random_.next());
    if (problems.empty()) return;
    cluster_.simulation().violate(
        absl::StrCat("fsck, had the power failed: ", absl::StrJoin(problems, "\n      ")));
  }

  Cluster& cluster_;
  RandomStream random_;
};

// Makes snapshots while clients and faults go on; all that come about must be sound.
class Snapshots {
 public:
  explicit Snapshots(Cluster& cluster)
      : cluster_(cluster), random_(cluster.simulation().stream("snapshots")) {}

  void now_and_then() {
    if (!random_.with_probability(1, 40)) return;
    const std::size_t mount = random_.below(cluster_.mounts());
    if (!cluster_.is_up(mount)) return;
    const std::string name = absl::StrCat("s", ++begun_);
    const bool deletes = begun_ % 4 == 0;
    if (deletes) to_delete_.insert(name);
    cluster_.spawn(mount, make(&cluster_.mount(mount), name, deletes));
  }

  std::string verify() const {
    for (const disk::Snapshot& snapshot : list()) {
      rarely<"world: a snapshot was made among clients and faults">();
      const SnapshotLook look = look_at_snapshot(cluster_.backend(), snapshot.id);
      if (look.problems.empty() && !look.tree.contains("error")) continue;
      if (was_deleted_meanwhile(snapshot)) continue;
      return absl::StrCat("snapshot ", snapshot.name, ": ", absl::StrJoin(look.problems, "\n"),
                          "\n", look.tree);
    }
    return "";
  }

 private:
  std::vector<disk::Snapshot> list() const {
    return cluster_.simulation()
        .run(cluster_.inspector(), cluster_.inspection().list_snapshots())
        .value();
  }
  // A maker may still be at work, and delete its snapshot while the list is on its way.
  bool was_deleted_meanwhile(const disk::Snapshot& snapshot) const {
    return to_delete_.contains(snapshot.name) &&
           std::ranges::count(list(), snapshot.id, &disk::Snapshot::id) == 0;
  }

  static Task<void> make(mount::Mount* mount, std::string name, bool deletes) {
    const auto made = co_await mount->create_snapshot(name);
    if (made && deletes) (void)co_await mount->delete_snapshot(name);
  }

  Cluster& cluster_;
  RandomStream random_;
  std::uint64_t begun_ = 0;
  std::set<std::string> to_delete_;
};

// A mount that was evicted under the last faults seems well until its lease has run out.
bool is_an_eviction_pending(Cluster& cluster) {
  const auto status = cluster.backend().coordinator_status();
  for (std::size_t i = 0; status && i < cluster.mounts(); ++i) {
    const auto own =
        std::ranges::find(status->leases, cluster.lease_of(i), &lockd::LeaseStatus::lease);
    if (own == status->leases.end() || own->is_evicted || own->state != "live") return true;
  }
  return false;
}

// Runs the clients through the faults; what is left is a healed, quiet cluster.
std::string run_clients(Cluster& cluster, Workload& workload, Nemesis& nemesis,
                        const RunOptions& options) {
  Simulation& simulation = cluster.simulation();
  RandomStream random = simulation.stream("strikes");
  Snapshots snapshots(cluster);
  std::vector<std::uint64_t> started(cluster.mounts(), 0);
  const auto run_for = [&](Duration time, const std::function<void()>& after_each_step) {
    const Duration end = simulation.now() + time;
    while (simulation.now() < end && workload.violation().empty() &&
           simulation.violation().empty()) {
      for (std::size_t i = 0; i < cluster.mounts(); ++i) {
        if (!cluster.is_up(i) || started[i] == cluster.life(i)) continue;
        started[i] = cluster.life(i);
        workload.start_clients(i);
      }
      simulation.run_for(random.between(Duration(1ms), Duration(50ms)));
      nemesis.watch();
      after_each_step();
    }
  };
  Duration next_strike = simulation.now() + random.between(Duration(1ms), Duration(1s));
  run_for(options.faults_for, [&] {
    snapshots.now_and_then();
    if (simulation.now() < next_strike) return;
    nemesis.strike();
    next_strike = simulation.now() + random.between(Duration(1ms), Duration(3s));
  });
  if (options.trouble == Trouble::lasting) {
    const Duration lease = cluster.options().lease;
    nemesis.heal();
    const bool calms_down = random.with_probability(1, 2);
    if (calms_down) run_for(4 * lease, [&] { cluster.restart_what_is_down(); });
    LastingFaults faults(cluster, workload, calms_down);
    run_for((LastingFaults::settling_leases + LastingFaults::watched_leases) * lease, [&] {
      cluster.restart_what_is_down();
      if (random.with_probability(1, 20)) snapshots.now_and_then();
      if (const std::string broken = faults.check(); !broken.empty()) simulation.violate(broken);
    });
  }
  if (!simulation.violation().empty()) return simulation.violation();
  nemesis.heal();
  workload.stop();
  cluster.wait_until_all_up(up_limit);
  const bool quiet = simulation.run_until(
      [&] { return workload.is_quiet() && cluster.all_up() && !is_an_eviction_pending(cluster); },
      quiet_limit);
  nemesis.watch();
  if (!simulation.violation().empty()) return simulation.violation();
  if (!workload.violation().empty()) return workload.violation();
  if (!quiet) {
    return absl::StrCat("no progress long after all faults have ended:", workload.who_waits());
  }
  const std::string wrong = workload.verify();
  return wrong.empty() ? snapshots.verify() : wrong;
}

std::string stop_and_check(Cluster& cluster) {
  for (std::size_t i = 0; i < cluster.mounts(); ++i) {
    const Status stopped = cluster.stop_mount(i);
    if (!stopped) return absl::StrCat("mount", i, " cannot stop: ", stopped.error().message());
  }
  const Status finished = cluster.backend().finish();
  if (!finished) return finished.error().message();
  const std::vector<std::string> problems = cluster.check();
  if (problems.empty()) return "";
  return absl::StrCat("fsck: ", absl::StrJoin(problems, "\n      "));
}

void collect_marks(Cluster& cluster, RunReport& report) {
  auto& marks = report.marks;
  const NetworkCount& network = cluster.network().count();
  marks["world: message lost"] += network.lost;
  marks["world: message doubled"] += network.doubled;
  marks["world: message reordered"] += network.reordered;
  marks["world: connection broken"] += network.breaks;
  cluster.backend().add_marks(marks);
  for (std::size_t i = 0; i < cluster.mounts(); ++i) {
    if (!cluster.is_up(i)) continue;
    const KernelCount& kernel = cluster.kernel(i).count();
    marks["kernel: drop"] += kernel.drops;
    marks["kernel: request kept back"] += kernel.gates.kept;
    marks["kernel: request answered under a revoke"] += kernel.gates.answered_under_revoke;
    marks["kernel: dirty page at a drop"] += kernel.dirty_pages_at_drop;
    marks["kernel: request repeated"] += kernel.gates.repeated;
    marks["kernel: name served"] += kernel.served_names;
    marks["kernel: attributes served"] += kernel.served_attributes;
    marks["kernel: page served"] += kernel.served_pages;
    marks["kernel: direct read"] += kernel.direct_reads;
    marks["kernel: write through the pages"] += kernel.cached_writes;
    marks["kernel: dentries checked"] += kernel.checks;
    marks["kernel: stale dentry invalidated"] += kernel.invalidated_names;
    marks["kernel: rename of a stale dentry refused"] += kernel.refused_renames;
    marks["kernel: dentry of a removed file pruned"] += kernel.pruned_names;
    marks["kernel: inode forgotten"] += kernel.forgets;
    marks["clerk: revoke"] += cluster.mount(i).status().clerk.revokes;
  }
}

}  // namespace

const std::vector<std::string>& workload_names() {
  static const std::vector<std::string> names = {
      "files", "names", "tree", "operations", "parts", "quotas", "deaths", "absences", "living"};
  return names;
}

namespace {

RunReport conclude(Cluster& cluster, RunReport report) {
  collect_marks(cluster, report);
  if (report.failure.empty()) report.failure = stop_and_check(cluster);
  report.trace_hash = cluster.simulation().trace_hash();
  report.events = cluster.simulation().events();
  report.virtual_time = cluster.simulation().now();
  return report;
}

RunReport run_at_pace(const RunOptions& options, int slowness) {
  Cluster cluster(cluster_options(options));
  Simulation& simulation = cluster.simulation();
  if (options.trace) simulation.trace_to(options.trace);
  RunReport report;
  cluster.start();
  if (options.has_quota) CHECK(cluster.run(0, set_quota(cluster, 0, "", {})));
  if (options.workload == "deaths") {
    report.failure = run_deaths(cluster, simulation.stream("deaths"), &report.calls);
    return conclude(cluster, report);
  }
  if (options.workload == "absences") {
    report.failure = run_absences(cluster, simulation.stream("absences"), &report.calls);
    return conclude(cluster, report);
  }
  if (options.workload == "living") {
    report.failure = run_living(cluster, simulation.stream("living"), &report.calls);
    return conclude(cluster, report);
  }
  if (is_damage(options.trouble)) {
    report.failure = run_damage(cluster, options.trouble);
    report.trace_hash = simulation.trace_hash();
    return report;
  }
  const ImaginedCuts imagined(cluster);
  std::unique_ptr<Workload> workload;
  if (options.workload != "tree") {
    workload = make_workload(options.workload, cluster);
    workload->slow_down(slowness * (options.trouble == Trouble::lasting ? 100 : 1));
    workload->prepare();
  }
  const std::unique_ptr<Nemesis> nemesis = make_nemesis(cluster, workload.get(), options.trouble);
  if (workload) {
    report.failure = nemesis ? run_clients(cluster, *workload, *nemesis, options)
                             : run_rollback(cluster, *workload, simulation.stream("rollback"));
    report.calls = workload->calls();
  } else {
    TreeRunOptions tree{.has_quota = options.has_quota};
    tree.calls = options.calls.value_or(tree.calls);
    report.failure = run_tree(cluster, *nemesis, simulation.stream("tree"), tree, &report.calls);
  }
  return conclude(cluster, report);
}

}  // namespace

RunReport run(const RunOptions& options) {
  constexpr int slowness_max = 256;
  for (int slowness = options.slowness;; slowness *= 4) {
    RunReport report = run_at_pace(options, slowness);
    if (!report.failure.starts_with(too_tangled) || slowness >= slowness_max) return report;
    if (slowness == options.slowness) rarely<"judge: a run is made smaller">();
  }
}

}  // namespace plumeria::sim
