#include "programs/admin/status.h"

#include <absl/strings/ascii.h>
#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <charconv>

#include "file_system/recovery/replay.h"
#include "file_system/wal/log.h"
#include "lock_service/clerk/clerk.h"
#include "lock_service/lockd/server.h"
#include "programs/admin/stats_json.h"
#include "virtual_disk/diskd/server.h"

namespace plumeria::json {

void code(Coder coder, CertificateId& value) {
  std::string text = to_string(value);
  coder.value(text);
  if (coder.is_reading()) value = admin::parse_certificate_id(text).value_or(CertificateId::none);
}

void code(Coder coder, disk::HostInodes& value) {
  coder.field("total", value.total);
  coder.field("available", value.available);
}

void code(Coder coder, disk::Space& value) {
  coder.field("total", value.total);
  coder.field("available", value.available);
  coder.sparse("host_inodes", value.inodes);
  coder.put("nearly_full", value.is_nearly_full());
}

void code(Coder coder, disk::RemoteDisk::Counters& value) {
  coder.field("connected", value.connected);
  coder.field("incarnation", value.incarnation);
  coder.field("requests", value.requests);
  coder.field("resent", value.resent);
  coder.field("restarts", value.restarts);
  coder.field("unanswered", value.unanswered);
  coder.field("retained", value.retained_bytes);
}

void code(Coder coder, clerk::ClerkStatus& value) {
  coder.field("shared", value.locks_shared);
  coder.field("exclusive", value.locks_exclusive);
  coder.field("requests", value.requests);
  coder.field("local_hits", value.local_hits);
  coder.field("revokes", value.revokes);
  coder.field("downgrades", value.downgrades);
  coder.field("deltas_sent", value.deltas_sent);
  coder.field("deltas_received", value.deltas_received);
  coder.field("deltas_kept", value.deltas_kept);
  coder.field("range_grants", value.range_grants);
  coder.field("messages_sent", value.messages_sent);
  coder.field("messages_received", value.messages_received);
}

void code(Coder coder, wal::LogStatus& value) {
  coder.field("size", value.size);
  coder.field("used", value.used);
  coder.field("records", value.records);
  coder.field("syncs", value.syncs);
  coder.field("bytes_written", value.bytes_written);
}

void code(Coder coder, mount::MountStatus& value) {
  std::string state = admin::lease_state(value);
  bool has_losses = value.losses_of_changes > 0;
  coder.field("label", value.label);
  coder.field("store_label", value.store_label);
  coder.field("locks", value.clerk);
  coder.field("log", value.log);
  coder.field("rejoins", value.rejoins);
  coder.field("rolled_back", value.rolled_back);
  coder.field("failed_after_loss", value.failed_after_loss);
  coder.field("refused_writes", value.fenced_writes);
  coder.sparse("pool_answer_age_ms", value.pool_answer_age);
  coder.field("read_only", value.is_read_only);
  const Coder lease = coder.member("lease");
  lease.field("number", value.clerk.join_result.lease);
  lease.field("state", state);
  lease.whole("left_ms", value.clerk.lease_left);
  lease.whole("duration_ms", value.clerk.join_result.lease_duration);
  if (!value.is_read_only) lease.field("slot", value.clerk.join_result.slot);
  const Coder cache = coder.member("cache");
  cache.field("size", value.cache_size);
  cache.field("used", value.cache_used);
  cache.field("clean_data", value.clean_data);
  cache.field("dirty_blocks", value.dirty_blocks);
  cache.field("dirty_data", value.dirty_data);
  const Coder files = coder.member("files");
  files.field("open", value.open_files);
  files.field("pending_removals", value.pending_removals);
  files.field("lost", value.lost_files);
  files.field("changes_lost", has_losses);
  if (!coder.is_reading()) return;
  value.clerk.lost = state == "lost";
  value.clerk.suspended = state == "suspended";
  value.losses_of_changes = has_losses ? 1 : 0;
}

void code(Coder coder, recovery::ReplayReport& value) {
  coder.field("logs", value.logs);
  coder.field("records", value.records);
  coder.field("changes", value.changes);
  coder.field("blocks_written", value.blocks_written);
  coder.field("bytes_read", value.bytes_read);
  coder.whole("took_ms", value.took);
}

void code(Coder coder, lockd::LeaseStatus& value) {
  coder.field("lease", value.lease);
  coder.field("state", value.state);
  coder.field("label", value.label);
  coder.field("locks", value.locks);
  coder.whole("left_ms", value.left);
  coder.sparse("slot", value.slot, lock::no_slot);  // Programs have no log.
  coder.sparse("read_only", value.is_read_only);
  coder.sparse("certificate", value.certificate);
  coder.sparse("machine", value.machine);
  coder.sparse("silence_ms", value.silence);
  coder.sparse("version", value.version);
}

void code(Coder coder, lockd::ServerStatus& value) {
  coder.field("address", value.address);
  coder.field("groups", value.groups);
  coder.field("locks", value.locks);
  coder.sparse("version", value.version);
}

void code(Coder coder, diskd::DiskServerStatus& value) {
  coder.field("sessions", value.sessions);
  coder.field("requests", value.requests);
  coder.field("repeated", value.repeated);
  coder.field("bytes_read", value.bytes_read);
  coder.field("bytes_written", value.bytes_written);
}

// What a lockd::LockServerStatus and a lockd::MemberStatus have in common.
void code_lock_table(Coder coder, auto& value) {
  coder.field("epoch", value.epoch);
  coder.field("rebuilding", value.rebuilding);
  coder.field("locks", value.locks);
  coder.field("waiting", value.waiting);
  coder.field("grants", value.grants);
  coder.field("revokes", value.revokes);
}

void code(Coder coder, serve::ServerStatus& value) {
  code_lock_table(coder, value.locks);
  coder.field("leases", value.locks.leases);
  coder.field("lock_servers", value.locks.servers);
  coder.field("revoked_certificates", value.locks.revoked);
  coder.field("expired", value.locks.expired);
  coder.field("recovered", value.locks.recovered);
  coder.field("was_clean", value.was_clean);
  coder.field("first_replay", value.first);
  coder.field("last_replay", value.last);
  coder.field("replays", value.replays);
  coder.field("replay_errors", value.replay_errors);
  coder.field("last_replay_error", value.last_replay_error);
  coder.field("disk", value.disk);
}

void code(Coder coder, lockd::MemberStatus& value) {
  code_lock_table(coder, value);
  coder.field("groups", value.groups);
  coder.field("clients", value.clients);
  coder.sparse("why_not", value.why_not);
}

}  // namespace plumeria::json

