#include "programs/observe/lock_server_answers.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <set>

#include "programs/admin/questions.h"
#include "runtime/base/coro/async.h"
#include "schema/lock/view.h"

namespace plumeria::observe {
namespace {

using RoleNow = std::function<LockServerRole()>;
using LeaseSet = std::set<lock::LeaseNumber>;

constexpr Duration refresh_timeout = 1s, recall_timeout = 500ms, refresh_look_again = 5ms;
constexpr const char* not_the_coordinator = "this lock server is not the coordinator";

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
                            .store_silence = lease.store_silence,
                            .version = lease.version,
                            .silence = lease.silence});
  }
  for (const lockd::ServerStatus& one : status.servers) {
    view.lock_servers.push_back({one.address, one.version});
  }
  return view;
}

// An empty `wanted` stands for all leases.
void add_encoded_figures(stats::ClusterView& view, const lockd::LockServer& coordinator,
                         const LeaseSet& wanted) {
  for (stats::ClientView& client : view.clients) {
    if (!wanted.empty() && !wanted.contains(client.lease)) continue;
    const auto figures = coordinator.figures_of(client.lease);
    if (!figures) continue;
    client.encoded_figures = as_text(figures->encoded);
    client.figures_age = figures->age;
  }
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

Task<Result<stats::ClusterView>> answer_cluster(World world, RoleNow role,
                                                admin::AskCluster question) {
  const LeaseSet wanted(question.leases.begin(), question.leases.end());
  LeaseSet silent;
  if (question.refresh) silent = co_await refresh_figures(world, role, wanted, question.inode);
  const LockServerRole now = role();
  if (now.coordinator == nullptr) co_return fail(Errc::unavailable, not_the_coordinator);
  stats::ClusterView view = view_without_figures(*now.coordinator, silent);
  // The status keeps the last error after a later attempt has succeeded.
  if (std::ranges::count(view.clients, std::string("recovering"), &stats::ClientView::state) > 0) {
    view.replay_error = now.status().last_replay_error;
  }
  add_encoded_figures(view, *now.coordinator, wanted);
  if (question.with_quotas) view.quotas = now.quotas->follow();
  co_return view;
}

Result<lock::Parties> known_parties(const LockServerRole& role, lock::LockName name) {
  if (role.coordinator != nullptr) return role.coordinator->parties(name);
  if (role.member != nullptr) return role.member->parties(name);
  return fail(Errc::unavailable, "this lock server has no locks now");
}

// The file locks of a delegated file are known only after its delegate has returned them.
Task<Result<lock::Parties>> answer_parties(World world, RoleNow role, lock::LockName name) {
  const TimePoint until = world.clock.now() + recall_timeout;
  for (;;) {
    Result<lock::Parties> parties = known_parties(role(), name);
    const bool is_delegated = parties && parties->delegate != lock::LeaseNumber::none;
    if (!is_delegated || world.clock.now() >= until) co_return parties;
    role().coordinator->recall_delegation(name.number);
    co_await sleep_for(world, refresh_look_again);
  }
}

lockd::ListPage page_of_locks(const LockServerRole& role, const lockd::ListQuestion& question) {
  if (role.coordinator != nullptr) return role.coordinator->program_locks(question);
  return role.member != nullptr ? role.member->program_locks(question) : lockd::ListPage();
}

Result<admin::Nothing> answer_evict(const LockServerRole& role, admin::AskEvict question) {
  if (role.coordinator == nullptr) return fail(Errc::unavailable, not_the_coordinator);
  const lock::LeaseRecord* record = role.coordinator->view().find(question.lease);
  if (record == nullptr || record->is_server) {
    return fail_because(Errc::no_entry, absl::StrCat("no client has lease ", raw(question.lease)));
  }
  role.coordinator->evict(question.lease, "evicted by an administrator", question.now);
  return {};
}

Task<Result<lockd::UpgradeReport>> answer_upgrade(RoleNow role, ReleaseNumber wanted) {
  lockd::LockServer* const coordinator = role().coordinator;
  if (coordinator == nullptr) co_return fail(Errc::unavailable, not_the_coordinator);
  co_return co_await coordinator->upgrade(wanted);
}

}  // namespace

void answer_about_cluster(admin::Server& server, World world,
                          std::function<LockServerRole()> role) {
  server.answer_later<admin::AskCluster>(
      [world, role](const auto& asked) { return answer_cluster(world, role, asked); });
  server.answer_later<admin::AskParties>(
      [world, role](const auto& asked) { return answer_parties(world, role, asked.name); });
  server.answer<admin::AskLocks>([role](auto asked) {
    return admin::list_of(page_of_locks(role(), {asked.from, asked.chain_of}));
  });
  server.answer<admin::AskEvict>([role](auto asked) { return answer_evict(role(), asked); });
  server.answer_later<admin::AskUpgrade>(
      [role](auto asked) { return answer_upgrade(role, asked.release); });
}

void report_role(const LockServerRole& role, admin::StatusReport& report) {
  if (role.member != nullptr) report.member = role.member->status();
  if (role.coordinator == nullptr) return;
  report.server = role.status();
  report.warnings = stats::outage_warnings(view_without_figures(*role.coordinator, {}));
}

DaemonSample sample_of(const LockServerRole& role) {
  if (role.member != nullptr) return {.member = role.member->status()};
  if (role.coordinator == nullptr) return {};
  stats::ClusterView view = view_without_figures(*role.coordinator, {});
  add_encoded_figures(view, *role.coordinator, {});
  return {
      .coordinator = CoordinatorSample{role.status(), admin::with_figures(std::move(view)).clients},
      .quotas = role.quotas->follow()};
}

}  // namespace plumeria::observe
