#include "sim/locks/service/file_lock_workload.h"

#include "runtime/base/coro/async.h"
#include "schema/lock/messages.h"
#include "sim/locks/service/service_world.h"

namespace plumeria::lock_test {
namespace {

bool are_in_conflict(const lock::FileLock& a, const lock::FileLock& b) {
  return a.inode == b.inode && a.is_flock == b.is_flock && a.owner != b.owner &&
         lock::overlap(a, b) && !lock::compatible(a.mode, b.mode);
}

}  // namespace

// All clients use file 0. Each also has two files that others want about once in two seconds.
lock::FileLock FileLockWorkload::choose_lock(int client, std::uint64_t owner, bool is_flock) {
  const auto clients = static_cast<std::uint64_t>(world_.clients());
  lock::FileLock lock{.is_flock = is_flock, .owner = owner};
  lock.inode = 1 + 2 * static_cast<std::uint64_t>(client) + random_.below(2);
  if (random_.with_probability(1, 100)) lock.inode = 1 + random_.below(2 * clients);
  if (random_.with_probability(1, 5 * clients)) lock.inode = 0;
  lock.mode = random_.with_probability(1, 3) ? Mode::shared : Mode::exclusive;
  if (!is_flock) {
    lock.start = random_.below(3);
    lock.end = lock.start + random_.below(3);
  }
  return lock;
}

bool FileLockWorkload::is_current(const TrackedLock& tracked) {
  Machine& machine = world_.client(tracked.client);
  return machine.joined() && machine.clerk().join_result().lease == tracked.lease;
}

FileLockWorkload::TrackedLock& FileLockWorkload::track(int client, const lock::FileLock& lock) {
  tracked_.remove_if(
      [this](const TrackedLock& one) { return !is_current(one) && world_.is_gone(one.lease); });
  TrackedLock tracked{client, world_.client(client).clerk().join_result().lease, lock};
  for (TrackedLock& other : tracked_) {
    if (are_in_conflict(other.lock, lock)) other.is_contested = tracked.is_contested = true;
    // The new lock replaces an earlier one of its owner, and may be weaker.
    if (other.lock.owner == lock.owner && other.lock.inode == lock.inode) other.is_held = false;
  }
  return tracked_.emplace_back(tracked);
}

void FileLockWorkload::check_exclusion(const TrackedLock& tracked) {
  const auto is_trusted = [this](const TrackedLock& one) {
    return is_current(one) && world_.client(one.client).clerk().usable();
  };
  for (const TrackedLock& other : tracked_) {
    if (!other.is_held || !are_in_conflict(other.lock, tracked.lock)) continue;
    if (!is_trusted(other) || !is_trusted(tracked)) continue;
    world_.simulation().fail("two owners hold " + to_string(tracked.lock));
  }
}

// Some calls only test or try, and some waits are cancelled.
Task<Status> FileLockWorkload::take(TrackedLock* tracked) {
  clerk::Clerk& clerk = world_.client(tracked->client).clerk();
  if (random_.with_probability(1, 10)) {
    CO_TRY(const lock::FileLock found, co_await clerk.test_file_lock(tracked->lock));
    co_return found.mode == Mode::none ? Status() : fail(Errc::again);
  }
  const World world = world_.client(tracked->client).node().world();
  const std::uint64_t request = ++last_number_;
  const bool waits = random_.with_probability(3, 4), cancels = random_.with_probability(1, 10);
  if (cancels) {
    world.executor.at(world.clock.now() + random_.between(1us, 3ms),
                      [&clerk, request] { clerk.cancel_file_lock(request); });
  }
  const bool was_gone = world_.is_gone(tracked->lease);
  const Status taken = co_await clerk.set_file_lock(tracked->lock, waits, request);
  if (!taken) co_return cancels&& taken.error().code == Errc::interrupted ? Status() : taken;
  if (was_gone) world_.simulation().fail("a file lock is granted after the end of its lease");
  tracked->is_held = true;
  check_exclusion(*tracked);
  co_return Status();
}

Task<void> FileLockWorkload::transact(int client) {
  Machine& machine = world_.client(client);
  const std::uint64_t owner = ++last_number_;
  const bool is_flock = random_.with_probability(1, 4);
  std::vector<TrackedLock*> own;
  for (std::uint64_t count = 1 + random_.below(3); count > 0; --count) {
    lock::FileLock lock = choose_lock(client, owner, is_flock);
    // Nobody detects deadlocks of flocks, so these are only converted.
    if (is_flock && !own.empty()) lock.inode = own.front()->lock.inode;
    own.push_back(&track(client, lock));
    const Status taken = co_await take(own.back());
    if (!taken) {
      const Errc code = taken.error().code;
      const bool is_refused = code == Errc::again || code == Errc::deadlock;
      if (code == Errc::lost || (is_refused && own.back()->is_contested)) break;
      world_.simulation().fail("a file lock is refused without cause: " + taken.error().message());
    }
    const Duration longest = random_.with_probability(1, 300) ? 3000ms : 5ms;
    co_await sleep_for(machine.node().world(), random_.between(1us, longest));
  }
  for (TrackedLock* tracked : own) tracked->is_held = false;
  for (const TrackedLock* tracked : own) {
    lock::FileLock unlock = tracked->lock;
    unlock.mode = Mode::none;
    Task<Status> releasing = random_.with_probability(1, 2)
                                 ? machine.clerk().set_file_lock(unlock, false, 0)
                                 : machine.clerk().drop_file_locks(unlock.inode, is_flock, owner);
    const Status released = co_await releasing;
    if (!released) co_return;  // The lease is lost, and the locks count until it is gone.
  }
  tracked_.remove_if([owner](const TrackedLock& one) { return one.lock.owner == owner; });
}

}  // namespace plumeria::lock_test
