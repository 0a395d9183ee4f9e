#include "schema/stats/outage.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <array>

#include "runtime/base/number.h"
#include "schema/stats/cluster_view.h"

namespace plumeria::stats {
namespace {

using Cause = Outage::Cause;

// Such as " (for 12 s, waiting for osd.1 at 192.0.2.3:6801)".
std::string lasting(Duration silence, const std::string& awaited = {}) {
  return absl::StrCat(" (for ", silence / 1s, " s", awaited.empty() ? "" : ", waiting for ",
                      awaited, ")");
}

std::string down_text(bool is_on_pool, const std::string& how_long) {
  return is_on_pool ? absl::StrCat("Ceph is down for all mounts and the coordinator", how_long,
                                   "; see `ceph health detail`, and check the network to Ceph")
                    : absl::StrCat("the server's disk is stalled for all mounts", how_long,
                                   "; check that disk, and the server's log");
}

std::string unreachable_text(const Symptoms& seen, const std::string& how_long) {
  if (seen.is_on_pool) {
    const bool is_only_here = seen.view != nullptr && seen.view->store_silence < suspicious_from;
    return absl::StrCat("this machine cannot reach Ceph", how_long,
                        is_only_here ? ", while the coordinator reports no such trouble"
                                     : ", and does not know whether others can",
                        "; check its network and firewall, and compare `ceph health detail` here "
                        "and elsewhere");
  }
  if (seen.coordinator.empty()) {
    return absl::StrCat("the store does not answer", how_long, "; check its disk or network");
  }
  if (seen.view != nullptr) {
    return absl::StrCat("the server at ", seen.coordinator, " answers, but its disk does not",
                        how_long, "; check that disk, and the network");
  }
  return absl::StrCat("this machine cannot reach its server at ", seen.coordinator, how_long,
                      "; check that `plumeria serve` runs there, and the network");
}

std::string coordinator_text(const Symptoms& seen) {
  const std::string how_long = lasting(seen.coordinator_silence);
  if (seen.coordinator.empty()) {
    return absl::StrCat("the store has no coordinator", how_long,
                        "; if none is elected, see the mount's log, or start `plumeria lockd`");
  }
  return absl::StrCat(
      "the coordinator at ", seen.coordinator,
      seen.view == nullptr ? " is out of reach" : " renews no lease, because it cannot reach Ceph",
      how_long,
      "; if it is not replaced, check its machine, the network and firewalls, or "
      "use `plumeria coordinator move`");
}

}  // namespace

const char* cause_name(Cause cause) {
  constexpr std::array names = {"store-unreachable", "store-down", "coordinator-unreachable"};
  return names[raw(cause)];
}

// A mount that tells nothing may well reach the store: it may be the coordinator that is cut off.
bool is_store_down(const ClusterView& view) {
  bool has_mounts = false;
  for (const ClientView& client : view.clients) {
    if (!client.is_mount || (client.state != "live" && client.state != "silent")) continue;
    if (!view.is_on_pool && client.is_silent_beyond_lease()) continue;
    if (client.store_silence < suspicious_from) return false;
    has_mounts = true;
  }
  return has_mounts && (!view.is_on_pool || view.store_silence >= suspicious_from);
}

std::optional<Outage> diagnose(const Symptoms& seen) {
  const bool misses_coordinator = seen.coordinator_silence > Duration::zero();
  const bool misses_server = !seen.is_on_pool && misses_coordinator && seen.view == nullptr;
  if (seen.store_silence >= outage_from || misses_server) {
    const Duration silence =
        std::max(seen.store_silence, misses_server ? seen.coordinator_silence : Duration());
    const std::string how_long = lasting(silence, seen.awaited);
    if (!seen.refusal.empty()) {
      return Outage{Cause::store_unreachable, silence,
                    absl::StrCat("the connection to the server at ", seen.coordinator,
                                 " is refused", how_long, ": ", seen.refusal)};
    }
    if (seen.view != nullptr && is_store_down(*seen.view)) {
      return Outage{Cause::store_down, silence, down_text(seen.is_on_pool, how_long)};
    }
    return Outage{Cause::store_unreachable, silence, unreachable_text(seen, how_long)};
  }
  if (!seen.is_on_pool || !misses_coordinator) return std::nullopt;
  const bool is_to_blame = seen.view == nullptr || (seen.view->store_silence >= outage_from &&
                                                    seen.store_silence < suspicious_from);
  if (!is_to_blame) return std::nullopt;
  return Outage{Cause::coordinator_unreachable, seen.coordinator_silence, coordinator_text(seen)};
}

std::vector<std::string> outage_warnings(const ClusterView& view) {
  std::vector<std::string> warnings;
  Duration longest{};
  const auto check = [&](const std::string& who, Duration silence) {
    if (silence < outage_from) return;
    longest = std::max(longest, silence);
    warnings.push_back(absl::StrCat(
        who, " cannot reach ", view.is_on_pool ? "Ceph" : "the server's disk", lasting(silence),
        "; check that machine's network, and ", view.is_on_pool ? "`ceph health`" : "the disk"));
  };
  if (view.is_on_pool) check("the coordinator", view.store_silence);
  for (const ClientView& client : view.clients) {
    check("the mount " + client.label, client.store_silence);
  }
  if (!warnings.empty() && is_store_down(view)) {
    warnings = {down_text(view.is_on_pool, lasting(longest))};
  }
  for (const ClientView& client : view.clients) {
    if (!client.is_mount || !client.is_silent_beyond_lease()) continue;
    warnings.push_back(absl::StrCat("the mount ", client.label, " is silent",
                                    lasting(client.silence),
                                    ", and keeps its locks until they are wanted; if it will not "
                                    "come back, end its lease with `plumeria evict`"));
  }
  return warnings;
}

}  // namespace plumeria::stats
