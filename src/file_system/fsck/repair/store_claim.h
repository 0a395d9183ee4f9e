// Keeps a check, a repair, a restore or a removal from working on a store that is in use, and keeps
// other users out while a store is rewritten. It is needed where no file lock of the host can do
// that: on a store that any machine may open, such as one on a pool (docs/design/election.md,
// "Fourteen rules", rule 13).
//
//   fsck            observe_use(), then refuse_if_in_use()
//   fsck --repair   RepairOptions::is_shared, which does all this by itself
//   restore         observe_use(), StoreClaim::take(), rewrite the store, release()
//   removal         observe_use(), StoreClaim::take(), stop_beating(), then remove the store
//
// Ownership   Borrows the world and the disk.
// Threads     Every call comes from the executor.
// Errors      Those of the disk, and Errc::corrupt or version if the view does not decode.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "schema/lock/view.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::fsck {

struct StoreUse {
  // A coordinator or a repair is at work. Otherwise every lease that `view` lists has run out.
  bool is_in_use = false;
  lock::View view;
  std::uint64_t version = 0;  // of the view
};

// Watches the view, and writes nothing. Returns at once if no lease is live, and at the first beat
// if the store is in use. If mounts or programs have live leases and nothing beats, it takes one
// lease duration, in which any of them that lives would start a coordinator. It also waits for a
// provisional coordinator that has no clerks left, because that is about to end.
Task<Result<StoreUse>> observe_use(World world, disk::VirtualDisk& disk);

// Errc::in_use, with a message that names the users, if the store is in use.
Status refuse_if_in_use(const StoreUse& use);

// Holds a store like a coordinator that serves nobody: it beats, so that no candidate claims the
// store. If this process stalls and another takes over, every change under lease() fails with
// Errc::fenced.
class StoreClaim {
 public:
  StoreClaim(World world, disk::VirtualDisk& disk);
  // Requires: after a call of take(), release() or stop_beating() has returned, or the executor has
  // stopped.
  ~StoreClaim();
  StoreClaim(const StoreClaim&) = delete;
  StoreClaim& operator=(const StoreClaim&) = delete;

  // Takes a lease, records all others as expired, and fences them. Their logs are not replayed.
  // `label` is what others are told, such as "fsck --repair". Errc::in_use if the store was in use
  // when `use` was observed, or has been used since.
  Task<Status> take(StoreUse use, std::string label);
  // Like take(), for a store that no other process can open. It needs no beat.
  Task<Status> take_alone();
  lock::LeaseNumber lease() const;
  const lock::View& view() const;
  // Changes the view durably. `apply` may be called more than once. Errc::lost if deposed.
  Task<Status> change(std::function<void(lock::View&)> apply);
  // Whether this process has noticed that another one has taken the store over.
  bool is_deposed() const;

  // Ends the lease, so that the next user of the store need not wait.
  Task<Status> release();
  // Leaves the view as a crash would: a candidate claims the store after a fifth of a lease
  // duration, and recovers the lease.
  Task<void> stop_beating();

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace plumeria::fsck