namespace plumeria::admin {

void StoreReport::LateChanges::json_fields(json::Coder coder) {
  coder.field("lease", lease);
  coder.field("tried", tried);
  coder.field("refused", refused);
}

void StoreReport::json_fields(json::Coder coder) {
  coder.field("path", path);
  coder.field("label", superblock.label);
  coder.field("log_size", superblock.log_size);
  coder.field("inode_size", superblock.geometry.inode_size);
  coder.field("lease_ms", superblock.lease_milliseconds);
  coder.sparse("incarnation", incarnation);
  coder.sparse("was_clean", was_clean);
  coder.sparse("late_changes", late_changes);
  coder.sparse("total", total);
  coder.sparse("available", available);
  coder.sparse("data_pool", data_pool);
  coder.sparse("revoked_certificates", revoked);
}

void CoordinatorReport::json_fields(json::Coder coder) {
  coder.field("address", address);
  coder.field("label", label);
  coder.field("provisional", is_provisional);
  coder.field("epoch", epoch);
  coder.field("host", host);
  coder.field("pid", pid);
}

void RecordedLease::json_fields(json::Coder coder) {
  coder.field("lease", lease);
  coder.field("state", state);
  coder.field("label", label);
  coder.sparse("slot", slot, lock::no_slot);
}

void CertificateReport::json_fields(json::Coder coder) {
  coder.field("id", id);
  coder.field("name", name);
  coder.field("rights", rights);
  coder.field("expires", expires);
  coder.sparse("authority_expires", authority_expires);
  coder.sparse("warning", warning);
  coder.sparse("directory", directory);
  coder.sparse("revoked", is_revoked);
}

void StatusReport::Kernel::json_fields(json::Coder coder) {
  coder.field("failed_invalidations", failed_invalidations);
  coder.field("expired_waits", expired_waits);
}

void StatusReport::Events::json_fields(json::Coder coder) {
  coder.field("raised", raised);
  coder.field("weakened", weakened);
  coder.field("gaps", gaps);
  std::vector<std::string> too_old;  // No key is ever taken out of the JSON.
  coder.field("too_old", too_old);
}

void StatusReport::Snapshot::json_fields(json::Coder coder) {
  coder.field("id", id);
  coder.field("name", name);
}

void StatusReport::json_fields(json::Coder coder) {
  coder.field("what", what);
  coder.sparse("pid", pid);
  if (coder.is_reading()) version = to_string(ProgramVersion::unknown);
  if (pid) coder.field("version", version);
  coder.sparse("space", space);
  coder.sparse("outage", outage);
  coder.sparse("warnings", warnings);
  coder.sparse("error", error);
  coder.sparse("source", source);
  coder.sparse("subdir", subdirectory);
  coder.sparse("connection", connection);
  coder.sparse("mount", mount);
  if (mount && !hides_lost_paths) {
    const json::Coder paths = coder.member("mount").member("files").member("lost_paths");
    paths.value(mount->lost_paths);
    if (!paths.exists()) hides_lost_paths = true;
    coder.member("mount").member("files").sparse("lost_open_paths", mount->lost_open_paths);
  }
  coder.sparse("unchangeable", is_unchangeable);
  coder.sparse("survive", survives);
  coder.sparse("daemon_deaths", daemon_deaths);
  coder.sparse("syncfs", receives_syncfs);
  coder.sparse("syncclose", syncs_close);
  coder.sparse("open_snapshots", open_snapshots);
  coder.sparse("local_locks", has_local_locks);
  coder.sparse("kernel", kernel);
  coder.sparse("events", events);
  coder.sparse("snapshot", snapshot);
  coder.sparse("disk", disk);
  coder.sparse("server_user", server_user);
  coder.sparse("certificate", certificate);
  coder.sparse("address", address);
  coder.sparse("role", role);
  coder.sparse("store", store);
  coder.sparse("server", server);
  coder.sparse("member", member);
  coder.sparse("coordinator", coordinator);
  coder.sparse("leases", leases);
  coder.sparse("scrub", scrub);
}

const char* lease_state(const mount::MountStatus& status) {
  if (status.clerk.lost || status.rolled_back) return "lost";
  return status.clerk.suspended ? "suspended" : "live";
}

std::string coordinator_label(const std::string& host, int pid) {
  const std::string rest = absl::StrCat(":", pid, " lockd");
  return host.substr(0, lock::label_size_max - rest.size()) + rest;
}

std::optional<CoordinatorReport> coordinator_in(const lock::View& view) {
  const lock::LeaseRecord* const lease = view.find(view.coordinator.lease);
  if (lease == nullptr) return std::nullopt;
  CoordinatorReport report{view.coordinator.address, lease->label, view.coordinator.is_provisional,
                           view.epoch};
  const std::string process = lease->label.substr(0, lease->label.find(' '));
  const std::size_t colon = process.rfind(':');
  if (int pid = 0; colon != process.npos && absl::SimpleAtoi(process.substr(colon + 1), &pid)) {
    report.host = process.substr(0, colon);
    report.pid = pid;
  }
  return report;
}

void UnfinishedScrub::json_fields(json::Coder coder) {
  coder.field("updated_ms", updated);
  coder.whole("duration_ms", duration);
  coder.field("reads_data", reads_data);
  coder.field("inode", inode);
  coder.field("offset", offset);
  coder.field("bytes", bytes);
  coder.field("bytes_total", bytes_total);
  coder.field("unreadable", unreadable);
}

void ScrubResult::json_fields(json::Coder coder) {
  coder.field("finished_ms", finished);
  coder.whole("duration_ms", duration);
  coder.field("files", files);
  coder.field("bytes", bytes);
  coder.field("unreadable", unreadable);
  coder.field("damaged", damaged);
  coder.field("doubtful", doubtful);
  coder.sparse("unfinished", unfinished);
  coder.sparse("has_checksums", has_checksums);
}

std::vector<RecordedLease> leases_in(const lock::View& view) {
  std::vector<RecordedLease> all;
  for (const lock::LeaseRecord& one : view.leases) {
    if (!one.is_server)
      all.push_back({one.lease, lock::state_name(one.state), one.label, one.slot});
  }
  return all;
}

std::optional<CertificateId> parse_certificate_id(const std::string& text) {
  if (text.size() != 16 || !std::ranges::all_of(text, absl::ascii_isxdigit)) return std::nullopt;
  std::uint64_t id = 0;
  std::from_chars(text.data(), text.data() + text.size(), id, 16);
  if (id == 0) return std::nullopt;
  return CertificateId{id};
}

}  // namespace plumeria::admin
