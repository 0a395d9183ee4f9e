#include "programs/observe/metrics/daemon_metrics.h"

#include <algorithm>
#include <map>

#include "lock_service/clerk/clerk.h"
#include "programs/observe/metrics/metric_families.h"
#include "runtime/base/number.h"
#include "runtime/base/version.h"

namespace plumeria::observe {
namespace {

void add_calls(MetricFamilies& to, const MountSample& mount) {
  const stats::Activity& activity = mount.activity;
  for (std::size_t i = 0; i < stats::operation_count; ++i) {
    const stats::OperationStats& one = activity.operations[i];
    const MetricFamilies::Labels labels = {
        {"operation", stats::operation_name(static_cast<stats::Operation>(i))}};
    to.counter("operations_total", "Calls of the kernel that the mount has answered.",
               one.latency.count(), labels);
    to.counter("operation_errors_total", "Calls that were answered with any error.", one.errors,
               labels);
    to.histogram("operation_duration_seconds", "Time from the arrival of a call to its answer.",
                 one.latency, labels);
  }
  const char* const errors_help = "Calls that have failed with EIO or ENOSPC.";
  to.counter("errors_total", errors_help, activity.io_errors, {{"error", "io"}});
  to.counter("errors_total", errors_help, activity.no_space_errors, {{"error", "no_space"}});
  to.counter("read_bytes_total", "Bytes of files that were read.", activity.bytes_read);
  to.counter("written_bytes_total", "Bytes of files that were written.", activity.bytes_written);
  to.gauge("waiting_calls", "Calls that have not been answered yet.", mount.waiting_calls);
  to.counter("slow_calls_total", "Calls that were logged for waiting more than five seconds.",
             mount.slow_calls);
  to.counter("daemon_deaths_total", "Deaths of its daemon that the mount has survived.",
             mount.daemon_deaths);
}

std::string lease_state_of(const mount::MountStatus& status) {
  if (status.clerk.lost || status.rolled_back || status.rejoining) return "lost";
  return status.clerk.suspended ? "suspended" : "live";
}

void add_lease_and_locks(MetricFamilies& to, const mount::MountStatus& status) {
  const clerk::ClerkStatus& clerk = status.clerk;
  const std::string present = lease_state_of(status);
  for (const char* state : {"live", "suspended", "lost"}) {
    to.gauge("lease_state", "1 for the state that the mount's lease is in.", state == present,
             {{"state", state}});
  }
  to.gauge("lease_remaining_seconds", "Time until the lease ends unless it is renewed.",
           std::max(clerk.lease_left, Duration()));
  to.counter("leases_lost_total", "Leases that the mount has lost.", status.rejoins);
  const char* const held_help = "Locks that the mount holds.";
  to.gauge("locks_held", held_help, clerk.locks_shared, {{"mode", "shared"}});
  to.gauge("locks_held", held_help, clerk.locks_exclusive, {{"mode", "exclusive"}});
  to.counter("lock_requests_total", "Locks that were requested from a lock server.",
             clerk.requests);
  to.counter("lock_hits_total", "Uses of a lock that the mount had already.", clerk.local_hits);
  to.counter("lock_revokes_total", "Locks that were revoked or released.", clerk.revokes);
  to.counter("lock_downgrades_total", "Exclusive locks that became shared.", clerk.downgrades);
  to.counter("deltas_sent_total", "Locks that took changes of a file to another mount.",
             clerk.deltas_sent);
  to.counter("deltas_received_total", "Locks that brought changes of a file from another mount.",
             clerk.deltas_received);
  to.gauge("deltas_kept", "Files with such changes that may not be written back yet.",
           clerk.deltas_kept);
}

void add_log_and_cache(MetricFamilies& to, const mount::MountStatus& status) {
  to.gauge("log_size_bytes", "Size of the mount's write-ahead log.", status.log.size);
  to.gauge("log_used_bytes", "Part of the log that a recovery would read.", status.log.used);
  to.counter("log_records_total", "Records appended to the log.", status.log.records);
  to.counter("log_syncs_total", "Times that the log was made durable.", status.log.syncs);
  to.counter("log_written_bytes_total", "Bytes written to the log.", status.log.bytes_written);
  to.gauge("cache_size_bytes", "Limit of the mount's cache.", status.cache_size);
  to.gauge("cache_used_bytes", "Metadata and file data in the cache.", status.cache_used);
  to.gauge("cache_clean_data_bytes", "File data that are cached for reading.", status.clean_data);
  to.gauge("cache_dirty_data_bytes", "File data that are not written back yet.", status.dirty_data);
  to.gauge("cache_dirty_blocks", "Metadata blocks that are not written in place yet.",
           status.dirty_blocks);
}

void add_store_silence(MetricFamilies& to, Duration silence) {
  to.gauge("store_silence_seconds", "Age of the oldest unanswered request to the store.", silence);
}

void add_outage(MetricFamilies& to, const std::optional<stats::Outage>& outage) {
  using enum stats::Outage::Cause;
  for (const auto cause : {store_unreachable, store_down, coordinator_unreachable}) {
    to.gauge("outage", "1 for the cause of the mount's present outage.",
             outage && outage->cause == cause, {{"cause", stats::cause_name(cause)}});
  }
}

void add_mount(MetricFamilies& to, const MountSample& mount) {
  const mount::MountStatus& status = mount.status;
  to.gauge("mount_info", "The mount's host and directory, and the label of its store.", 1,
           {{"mount", status.label}, {"store", status.store_label}});
  add_calls(to, mount);
  add_outage(to, mount.outage);
  add_store_silence(to, status.store_silence);
  add_lease_and_locks(to, status);
  add_log_and_cache(to, status);
  to.gauge("open_files", "Files that are open on the mount.", status.open_files);
  to.gauge("lost_files", "Open files that have lost changes.", status.lost_files);
  to.counter("data_losses_total", "Times that a file or directory has lost unsynced changes.",
             status.losses_of_changes);
  to.counter("fenced_writes_total", "Writes that the disk refused because the lease was over.",
             status.fenced_writes);
  to.gauge("store_rolled_back", "1 if the store has gone back in time, and every call fails.",
           status.rolled_back);
}

// Takes a lockd::LockServerStatus or a lockd::MemberStatus.
template <class ServerStatus>
void add_lock_server(MetricFamilies& to, const ServerStatus& status) {
  to.gauge("server_locks_held", "Locks that are held at this lock server.", status.locks);
  to.gauge("server_locks_waiting", "Requests that wait for a lock.", status.waiting);
  to.counter("server_lock_grants_total", "Locks that were granted.", status.grants);
  to.counter("server_lock_revokes_total", "Revokes that were sent.", status.revokes);
  to.gauge("server_epoch", "Grows when the coordinator or the lock servers change.", status.epoch);
  to.gauge("server_rebuilding", "1 while it waits for its clients to report their locks.",
           status.rebuilding);
}

void add_leases(MetricFamilies& to, const std::vector<stats::ClientView>& clients) {
  for (const bool is_mount : {true, false}) {
    for (const char* state : {"live", "silent", "evicted", "expired", "recovering"}) {
      const auto count = std::ranges::count_if(clients, [&](const stats::ClientView& client) {
        return client.is_mount == is_mount && client.state == state;
      });
      to.gauge("leases", "Leases, by the kind of their holder and their state.",
               static_cast<std::uint64_t>(count),
               {{"holder", is_mount ? "mount" : "program"}, {"state", state}});
    }
  }
}

// Each mount gets series of its own, because a sum would shrink when one leaves, and Prometheus
// would take that for a restart.
void add_reports_of_mounts(MetricFamilies& to, const std::vector<stats::ClientView>& clients) {
  std::multimap<std::string, const stats::ClientView*> by_label;
  for (const stats::ClientView& client : clients) {
    const bool has_ended = client.state == "expired" || client.state == "recovering";
    if (client.figures && !has_ended) by_label.emplace(client.label, &client);
  }
  for (const auto& [label, client] : by_label) {
    MetricFamilies::Labels labels = {{"mount", label}};
    // Containers can have the same host name and mount point.
    if (by_label.count(label) > 1) labels.push_back({"lease", std::to_string(raw(client->lease))});
    if (!client->version.empty()) {
      MetricFamilies::Labels with_version = labels;
      with_version.push_back({"version", client->version});
      to.gauge("cluster_mount_info", "The version of a mount's daemon.", 1, with_version);
    }
    const stats::Activity* activity = &client->figures->total;
    const stats::Histogram latencies = activity->of_all().latency;
    to.counter("cluster_operations_total", "Calls that a mount has reported.", latencies.count(),
               labels);
    to.histogram("cluster_operation_duration_seconds", "Durations of these calls.", latencies,
                 labels);
    to.counter("cluster_read_bytes_total", "Bytes that a mount has read.", activity->bytes_read,
               labels);
    to.counter("cluster_written_bytes_total", "Bytes that a mount has written.",
               activity->bytes_written, labels);
    to.counter("cluster_errors_total", "Calls of a mount that have failed with EIO or ENOSPC.",
               activity->io_errors + activity->no_space_errors, labels);
    to.gauge("cluster_store_silence_seconds", "For how long the store has not answered a mount.",
             client->store_silence, labels);
  }
}

void add_recoveries(MetricFamilies& to, const serve::ServerStatus& status) {
  to.counter("leases_expired_total", "Leases that ended without their holder having left.",
             status.locks.expired);
  to.counter("recoveries_total", "Logs of dead mounts that were replayed.", status.replays);
  to.counter("recovery_errors_total", "Replays that have failed.", status.replay_errors);
}

void add_coordinator(MetricFamilies& to, const CoordinatorSample& coordinator) {
  const serve::ServerStatus& status = coordinator.status;
  add_lock_server(to, status.locks);
  add_store_silence(to, status.locks.store_silence);
  to.gauge("lock_servers", "Lock servers of the store, including the coordinator.",
           status.locks.servers.size());
  for (const lockd::ServerStatus& one : status.locks.servers) {
    if (one.version.empty()) continue;
    to.gauge(
        "cluster_lock_server_info", "The version of a lock server.", 1,
        {{"server", one.address.empty() ? "coordinator" : one.address}, {"version", one.version}});
  }
  add_leases(to, coordinator.clients);
  add_recoveries(to, status);
  to.gauge("last_recovery_duration_seconds", "Time that the latest replay took.", status.last.took);
  add_reports_of_mounts(to, coordinator.clients);
  if (!coordinator.serves_disk) return;
  to.counter("disk_requests_total", "Requests to the virtual disk.", status.disk.requests);
  to.counter("disk_read_bytes_total", "Bytes read from the virtual disk.", status.disk.bytes_read);
  to.counter("disk_written_bytes_total", "Bytes written to the virtual disk.",
             status.disk.bytes_written);
}

void add_scrub(MetricFamilies& to, const admin::ScrubResult& last) {
  to.gauge("last_scrub_timestamp_seconds", "When the store's last scrub ended; 0 if it had none.",
           Duration(raw(last.finished)));
  to.gauge("last_scrub_duration_seconds", "Time that the last scrub took.", last.duration);
  const char* const help = "What the last scrub has found unreadable or damaged.";
  to.gauge("last_scrub_findings", help, last.unreadable, {{"kind", "unreadable"}});
  to.gauge("last_scrub_findings", help, last.damaged, {{"kind", "damaged"}});
}

void add_quota(MetricFamilies& to, const stats::Quota& quota, bool with_path) {
  MetricFamilies::Labels labels = {{"id", std::to_string(quota.id)}};
  if (with_path) labels.push_back({"path", quota.path});
  const auto add = [&](const char* name, const char* help, std::optional<std::uint64_t> value) {
    if (value) to.gauge(name, help, *value, labels);
  };
  add("quota_used_bytes", "Bytes that count against the quota of a tree.", quota.bytes.used);
  add("quota_used_inodes", "Inodes that count against the quota of a tree.", quota.inodes.used);
  add("quota_limit_bytes", "Bytes that a tree may use.", quota.bytes.limit);
  add("quota_limit_inodes", "Inodes that a tree may use.", quota.inodes.limit);
}

}  // namespace

std::string to_metrics_text(const DaemonSample& sample) {
  MetricFamilies all;
  all.gauge("build_info", "The version of this daemon.", 1,
            {{"version", to_string(program_version())}});
  all.counter("slow_steps_total", "Steps of the daemon's deciding thread that took over 100 ms.",
              sample.slow_steps);
  if (sample.certificate_expires) {
    all.gauge("certificate_expiry_timestamp_seconds",
              "When this daemon's certificate or its authority expires, since 1970.",
              Duration(raw(*sample.certificate_expires)));
  }
  if (sample.last_snapshot_age) {
    all.gauge("last_snapshot_age_seconds", "Age of the store's newest snapshot.",
              *sample.last_snapshot_age);
  }
  if (sample.mount) {
    add_mount(all, *sample.mount);
  } else {
    all.gauge("coordinator", "1 if this process is the coordinator of its store.",
              sample.coordinator.has_value());
  }
  if (sample.coordinator) add_coordinator(all, *sample.coordinator);
  if (sample.member) add_lock_server(all, *sample.member);
  // A standby can take over and recover a mount between two scrapes, and increase() sees that only
  // if the series was there before.
  if (!sample.mount && !sample.coordinator) add_recoveries(all, {});
  if (sample.space) {
    all.gauge("space_size_bytes", "Size of the file system or pool that has the store.",
              sample.space->total);
    all.gauge("space_available_bytes", "Space that files can still take, as df shows it.",
              sample.space->available);
    const disk::HostInodes inodes = sample.space->inodes.value_or(disk::HostInodes());
    all.gauge("host_inodes", "Inodes of the file system that has the store; 0 if it has no limit.",
              inodes.total);
    all.gauge("host_inodes_available", "Of those, how many new files over 64 KiB can still take.",
              inodes.available);
    add_scrub(all, sample.scrub.value_or(admin::ScrubResult()));
  }
  for (const stats::Quota& quota : sample.quotas) add_quota(all, quota, sample.has_paths);
  return all.text();
}

std::string trouble_of(const DaemonSample& sample) {
  if (sample.mount) {
    if (sample.mount->outage) return sample.mount->outage->text;
    const std::string state = lease_state_of(sample.mount->status);
    return state == "live" ? "" : "the lease is " + state;
  }
  if (sample.member) return sample.member->why_not;
  if (!sample.coordinator) return "it is neither the coordinator nor a member";
  const Duration silence = sample.coordinator->status.locks.store_silence;
  return silence < stats::outage_from ? "" : "the store does not answer";
}

}  // namespace plumeria::observe
