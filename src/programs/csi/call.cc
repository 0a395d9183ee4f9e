#include "programs/csi/call.h"

#include <absl/cleanup/cleanup.h>

#include <algorithm>

namespace plumeria::csi {

Duration Call::timeout(Duration most) const {
  return std::clamp<Duration>(time_left_() / 2, 1ms, most);
}

Status Call::commit(absl::FunctionRef<Status()> change) const {
  const std::lock_guard held(subject_.mutex);
  if (time_left_() > Duration::zero() && subject_.unpublishes == unpublishes_) return change();
  return fail_because(Errc::again, "its caller has given up, or has unpublished the target");
}

Status Calls::run(const std::string& subject, Call::Kind kind, Call::TimeLeft time_left,
                  Body body) {
  std::unique_lock held(mutex_);
  Call::Subject& entry = subjects_[subject];
  if (entry.running.contains(Call::Kind::unpublish) || !entry.running.insert(kind).second) {
    return fail_because(Errc::again, "an earlier call for it is still running");
  }
  const Call call(entry, std::move(time_left));
  held.unlock();
  const absl::Cleanup end = [&] {
    const std::lock_guard ending(mutex_);
    entry.running.erase(kind);
    if (entry.running.empty()) subjects_.erase(subject);
  };
  if (kind == Call::Kind::unpublish) {
    const std::lock_guard no_commit(entry.mutex);
    ++entry.unpublishes;
  }
  return body(call);
}

}  // namespace plumeria::csi
