#include "lock_service/lockd/versions/upgrader.h"

#include <absl/strings/str_cat.h>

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
Task<Result<UpgradeReport>> Upgrader::upgrade(FeatureBits wanted, Duration timeout) {
  if (term_.is_over()) co_return fail(Errc::unavailable, term_is_over);
  if (has_all(term_.view().features, wanted)) co_return UpgradeReport();
  const Promise<Result<UpgradeReport>> promise(world_.executor);
  Future<Result<UpgradeReport>> outcome = promise.future();
  term_.spawn(fulfil(promise, turn_on(wanted, world_.clock.now() + timeout)));
  co_return co_await outcome;
}

Task<Result<UpgradeReport>> Upgrader::turn_on(FeatureBits wanted, TimePoint until) {
  UpgradeReport report;
  for (;;) {
    Term::Change add = [this, wanted, &report](lock::View& next) {
      if (has_all(next.features, wanted)) return;
      report = obstacles(next, wanted);
      if (!report.is_refused()) next.features |= wanted;
    };
    CO_TRY_STATUS(co_await term_.change(std::move(add)));
    if (has_all(term_.view().features, wanted)) break;
    if (!report.too_old.empty() || world_.clock.now() >= until) co_return report;
    leases_.end_silent("it has not renewed its lease in time, and an upgrade waits for it");
    co_await sleep_for(world_, silent_look_again);
    if (term_.is_over()) co_return fail(Errc::unavailable, term_is_over);
  }
  log_info(absl::StrCat("the store is upgraded to features ", absl::Hex(term_.view().features)));
  for (const LeaseNumber lease : groups_.reports().leases()) leases_.tell_features(lease);
  co_return UpgradeReport{.has_changed = true};
}

UpgradeReport Upgrader::obstacles(const lock::View& view, FeatureBits wanted) const {
  UpgradeReport report;
  const auto check = [&](net::PeerId peer, UpgradeReport::Party party) {
    const auto shown = peer == net::PeerId::none ? std::nullopt : transport_.features(peer);
    if (shown && has_all(*shown, wanted)) return;
    (shown ? report.too_old : report.silent).push_back(std::move(party));
  };
  if (!has_all(store_features, wanted))
    report.too_old.push_back({"coordinator", view.coordinator.address});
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
