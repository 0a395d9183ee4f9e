#include "file_system/fs/namespace/directory_renames.h"

#include <algorithm>
#include <utility>

#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

// The pause between two tries is a quarter of the time waited so far, and at least this long.
constexpr Duration try_pause_min = 250us;

}  // namespace

bool DirectoryRenames::may_be_known_elsewhere(InodeNumber directory) const {
  return !files_.is_never_shared(directory) && clerk_.held(presence_lock) != Mode::exclusive;
}

Task<void> DirectoryRenames::announce(std::vector<InodeNumber> directories, Duration wait_max) {
  const TimePoint deadline = world_.clock.now() + wait_max;
  std::vector<Task<bool>> waits;
  for (const InodeNumber directory : directories) {
    if (may_be_known_elsewhere(directory)) waits.push_back(wait_for_holders(directory, deadline));
  }
  (void)co_await gather(world_.executor, std::move(waits));
}

// Returns whether all have followed.
Task<bool> DirectoryRenames::wait_for_holders(InodeNumber directory, TimePoint deadline) {
  const TimePoint begun = world_.clock.now();
  const std::optional<std::uint64_t> grant = grant_of(directory);
  bool have_followed = false;
  for (TimePoint now = begun; now < deadline; now = world_.clock.now()) {
    const Result<Pin> pin = co_await try_location_lock(directory, deadline);
    have_followed = pin.has_value();
    if (pin || pin.error().code != Errc::again) break;
    rarely<"fs: a rename waits for another mount to follow">();
    const TimePoint refused = world_.clock.now();
    const Duration pause = std::max<Duration>((refused - begun) / 4, try_pause_min);
    co_await sleep_until(world_.executor, std::min(refused + pause, deadline));
  }
  // A try releases this mount's own shared lock first. If the inode's lock was away meanwhile,
  // another mount may have renamed the directory unnoticed.
  if ((!grant || grant_of(directory) != grant) && held_.needs_location_lock(directory)) {
    start_following(directory);
  }
  co_return have_followed;
}

// The try is withdrawn at the deadline, because a holder that is dead or stopped does not answer.
Task<Result<Pin>> DirectoryRenames::try_location_lock(InodeNumber directory, TimePoint deadline) {
  const std::uint64_t request = lease_.next_request();
  const TimerId timer = world_.executor.at(deadline, [this, request] { clerk_.cancel(request); });
  Result<Pin> pin = co_await clerk_.acquire_until_cancelled(
      location_lock(directory), Mode::exclusive, /*is_try=*/true, request);
  world_.executor.cancel(timer);
  co_return pin;
}

bool DirectoryRenames::may_take(InodeNumber directory) {
  if (!held_.needs_location_lock(directory)) return true;
  start_following(directory);
  return false;
}

void DirectoryRenames::start_following(InodeNumber directory) {
  if (lease_.is_stopping()) return;
  const bool is_new = following_.insert_or_assign(directory, true).second;
  if (is_new) tasks_.spawn(follow(directory));
}

// The location lock is released only if the inode's lock stayed here while the kernel followed.
// The directory then cannot move again before HeldInodes::protect() has taken the lock back.
Task<void> DirectoryRenames::follow(InodeNumber directory) {
  while (std::exchange(following_.at(directory), false) && !lease_.is_stopping()) {
    Result<Pin> pin = co_await clerk_.acquire(inode_lock(directory), Mode::shared);
    if (!pin) break;
    const std::optional<std::uint64_t> grant = grant_of(directory);
    pin->drop();
    co_await upcalls_.follow_directory(directory);
    if (grant && grant_of(directory) == grant) {
      clerk_.give_back(location_lock(directory));
      break;
    }
    rarely<"fs: a directory's lock is revoked while its rename is followed">();
  }
  following_.erase(directory);
}

// Identifies the grant under which the inode's lock is held, unless that may be about to end.
std::optional<std::uint64_t> DirectoryRenames::grant_of(InodeNumber directory) const {
  const LockName name = inode_lock(directory);
  if (clerk_.held(name) == Mode::none || clerk_.revoking(name)) return std::nullopt;
  return clerk_.fence(name);
}

}  // namespace plumeria::fs
