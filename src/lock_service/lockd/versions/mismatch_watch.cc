#include "lock_service/lockd/versions/mismatch_watch.h"

#include <absl/strings/str_cat.h>

#include <utility>

#include "runtime/base/log/log.h"

namespace plumeria::lockd {
namespace {

// A client without a lease gives up at once, but a holder keeps trying.
constexpr Duration refusals_last_min = 1s;
constexpr Duration refusal_gap_max = 3s;  // more than any client pauses between two attempts

}  // namespace

void MismatchWatch::start() {
  is_watching_ = term_.view().has_live_clerk();
  if (is_watching_) transport_.on_incompatible([this](const std::string& why) { refused(why); });
}

void MismatchWatch::stop() {
  if (std::exchange(is_watching_, false)) transport_.on_incompatible({});
}

const lock::LeaseRecord* MismatchWatch::awaited_lease() const {
  if (!is_watching_ || groups_.granting()) return nullptr;
  for (const lock::LeaseRecord& one : term_.view().leases) {
    if (!is_inherited(one.lease)) break;
    if (leases_.live(one.lease) && !leases_.is_evicted(one.lease)) return &one;
  }
  return nullptr;
}

std::string MismatchWatch::mismatch() const {
  const bool persists =
      last_at_ >= first_at_ + refusals_last_min && world_.clock.now() <= last_at_ + refusal_gap_max;
  const lock::LeaseRecord* const holder = persists ? awaited_lease() : nullptr;
  if (holder == nullptr) return {};
  return absl::StrCat("this version cannot talk to the holders of leases, such as ", holder->label,
                      " (", why_, "); use their version, or end them first");
}

void MismatchWatch::refused(const std::string& why) {
  if (term_.is_over() || awaited_lease() == nullptr) return;
  const bool was_known = !mismatch().empty();
  const TimePoint now = world_.clock.now();
  if (now > std::exchange(last_at_, now) + refusal_gap_max) first_at_ = now;
  const bool is_first = std::exchange(why_, why).empty();
  const std::string reason = mismatch();
  // To the holders, this server is as good as stopped. The first refusal may be that of a holder
  // whose lease is about to end, but a client that tries now and then must keep no lease alive.
  if (is_first || !reason.empty()) {
    leases_.was_stopped();
    groups_.was_stopped();
  }
  if (reason.empty()) return;
  if (!was_known) log_error("lock server: " + reason);
  // A successor must not take those who have joined meanwhile for the holders.
  for (const LeaseNumber lease : groups_.reports().leases()) {
    if (is_inherited(lease) || !leases_.live(lease)) continue;
    groups_.send(lease, lock::Lost{reason});
    leases_.end(lease, reason);
  }
}

}  // namespace plumeria::lockd
