#include "observe/lock_server_answers.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "admin/stats_json.h"
#include "base/coro/async.h"

namespace plumeria::cli {
namespace {

using RoleNow = std::function<LockServerRole()>;
using LeaseSet = std::set<lock::LeaseNumber>;

constexpr Duration refresh_timeout = 1s, refresh_look_again = 5ms;
constexpr const char* not_the_coordinator = "this lock server is not the coordinator";

nlohmann::json in_reply_to(const nlohmann::json& question, nlohmann::json answer) {
  answer["id"] = codec::member<std::uint64_t>(question, "id");
  return answer;
}

nlohmann::json error_in_reply_to(const nlohmann::json& question, Errc code, std::string why) {
  return in_reply_to(question, {{"error", std::move(why)}, {"code", static_cast<int>(code)}});
}

stats::ClusterView view_without_figures(const lockd::LockServer& coordinator,
                                        const LeaseSet& silent) {
  const lockd::LockServerStatus status = coordinator.status();
  stats::ClusterView view{.epoch = status.epoch,
                          .is_rebuilding = status.rebuilding,
                          .deaths = status.deaths,
                          .is_on_pool = !coordinator.view().coordinator.address.empty(),
                          .store_silence = status.store_silence};
  for (const lockd::LeaseStatus& lease : status.leases) {
    const bool is_silent =
        lease.state == "live" && (lease.is_overdue || silent.contains(lease.lease));
    view.clients.push_back({.lease = lease.lease,
                            .label = lease.label,
                            .daemon_id = lease.daemon_id,
                            .is_mount = lease.slot != lock::no_slot || lease.is_read_only,
                            .state = lease.is_evicted ? "evicted"
                                     : is_silent      ? "silent"
                                                      : lease.state,
                            .lease_left = lease.left,
                            .store_silence = lease.store_silence});
  }
  return view;
}

// An empty `wanted` stands for all leases.
nlohmann::json view_to_json(const stats::ClusterView& view, const lockd::LockServer& coordinator,
                            const LeaseSet& wanted) {
  nlohmann::json answer = codec::encode(view);
  for (std::size_t i = 0; i < view.clients.size(); ++i) {
    if (!wanted.empty() && !wanted.contains(view.clients[i].lease)) continue;
    const auto figures = coordinator.figures_of(view.clients[i].lease);
    if (!figures) continue;
    answer["clients"][i]["figures"] = std::string(as_text(figures->encoded));
    answer["clients"][i]["figures_age_ms"] = codec::encode(figures->age);
  }
  return answer;
}

// Asks these mounts, or all, for their figures. Returns those that have not sent any in time.
Task<LeaseSet> refresh_figures(World world, RoleNow role, LeaseSet wanted, std::uint64_t inode) {
  LeaseSet awaited;
  lockd::LockServer* coordinator = role().coordinator;
  if (coordinator == nullptr) co_return awaited;
  const stats::ClusterView view = view_without_figures(*coordinator, awaited);
  for (const stats::ClientView& client : view.clients) {
    const bool is_wanted = wanted.empty() || wanted.contains(client.lease);
    if (!is_wanted || !client.is_mount || client.state != "live") continue;
    coordinator->ask_for_figures(client.lease, inode);
    awaited.insert(client.lease);
  }
  const TimePoint asked_at = world.clock.now();
  while (!awaited.empty() && world.clock.now() < asked_at + refresh_timeout) {
    co_await sleep_for(world, refresh_look_again);
    coordinator = role().coordinator;
    if (coordinator == nullptr) break;
    const Duration waited = world.clock.now() - asked_at;
    std::erase_if(awaited, [coordinator, waited](lock::LeaseNumber lease) {
      const auto figures = coordinator->figures_of(lease);
      return figures && figures->age < waited;
    });
  }
  co_return awaited;
}

Task<nlohmann::json> answer_cluster(World world, RoleNow role, nlohmann::json question) {
  const auto listed = codec::member<std::vector<lock::LeaseNumber>>(question, "leases");
  const LeaseSet wanted(listed.begin(), listed.end());
  LeaseSet silent;
  if (codec::member<bool>(question, "refresh")) {
    Task<LeaseSet> refreshing =
        refresh_figures(world, role, wanted, codec::member<std::uint64_t>(question, "inode"));
    silent = co_await refreshing;
  }
  const LockServerRole now = role();
  if (now.coordinator == nullptr) {
    co_return error_in_reply_to(question, Errc::unavailable, not_the_coordinator);
  }
  stats::ClusterView view = view_without_figures(*now.coordinator, silent);
  // The status keeps the last error after a later attempt has succeeded.
  if (std::ranges::count(view.clients, std::string("recovering"), &stats::ClientView::state) > 0) {
    view.replay_error = now.status().last_replay_error;
  }
  co_return in_reply_to(question, view_to_json(view, *now.coordinator, wanted));
}

nlohmann::json answer_parties(const LockServerRole& role, const nlohmann::json& question) {
  const auto name = codec::member<lock::LockName>(question, "lock");
  if (role.coordinator != nullptr) {
    return in_reply_to(question, codec::encode(role.coordinator->parties(name)));
  }
  if (role.member != nullptr)
    return in_reply_to(question, codec::encode(role.member->parties(name)));
  return error_in_reply_to(question, Errc::unavailable, "this lock server has no locks now");
}

nlohmann::json answer_evict(const LockServerRole& role, const nlohmann::json& question) {
  if (role.coordinator == nullptr) {
    return error_in_reply_to(question, Errc::unavailable, not_the_coordinator);
  }
  const auto lease = codec::member<lock::LeaseNumber>(question, "lease");
  const lock::LeaseRecord* record = role.coordinator->view().find(lease);
  if (record == nullptr || record->is_server) {
    return error_in_reply_to(question, Errc::no_entry,
                             absl::StrCat("no client has lease ", raw(lease)));
  }
  role.coordinator->evict(lease, "evicted by an administrator",
                          codec::member<bool>(question, "now"));
  return in_reply_to(question, nlohmann::json::object());
}

}  // namespace

void answer_about_cluster(AdminServer& admin, World world, std::function<LockServerRole()> role) {
  admin.answer_with("cluster", Right::read, [world, role](nlohmann::json question) {
    return answer_cluster(world, role, std::move(question));
  });
  admin.answer_with("parties", Right::read, [role](nlohmann::json question) {
    return Task<nlohmann::json>::ready(answer_parties(role(), question));
  });
  admin.answer_with("evict", Right::administer, [role](nlohmann::json question) {
    return Task<nlohmann::json>::ready(answer_evict(role(), question));
  });
}

stats::ClusterView cluster_view_of(const lockd::LockServer& coordinator) {
  const stats::ClusterView view = view_without_figures(coordinator, {});
  return codec::decode<stats::ClusterView>(view_to_json(view, coordinator, {}));
}

void report_warnings(const lockd::LockServer& coordinator, nlohmann::json& status) {
  const auto warnings = stats::outage_warnings(view_without_figures(coordinator, {}));
  if (!warnings.empty()) status["warnings"] = warnings;
}

}  // namespace plumeria::cli
