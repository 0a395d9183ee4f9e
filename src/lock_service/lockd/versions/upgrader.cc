#include "lock_service/lockd/versions/upgrader.h"

#include <optional>
#include <utility>

#include "runtime/base/log/log.h"

namespace plumeria::lockd {
namespace {

constexpr Duration silent_look_again = 100ms;
constexpr const char* term_is_over = "the coordinator has just stopped or changed; try again";

Task<void> fulfil(Promise<Result<UpgradeReport>> promise, Task<Result<UpgradeReport>> work) {
  Result<UpgradeReport> result = co_await work;
  promise.set(std::move(result));
}

}  // namespace

// The work is a task of the term, because the caller may outlive this object.
Task<Result<UpgradeReport>> Upgrader::upgrade(ReleaseNumber wanted, Duration timeout) {
  if (term_.is_over()) co_return fail(Errc::unavailable, term_is_over);
  if (term_.view().release >= wanted) co_return UpgradeReport();
  const Promise<Result<UpgradeReport>> promise(world_.executor);
  Future<Result<UpgradeReport>> outcome = promise.future();
  term_.spawn(fulfil(promise, raise_to(wanted, world_.clock.now() + timeout)));
  co_return co_await outcome;
}

Task<Result<UpgradeReport>> Upgrader::raise_to(ReleaseNumber wanted, TimePoint until) {
  UpgradeReport report;
  for (;;) {
    Term::Change add = [this, wanted, &report](lock::View& next) {
      if (next.release >= wanted) return;
      report = obstacles(next, wanted);
      if (!report.is_refused()) next.release = wanted;
    };
    CO_TRY_STATUS(co_await term_.change(std::move(add)));
    if (term_.view().release >= wanted) break;
    if (!report.too_old.empty() || world_.clock.now() >= until) co_return report;
    leases_.end_silent("it has not renewed its lease in time, and an upgrade waits for it");
    co_await sleep_for(world_, silent_look_again);
    if (term_.is_over()) co_return fail(Errc::unavailable, term_is_over);
  }
  log_info("the store is upgraded");
  for (const LeaseNumber lease : groups_.reports().leases()) leases_.tell_release(lease);
  co_return UpgradeReport{.has_changed = true};
}

UpgradeReport Upgrader::obstacles(const lock::View& view, ReleaseNumber wanted) const {
  UpgradeReport report;
  const auto check = [&](net::PeerId peer, UpgradeReport::Party party) {
    const auto shown = peer == net::PeerId::none ? std::nullopt : transport_.release(peer);
    if (shown >= wanted) return;
    (shown ? report.too_old : report.silent).push_back(std::move(party));
  };
  if (own_release < wanted) report.too_old.push_back({"coordinator", view.coordinator.address});
  for (const auto& [instance, member] : members_.table().members()) {
    check(member.peer, {"lock server", member.said.address});
  }
  for (const lock::LeaseRecord& one : view.leases) {
    const bool is_mount = one.slot != lock::no_slot || one.is_read_only;
    // A program may have to read the view in order to find an elected coordinator.
    if (!one.is_of_live_clerk() || !(is_mount || term_.is_elected())) continue;
    check(groups_.peer_of(one.lease), {is_mount ? "mount" : "program", one.label, one.lease});
  }
  return report;
}

}  // namespace plumeria::lockd
