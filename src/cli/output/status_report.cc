#include "cli/output/status_report.h"

#include <absl/strings/ascii.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>

#include <algorithm>

#include "base/number.h"
#include "lock/layout.h"
#include "lock/view.h"

namespace plumeria::cli {
namespace {

using nlohmann::json;

json replay_report(const recovery::ReplayReport& replay) {
  return {{"logs", replay.logs},
          {"records", replay.records},
          {"changes", replay.changes},
          {"blocks_written", replay.blocks_written},
          {"bytes_read", replay.bytes_read},
          {"took_ms", whole_milliseconds(replay.took)}};
}

json lease_report(const lockd::LeaseStatus& lease) {
  json report = {{"lease", raw(lease.lease)},
                 {"state", lease.state},
                 {"label", lease.label},
                 {"locks", lease.locks},
                 {"left_ms", whole_milliseconds(lease.left)}};
  if (lease.slot != lock::no_slot) report["slot"] = lease.slot;  // Programs have no log.
  if (lease.is_read_only) report["read_only"] = true;
  if (lease.certificate != CertificateId::none)
    report["certificate"] = to_string(lease.certificate);
  return report;
}

std::string size(const json& bytes) {
  double value = bytes.get<double>();
  const char* units[] = {"B", "KiB", "MiB", "GiB", "TiB", "PiB"};
  std::size_t unit = 0;
  for (; value >= 1024 && unit + 1 < std::size(units); ++unit) value /= 1024;
  return absl::StrFormat("%.*f %s", unit == 0 ? 0 : 1, value, units[unit]);
}
std::uint64_t number(const json& value) { return value.get<std::uint64_t>(); }
std::string seconds(const json& milliseconds) {
  return absl::StrFormat("%.1f s", milliseconds.get<double>() / 1000);
}
// Appends one line. Control characters are replaced, because labels come from other users.
void line(std::string& text, const char* name, std::string value) {
  std::ranges::replace_if(value, absl::ascii_iscntrl, '?');
  absl::StrAppendFormat(&text, "%-12s %s\n", name, value);
}

void mount_text(std::string& text, const json& mount) {
  const json &lease = mount["lease"], &locks = mount["locks"], &log = mount["log"];
  const json &cache = mount["cache"], &files = mount["files"];
  line(text, "lease",
       absl::StrCat(
           number(lease["number"]), ", ", lease["state"].get<std::string>(),
           lease.contains("slot") ? absl::StrCat(", slot ", number(lease["slot"])) : ", read-only",
           ", ", seconds(lease["left_ms"]), " of ", seconds(lease["duration_ms"]), " left"));
  line(text, "locks",
       absl::StrCat(number(locks["shared"]), " shared, ", number(locks["exclusive"]),
                    " exclusive; asked for ", number(locks["requests"]), ", had already ",
                    number(locks["local_hits"]), "; revoked ", number(locks["revokes"]),
                    ", downgraded ", number(locks["downgrades"])));
  if (lease.contains("slot")) {
    line(text, "log",
         absl::StrCat(size(log["used"]), " of ", size(log["size"]), " used, ",
                      number(log["records"]), " records, ", number(log["syncs"]), " syncs"));
  }
  line(text, "cache",
       absl::StrCat(size(cache["used"]), " of ", size(cache["size"]),
                    " used; clean: ", size(cache.value("clean_data", json(0))),
                    " of data; dirty: ", size(cache["dirty_data"]), " of data, ",
                    number(cache["dirty_blocks"]), " blocks"));
  line(text, "files",
       absl::StrCat(number(files["open"]), " open, ", number(files["lost"]), " lost with a lease",
                    has_lost_changes(mount) ? "; changes were lost, the log says whose" : ""));
  for (const json& path : files.value("lost_paths", json::array())) line(text, "lost", path);
  line(text, "fence",
       absl::StrCat(number(mount["refused_writes"]), " writes refused, ", number(mount["rejoins"]),
                    " leases lost"));
  if (mount.value("rolled_back", false)) {
    line(text, "ERROR", absl::StrCat(lock::rolled_back_text, "; ", mount::rolled_back_advice));
  }
}

std::string locks_text(const json& of) {
  return absl::StrCat(number(of["locks"]), of["locks"] == 1 ? " lock" : " locks");
}

// The lease of a read-only certificate has no slot, whether it is a mount's or a program's.
const char* lease_kind(const json& lease) {
  if (lease.contains("read_only")) return "reader";
  return lease.contains("slot") ? "mount" : "program";
}

std::string lease_text(const json& lease) {
  const std::string certificate = lease.value("certificate", "");
  return absl::StrCat(lease["label"].get<std::string>(), ": lease ", number(lease["lease"]), " ",
                      lease["state"].get<std::string>(),
                      lease.contains("slot") ? absl::StrCat(", slot ", number(lease["slot"])) : "",
                      certificate.empty() ? "" : ", certificate ", certificate);
}

// An elected coordinator has a line of its own, and never replays logs at its start.
void server_text(std::string& text, const json& server, bool is_elected) {
  line(text, "locks",
       absl::StrCat(number(server["locks"]), " held, ", number(server["waiting"]), " waiting; ",
                    number(server["grants"]), " granted, ", number(server["revokes"]), " revoked"));
  line(text, "epoch",
       absl::StrCat(number(server["epoch"]),
                    server["rebuilding"].get<bool>() ? ", waiting for reports of mounts" : ""));
  const char* const last_stop =
      server["was_clean"].get<bool>() ? "last stop was clean; " : "last stop was not clean; ";
  line(text, "recovery",
       absl::StrCat(is_elected ? "" : last_stop, number(server["expired"]), " leases ended, ",
                    number(server["recovered"]), " logs replayed"));
  if (!server["last_replay_error"].get<std::string>().empty()) {
    line(text, "ERROR", server["last_replay_error"]);
  }
  for (const json& one : server["lock_servers"]) {
    const std::string address = one["address"];
    const char* const first = is_elected ? "the coordinator" : "this server";
    line(text, address.empty() && !is_elected ? "coordinator" : "lock server",
         absl::StrCat(address.empty() ? first : address, ": ", number(one["groups"]), " of ",
                      lock::group_count, " groups, ", locks_text(one)));
  }
  for (const json& lease : server["leases"]) {
    line(text, lease_kind(lease),
         absl::StrCat(lease_text(lease), ", ", locks_text(lease), ", ", seconds(lease["left_ms"]),
                      " left"));
  }
  for (const json& id : server.value("revoked_certificates", json::array())) {
    line(text, "revoked", "certificate " + id.get<std::string>());
  }
}

void member_text(std::string& text, const json& member) {
  line(text, "groups",
       absl::StrCat(number(member["groups"]), " of ", lock::group_count, ", epoch ",
                    number(member["epoch"]),
                    member["rebuilding"].get<bool>() ? ", waiting for reports of mounts" : ""));
  line(text, "locks",
       absl::StrCat(number(member["locks"]), " held, ", number(member["waiting"]), " waiting; ",
                    number(member["grants"]), " granted, ", number(member["revokes"]), " revoked"));
  if (member.contains("why_not"))
    line(text, "ERROR", "not wanted: " + std::string(member["why_not"]));
}

void coordinator_text(std::string& text, const json& coordinator) {
  if (coordinator.is_null()) return line(text, "coordinator", "none");
  const std::string address = coordinator["address"];
  line(text, "coordinator",
       absl::StrCat(coordinator["label"].get<std::string>(), address.empty() ? "" : " at ", address,
                    coordinator["provisional"].get<bool>() ? ", provisional" : "", ", epoch ",
                    number(coordinator["epoch"])));
}

void recorded_leases_text(std::string& text, const json& leases) {
  for (const json& lease : leases) {
    line(text, lease.contains("slot") ? "mount" : "program", lease_text(lease));
  }
}

void space_text(std::string& text, const json& space) {
  line(text, "space",
       absl::StrCat(size(space["available"]), " of ", size(space["total"]), " available",
                    space["nearly_full"].get<bool>() ? "; nearly full" : ""));
}

void store_text(std::string& text, const json& store) {
  line(text, "store",
       absl::StrCat(store["path"].get<std::string>(), " \"", store["label"].get<std::string>(),
                    "\", log ", size(store["log_size"]), " a mount, lease ",
                    seconds(store["lease_ms"]), " by default"));
  for (const json& late : store.value("late_changes", json::array())) {
    line(text, "fence",
         absl::StrCat("lease ", number(late["lease"]), " is over: tried ", number(late["tried"]),
                      " changes since, ", number(late["refused"]), " refused"));
  }
}

}  // namespace

json report(const mount::MountStatus& status) {
  const clerk::ClerkStatus& clerk = status.clerk;
  const char* state = clerk.lost || status.rolled_back ? "lost"
                      : clerk.suspended                ? "suspended"
                                                       : "live";
  json result = {
      {"label", status.label},
      {"store_label", status.store_label},
      {"lease",
       {{"number", raw(clerk.join_result.lease)},
        {"state", state},
        {"left_ms", whole_milliseconds(clerk.lease_left)},
        {"duration_ms", whole_milliseconds(clerk.join_result.lease_duration)}}},
      {"locks",
       {{"shared", clerk.locks_shared},
        {"exclusive", clerk.locks_exclusive},
        {"requests", clerk.requests},
        {"local_hits", clerk.local_hits},
        {"revokes", clerk.revokes},
        {"downgrades", clerk.downgrades},
        {"deltas_sent", clerk.deltas_sent},
        {"deltas_received", clerk.deltas_received},
        {"deltas_kept", clerk.deltas_kept},
        {"range_grants", clerk.range_grants},
        {"messages_sent", clerk.messages_sent},
        {"messages_received", clerk.messages_received}}},
      {"log",
       {{"size", status.log.size},
        {"used", status.log.used},
        {"records", status.log.records},
        {"syncs", status.log.syncs},
        {"bytes_written", status.log.bytes_written}}},
      {"cache",
       {{"size", status.cache_size},
        {"used", status.cache_used},
        {"clean_data", status.clean_data},
        {"dirty_blocks", status.dirty_blocks},
        {"dirty_data", status.dirty_data}}},
      {"files",
       {{"open", status.open_files},
        {"lost", status.lost_files},
        {"changes_lost", status.losses_of_changes > 0},
        {"lost_paths", status.lost_paths}}},
      {"rejoins", status.rejoins},
      {"rolled_back", status.rolled_back},
      {"refused_writes", status.fenced_writes},
      {"read_only", status.is_read_only},
  };
  if (!status.is_read_only) result["lease"]["slot"] = clerk.join_result.slot;
  return result;
}

json report(const serve::ServerStatus& status) {
  json leases = json::array();
  for (const lockd::LeaseStatus& lease : status.locks.leases) leases.push_back(lease_report(lease));
  json lock_servers = json::array();
  for (const lockd::ServerStatus& one : status.locks.servers) {
    lock_servers.push_back(
        {{"address", one.address}, {"groups", one.groups}, {"locks", one.locks}});
  }
  json revoked = json::array();
  for (const CertificateId id : status.locks.revoked) revoked.push_back(to_string(id));
  return {
      {"epoch", status.locks.epoch},
      {"rebuilding", status.locks.rebuilding},
      {"leases", leases},
      {"lock_servers", lock_servers},
      {"revoked_certificates", revoked},
      {"locks", status.locks.locks},
      {"waiting", status.locks.waiting},
      {"grants", status.locks.grants},
      {"revokes", status.locks.revokes},
      {"expired", status.locks.expired},
      {"recovered", status.locks.recovered},
      {"was_clean", status.was_clean},
      {"first_replay", replay_report(status.first)},
      {"last_replay", replay_report(status.last)},
      {"replays", status.replays},
      {"replay_errors", status.replay_errors},
      {"last_replay_error", status.last_replay_error},
      {"disk",
       {{"sessions", status.disk.sessions},
        {"requests", status.disk.requests},
        {"repeated", status.disk.repeated},
        {"bytes_read", status.disk.bytes_read},
        {"bytes_written", status.disk.bytes_written}}},
  };
}

json report(const lockd::MemberStatus& status) {
  json report = {{"epoch", status.epoch},     {"groups", status.groups},
                 {"clients", status.clients}, {"rebuilding", status.rebuilding},
                 {"locks", status.locks},     {"waiting", status.waiting},
                 {"grants", status.grants},   {"revokes", status.revokes}};
  if (!status.why_not.empty()) report["why_not"] = status.why_not;
  return report;
}

json report(const disk::RemoteDisk::Counters& counters) {
  return {{"connected", counters.connected},    {"incarnation", counters.incarnation},
          {"requests", counters.requests},      {"resent", counters.resent},
          {"restarts", counters.restarts},      {"unanswered", counters.unanswered},
          {"retained", counters.retained_bytes}};
}

json report(const disk::Space& space) {
  return {{"total", space.total},
          {"available", space.available},
          {"nearly_full", space.is_nearly_full()}};
}

json report(const stores::DirectoryStore& store, const format::Superblock& superblock) {
  json late = json::array();
  for (const auto& [lease, changes] : store.late_changes()) {
    late.push_back({{"lease", raw(lease)}, {"tried", changes.tried}, {"refused", changes.refused}});
  }
  return {{"path", store.path()},
          {"label", superblock.label},
          {"log_size", superblock.log_size},
          {"inode_size", superblock.geometry.inode_size},
          {"lease_ms", superblock.lease_milliseconds},
          {"incarnation", store.incarnation()},
          {"was_clean", store.was_clean()},
          {"late_changes", late}};
}

std::string to_json_text(const json& report) {
  return report.dump(2, ' ', /*ensure_ascii=*/false, json::error_handler_t::replace) + "\n";
}

bool has_lost_changes(const json& mount) {
  return mount.contains("files") && mount["files"].value("changes_lost", false);
}

std::string to_text(const json& report) {
  std::string text;
  line(text, "what", report["what"].get<std::string>());
  if (report.contains("outage")) line(text, "OUTAGE", report["outage"].value("text", ""));
  for (const json& one : report.value("warnings", json::array())) line(text, "WARNING", one);
  if (report.contains("subdir")) line(text, "subdir", report["subdir"]);
  if (report.contains("pid")) line(text, "process", absl::StrCat(number(report["pid"])));
  if (report.contains("mount")) mount_text(text, report["mount"]);
  if (report.contains("syncfs")) {
    line(text, "sync",
         report["syncfs"].get<bool>()
             ? "sync(2), syncfs(2) and `plumeria sync` make everything durable"
             : "only `plumeria sync` makes everything durable; sync(2) and syncfs(2) do not");
  }
  if (report.contains("kernel")) {
    line(text, "kernel",
         absl::StrCat(number(report["kernel"]["failed_invalidations"]), " failed invalidations, ",
                      number(report["kernel"]["expired_waits"]), " expired waits"));
  }
  if (report.contains("open_snapshots") && report["open_snapshots"] != 0) {
    line(text, "snapshots", absl::StrCat(number(report["open_snapshots"]), " open in .snapshots"));
  }
  if (report.contains("connection")) line(text, "connection", report["connection"]);
  if (report.contains("certificate")) {
    const json& own = report["certificate"];
    line(text, "certificate",
         absl::StrCat(own.value("id", ""), " of ", own.value("name", ""), ", ",
                      own.value("rights", ""), ", expires ", own.value("expires", "")));
  }
  if (report.contains("error")) line(text, "ERROR", report["error"]);
  if (report.contains("store")) store_text(text, report["store"]);
  if (report.contains("space")) space_text(text, report["space"]);
  if (report.contains("member")) member_text(text, report["member"]);
  if (report.contains("coordinator")) coordinator_text(text, report["coordinator"]);
  if (report.contains("server")) {
    server_text(text, report["server"], /*is_elected=*/report.contains("coordinator"));
  } else if (report.contains("leases")) {
    recorded_leases_text(text, report["leases"]);
  }
  return text;
}

}  // namespace plumeria::cli
