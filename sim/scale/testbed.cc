#include "sim/scale/testbed.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <limits>
#include <utility>

#include "runtime/base/check.h"
#include "runtime/base/testing/heap_size.h"
#include "sim/cluster/backends/pool_backend.h"

namespace plumeria::sim::scale {
namespace {

constexpr Duration time_limit = 3600s;

std::unexpected<Error> too_slow(const std::string& what) {
  return fail_because(Errc::unavailable, what + " within an hour of virtual time");
}

Task<Status> ask_for_statistics(fs::Operations* operations, fs::FileSystemStatistics* answer) {
  Task<Result<fs::FileSystemStatistics>> asking = operations->statfs();
  CO_TRY(*answer, co_await asking);
  co_return Status();
}

ClusterOptions cluster_options(const Experiment& experiment, std::size_t mounts,
                               Hardware& hardware) {
  const mount::MountOptions real_mount{};
  ClusterOptions options;
  options.seed = experiment.seed;
  options.mounts = mounts;
  options.lease = experiment.lease;
  if (options.lease == Duration::zero()) options.lease = mount::FormatOptions().lease_duration;
  options.silence_limit = Duration::zero();  // The recovery of the dead is measured from its start.
  options.log_size = wal::log_size_default;
  options.cache_size = real_mount.cache_size;
  options.write_back_interval = real_mount.write_back_interval;
  options.checks_locks = false;
  options.event_budget = std::numeric_limits<std::uint64_t>::max();
  options.simulation.drift_ppm_max = 50;
  options.simulation.wall_offset_max = 100ms;  // The clock decides which files are changing.
  options.network.delay_min = options.network.delay_max = experiment.hardware.latency;
  // Processes are killed here, and their machines stay up, so peers always notice soon.
  options.network.keep_alive = options.network.break_notice_max;
  options.network.hardware = options.disk.hardware = options.pool.hardware = &hardware;
  options.kernel.request_time_max = 2 * experiment.fuse_time;
  options.kernel.reads_changing_directly = true;
  options.kernel.read_ahead_pages_min = options.kernel.read_ahead_pages =
      Application::read_size / Kernel::page_size;
  if (experiment.hardware.osds > 0) {
    options.store = StoreKind::pool;
    options.lock_servers = experiment.has_lockd ? 1 : 0;
    options.pool.placement_groups = hardware.placement_groups();
  }
  return options;
}

}  // namespace

Testbed::Testbed(const Experiment& experiment, std::size_t mounts)
    : hardware_(experiment.hardware), cluster_(cluster_options(experiment, mounts, hardware_)) {}

// --- Mounting ------------------------------------------------------------------------------------

Status Testbed::start() {
  cluster_.backend().restart_what_is_down();
  if (!is_on_pool() || cluster_.options().lock_servers > 0) {
    TRY_STATUS(watch_coordinator([](const lockd::LockServerStatus&) { return true; }));
  }
  const Duration begun = now();
  TRY_STATUS(mount_all());
  note("mount", in_seconds(now() - begun), "s");
  return {};
}

Status Testbed::unmount_all() {
  applications_.clear();
  for (std::size_t i = 0; i < cluster_.mounts(); ++i) TRY_STATUS(cluster_.stop_mount(i));
  return {};
}

Status Testbed::remount() {
  TRY_STATUS(unmount_all());
  return mount_all();
}

// Cluster::start() would look at all mounts after each event.
Status Testbed::mount_all() {
  for (std::size_t i = 0; i < cluster_.mounts(); ++i) cluster_.start_mount(i);
  for (std::size_t i = 0; i < cluster_.mounts(); ++i) {
    const auto has_ended = [this, i] {
      return cluster_.is_up(i) || cluster_.start_error(i).has_value();
    };
    if (!cluster_.simulation().run_until(has_ended, time_limit)) {
      return too_slow("the mounts are not up");
    }
    if (const std::optional<Error> error = cluster_.start_error(i)) return fail(*error);
    applications_.emplace_back(i, cluster_.node(i), cluster_.kernel(i), hardware_);
  }
  return {};
}

// --- Jobs ----------------------------------------------------------------------------------------

Task<void> Testbed::count_job(Task<Status> job) {
  ++running_jobs_;
  const Status done = co_await job;
  --running_jobs_;
  if (first_error_) first_error_ = done;
}

void Testbed::start_job(std::size_t mount, const Job& job) {
  cluster_.spawn(mount, count_job(job(&applications_[mount])));
}

Status Testbed::wait_for_jobs() {
  const auto have_ended = [this] { return running_jobs_ == 0 || !first_error_; };
  if (cluster_.simulation().run_until(have_ended, time_limit)) return first_error_;
  return too_slow("the workload has not ended");
}

Status Testbed::run(const Job& job) {
  for (std::size_t i = 0; i < cluster_.mounts(); ++i) start_job(i, job);
  return wait_for_jobs();
}

Status Testbed::run_on(std::size_t mount, const Job& job) {
  start_job(mount, job);
  return wait_for_jobs();
}

// The model of the kernel has no statfs(2), so the call goes straight to the mount.
Result<std::vector<fs::FileSystemStatistics>> Testbed::statfs() {
  std::vector<fs::FileSystemStatistics> answers(cluster_.mounts());
  const auto ask = [&](Application* one) {
    return ask_for_statistics(&cluster_.mount(one->index()).operations(), &answers[one->index()]);
  };
  TRY_STATUS(run(ask));
  return answers;
}

Status Testbed::prepare(const Job& job) {
  const Duration begun = now();
  TRY_STATUS(run(job));
  note("prepare", in_seconds(now() - begun), "s");
  return {};
}

Result<Duration> Testbed::measure(const std::function<Status()>& part) {
  const Duration begun = now();
  const Traffic before = hardware_.traffic_of(coordinator());
  const std::uint64_t disk_requests_before = hardware_.disk_requests();
  TRY_STATUS(part());
  const Duration took = now() - begun;
  const Traffic after = hardware_.traffic_of(coordinator());
  const auto note_per_mount = [&](const char* metric, std::uint64_t count) {
    const double mount_seconds = in_seconds(took) * static_cast<double>(cluster_.mounts());
    note(metric, static_cast<double>(count) / mount_seconds, "1/s/mount");
  };
  note_per_mount("messages", after.lock_messages - before.lock_messages);
  note_per_mount("lock_items", after.lock_items - before.lock_items);
  note_per_mount("disk_requests", hardware_.disk_requests() - disk_requests_before);
  if (is_on_pool()) {
    const auto bytes = static_cast<double>(after.disk_bytes - before.disk_bytes);
    note("coordinator_disk_bytes", bytes / in_seconds(took), "B/s");
  }
  return took;
}

Result<Duration> Testbed::measure_job(const Job& job) {
  return measure([&] { return run(job); });
}

Status Testbed::count(const std::string& phase, const std::function<Status()>& part) {
  const Duration begun = now();
  std::map<std::string, double> before = totals();
  TRY_STATUS(part());
  note(phase + ".time", in_seconds(now() - begun), "s");
  for (const auto& [name, total] : totals()) {
    const double each = (total - before[name]) / static_cast<double>(cluster_.mounts());
    note(absl::StrCat(phase, ".", name), each, "1/mount");
  }
  return {};
}

std::map<std::string, double> Testbed::totals() {
  std::map<std::string, double> sums;
  const auto add = [&sums](const char* name, std::uint64_t amount) {
    sums[name] += static_cast<double>(amount);
  };
  const Traffic traffic = hardware_.total_traffic();
  add("lock_messages", traffic.lock_messages);
  add("lock_items", traffic.lock_items);
  add("disk_requests", hardware_.disk_requests());
  add("disk_blocks", traffic.disk_bytes / (4 * kibibyte));
  if (is_on_pool()) add("candidates", cluster_.pool_backend().provisional_starts());
  for (std::size_t i = 0; i < cluster_.mounts(); ++i) {
    if (!cluster_.is_up(i)) continue;
    const mount::MountStatus status = cluster_.mount(i).status();
    add("lock_requests", status.clerk.requests);
    add("log_records", status.log.records);
  }
  return sums;
}

// --- The coordinator -----------------------------------------------------------------------------

Node& Testbed::coordinator() {
  CHECK(!is_on_pool() || cluster_.options().lock_servers > 0);
  return is_on_pool() ? *cluster_.pool_backend().candidate_nodes().front() : cluster_.server_node();
}

std::optional<lockd::LockServerStatus> Testbed::coordinator_status() {
  if (is_on_pool()) return cluster_.pool_backend().coordinator_status();
  if (!cluster_.server_is_up()) return std::nullopt;
  return cluster_.server().status().locks;
}

Status Testbed::watch_coordinator(
    const std::function<bool(const lockd::LockServerStatus&)>& is_done) {
  for (const Duration end = now() + time_limit; now() < end; cluster_.simulation().run_for(1ms)) {
    const std::optional<lockd::LockServerStatus> status = coordinator_status();
    if (status && is_done(*status)) return {};
  }
  return too_slow("the coordinator is not done");
}

// All processes share one heap, so a process has what is freed when it is destroyed.
std::uint64_t Testbed::restart_coordinator() {
  coordinator().crash();
  const std::size_t before = heap_size();
  cluster_.backend().restart_what_is_down();
  return before - std::min(before, heap_size());
}

void Testbed::kill_coordinator() {
  Node* const node = cluster_.pool_backend().coordinator();
  CHECK(node != nullptr);
  node->crash();
}

// --- Figures -------------------------------------------------------------------------------------

void Testbed::note(std::string metric, double value, std::string unit) {
  figures_.push_back({std::move(metric), value, std::move(unit)});
}

Result<std::vector<Figure>> Testbed::finish() {
  const std::string& violation = cluster_.simulation().violation();
  if (!violation.empty()) return fail_because(Errc::corrupt, violation);
  for (std::size_t i = 0; i < cluster_.mounts(); ++i) {
    if (!cluster_.is_up(i)) continue;
    const mount::MountStatus status = cluster_.mount(i).status();
    if (status.rejoins == 0 && !status.rejoining) continue;
    return fail_because(Errc::lost, absl::StrCat("mount ", i, " has lost its lease"));
  }
  return figures_;
}

}  // namespace plumeria::sim::scale
