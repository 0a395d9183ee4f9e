#include "virtual_disk/store/rados/monitor_requests.h"

#include <absl/strings/match.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>
#include <absl/strings/str_split.h>

#include <algorithm>
#include <cerrno>
#include <nlohmann/json.hpp>
#include <set>

namespace plumeria::stores {
namespace {

using Json = nlohmann::json;

// Ceph's default of an hour would let a machine that was suspended write again.
constexpr std::uint32_t blocklist_seconds = 5 * 365 * 24 * 3600;
constexpr std::uint64_t replicated_pool_type = 1;

// These three tolerate answers of any shape, since they differ between releases of Ceph.
const Json& member(const Json& object, const char* name) {
  static const Json nothing;
  const auto found = object.find(name);
  return found != object.end() ? *found : nothing;
}
std::uint64_t number(const Json& object, const char* name) {
  const Json& value = member(object, name);
  return value.is_number_unsigned() ? value.get<std::uint64_t>() : 0;
}
std::string text(const Json& object, const char* name) {
  const Json& value = member(object, name);
  return value.is_string() ? value.get<std::string>() : "";
}

Result<std::string> ask_for_text(CephClient& client, const std::string& command,
                                 Json request = {}) {
  request["prefix"] = command;
  const std::string sent = request.dump(-1, ' ', false, Json::error_handler_t::replace);
  std::string answer;
  if (const int code = client.ask_monitors(sent, answer); code < 0) {
    return fail(client.monitor_error(code, "ask the monitors for `" + command + "`"));
  }
  return answer;
}

Result<Json> ask(CephClient& client, const std::string& command, Json request = {}) {
  request["format"] = "json";
  TRY(const std::string answer, ask_for_text(client, command, std::move(request)));
  Json parsed = Json::parse(answer, nullptr, /*allow_exceptions=*/false);
  if (parsed.is_discarded()) return fail(Errc::io, "the monitors' answer to `" + command + "`");
  return parsed;
}

Result<Json> ask_in_detail(CephClient& client, const std::string& command) {
  return ask(client, command, {{"detail", "detail"}});
}

// Returns the pool's entry in the OSD map.
Result<Json> describe_pool(CephClient& client, const std::string& name) {
  TRY(const Json pools, ask_in_detail(client, "osd pool ls"));
  for (const Json& pool : pools) {
    if (text(pool, "pool_name") == name) return pool;
  }
  return fail_because(
      Errc::no_entry,
      absl::StrCat(client.url().text(), ": the cluster has no pool ", name, " (`ceph osd pool ",
                   "ls` lists its pools; `ceph osd pool create ", name, "` makes it)"));
}

bool has_flag(const Json& pool, const char* flag) {
  return absl::StrContains("," + text(pool, "flags_names") + ",", absl::StrCat(",", flag, ","));
}

bool is_erasure_coded(const Json& pool) { return number(pool, "type") != replicated_pool_type; }

// Returns why a store cannot use the pool as `role`, or null.
const char* objection_to(const Json& pool, disk::Pool role) {
  if (role == disk::Pool::main && is_erasure_coded(pool)) {
    return "is erasure-coded, and so cannot hold the keys (omap) that a store needs; it can only "
           "be the --data-pool of `plumeria mkfs`";
  }
  if (member(pool, "application_metadata").contains("cephfs")) {
    return "belongs to CephFS, whose snapshot ids would collide with those of a store";
  }
  if (has_flag(pool, "pool_snaps")) {
    return "has had pool snapshots, which rule out the snapshots of a store";
  }
  return nullptr;
}

// `answer` is that to `df`. It has 0 for `max_avail` also while the manager has not yet reported on
// the pool's CRUSH rule, so that counts only if the monitors know that space is short.
Result<disk::Usage> usage_in(const Json& answer, CephClient& client, disk::Pool which,
                             bool is_space_short) {
  const Json& pools = member(answer, "pools");
  const auto pool = std::find_if(pools.begin(), pools.end(), [&](const Json& one) {
    return member(one, "id") == client.pool(which).get_id();
  });
  if (pool == pools.end() || number(member(answer, "stats"), "total_bytes") == 0 ||
      (number(member(*pool, "stats"), "max_avail") == 0 && !is_space_short)) {
    return fail(Errc::unavailable,
                client.url().text() + ": the cluster has no figures of usage (does ceph-mgr run?)");
  }
  const Json& figures = member(*pool, "stats");
  const std::uint64_t stored = number(figures, "stored"), quota = number(figures, "quota_bytes");
  std::uint64_t available = number(figures, "max_avail");  // which ignores quotas
  if (quota > 0) available = std::min(available, quota - std::min(quota, stored));
  return disk::Usage{.total = quota > 0 ? std::min(quota, stored + available) : stored + available,
                     .available = available};
}

Result<disk::Usage> ask_figures(CephClient& client, bool is_space_short) {
  TRY(const Json answer, ask_in_detail(client, "df"));
  TRY(const disk::Usage main, usage_in(answer, client, disk::Pool::main, is_space_short));
  if (!client.data_pool()) return main;
  TRY(const disk::Usage data, usage_in(answer, client, disk::Pool::data, is_space_short));
  return disk::usage_of_both(main, data);
}

}  // namespace

Status check_pool(CephClient& client) {
  TRY(const Json pool, describe_pool(client, client.url().pool));
  const char* const objection = objection_to(pool, disk::Pool::main);
  if (objection == nullptr) return {};
  return fail_because(
      Errc::not_supported,
      absl::StrCat(client.url().text(), ": the pool ", client.url().pool, " ", objection,
                   " (use a replicated pool of its own: `ceph osd pool create POOL`)"));
}

Result<disk::PoolId> ask_pool_id(CephClient& client, const std::string& name) {
  TRY(const Json pool, describe_pool(client, name));
  return disk::PoolId{number(pool, "pool_id")};
}

Result<DataPool> check_data_pool(CephClient& client, disk::PoolId id) {
  TRY(const Json pools, ask_in_detail(client, "osd pool ls"));
  const auto pool = std::find_if(pools.begin(), pools.end(), [id](const Json& one) {
    return disk::PoolId{number(one, "pool_id")} == id;
  });
  if (pool == pools.end()) return fail(Errc::no_entry, client.url().text() + ": the data pool");
  const DataPool found{id, text(*pool, "pool_name"), is_erasure_coded(*pool)};
  const auto refuse = [&](const std::string& why) {
    return fail_because(Errc::not_supported, absl::StrCat(client.url().text(), ": the data pool ",
                                                          found.name, " ", why));
  };
  if (found.name == client.url().pool) {
    return refuse("is the store's main pool (name another, or leave --data-pool out)");
  }
  if (const char* const objection = objection_to(*pool, disk::Pool::data)) {
    return refuse(absl::StrCat(objection, " (make another with `ceph osd pool create`)"));
  }
  if (found.is_erasure_coded && !has_flag(*pool, "ec_overwrites")) {
    return refuse(absl::StrCat("does not allow overwrites (mend that with `ceph osd pool set ",
                               found.name,
                               " allow_ec_overwrites true`, which needs OSDs on BlueStore)"));
  }
  return found;
}

// The figures come from a manager, and stand still or are missing without one. The monitors set the
// flag by themselves when an OSD is full. It also tells of a quota, which counts the holes inside
// objects, and so can be reached before the figures show that.
Result<disk::Usage> ask_usage(CephClient& client) {
  TRY(const Json pools, ask_in_detail(client, "osd pool ls"));
  const auto either_has = [&](const char* flag) {
    return std::any_of(pools.begin(), pools.end(), [&](const Json& pool) {
      const Json& id = member(pool, "pool_id");
      return (id == client.pool().get_id() || id == client.pool(disk::Pool::data).get_id()) &&
             has_flag(pool, flag);
    });
  };
  const bool is_full = either_has("full");
  const Result<disk::Usage> figures =
      ask_figures(client, is_full || either_has("backfillfull") || either_has("nearfull"));
  if (!is_full) return figures;
  return disk::Usage{.total = figures ? figures->total : 0, .available = 0};
}

Status add_to_blocklist(CephClient& client, const std::string& address) {
  int code = client.cluster().blocklist_add(address, blocklist_seconds);
  if (code >= 0) code = client.cluster().wait_for_latest_osdmap();
  if (code < 0) return fail(client.monitor_error(code, "blocklist " + address));
  return {};
}

// It asks for text, because Ceph 16 answers this command with malformed JSON.
Result<std::vector<std::string>> ask_not_blocklisted(CephClient& client,
                                                     std::vector<std::string> addresses) {
  TRY(const std::string answer, ask_for_text(client, "osd blocklist ls"));
  std::set<std::string> listed;
  for (const auto& line : absl::StrSplit(answer, '\n')) {
    listed.insert(without_protocol(std::string(line.substr(0, line.find(' ')))));
  }
  std::erase_if(addresses, [&](const auto& one) { return listed.contains(without_protocol(one)); });
  return addresses;
}

// A monitor checks the capability before it parses the address. So a request for a malformed
// address tells, without leaving an entry. The address has the form that `profile rbd` allows.
Status check_may_blocklist(CephClient& client) {
  const char* const request = R"({"prefix": "osd blocklist", "blocklistop": "add", "addr": "x/1"})";
  std::string answer;
  const int code = client.ask_monitors(request, answer);
  if (code >= 0 || code == -EINVAL) return {};
  return fail(client.monitor_error(code, "blocklist a dead mount"));
}

// A monitor checks the same capability for removing a snapshot as for creating one, and it does so
// before it finds that the id was never given out, or that the pool has never had a snapshot.
Status check_may_snapshot(CephClient& client, disk::Pool which) {
  const int code = client.pool(which).selfmanaged_snap_remove(std::uint64_t{1} << 62);
  if (code != -EPERM && code != -EACCES) return {};
  return fail(client.monitor_error(code, "make the snapshots that fence a dead mount"));
}

std::string ask_monitor_addresses(CephClient& client) {
  const Json map = ask(client, "mon dump").value_or(Json());
  std::vector<std::string> monitors;
  for (const Json& monitor : member(map, "mons")) {
    std::vector<std::string> addresses;
    for (const Json& one : member(member(monitor, "public_addrs"), "addrvec")) {
      addresses.push_back(text(one, "type") + ":" + text(one, "addr"));
    }
    monitors.push_back(absl::StrCat("[", absl::StrJoin(addresses, ","), "]"));
  }
  return absl::StrJoin(monitors, " ");
}

std::string ask_primary_osd(CephClient& client, const disk::ObjectName& object) {
  const RadosUrl& url = client.url();
  const Result<Json> place =
      ask(client, "osd map",
          {{"pool", client.pool_name(object.pool)}, {"object", object.name}, {"nspace", url.name}});
  if (!place) return "";
  const Json& id = member(*place, "acting_primary");
  if (!id.is_number_unsigned()) return "an OSD for placement group " + text(*place, "pgid");
  const Json osd = ask(client, "osd find", {{"id", id}}).value_or(Json());
  const Json& addresses = member(member(osd, "addrs"), "addrvec");
  return absl::StrCat("osd.", id.dump(),
                      addresses.empty() ? "" : " at " + text(addresses.front(), "addr"));
}

std::string without_protocol(std::string address) {
  if (address.starts_with("v1:") || address.starts_with("v2:")) address.erase(0, 3);
  return address;
}

}  // namespace plumeria::stores
