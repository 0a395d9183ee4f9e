// Keeps one store one file system on a machine (docs/design/kernel.md, "One store, one file
// system"). A mount of a store that this mount namespace shows already becomes a bind mount of the
// first, or is refused.
//
// Ownership  Borrows what it uses, and is destroyed when the executor runs no more.
// Threads    The executor's. The calls run the executor, and must not come from a task.
// Errors     A refusal is Errc::busy, and names the first mount, the reason and -o separate.
#pragma once

#include <optional>
#include <string>
#include <utility>

#include "node/fuse/mounting/mount_table.h"
#include "node/mount/snapshot.h"
#include "programs/access/link.h"
#include "programs/access/local/journal_file.h"
#include "programs/daemon/shell/launch.h"
#include "runtime/base/coro/async.h"

namespace plumeria::daemon {

struct SecondMountUses {
  RealProcess& process_;
  Launch& launch_;
  access::Link& link_;  // It is shared, and has no clerk.
  const MountSettings& settings_;
  access::JournalFile::Uuid uuid_;
};

class SecondMount : private SecondMountUses {
 public:
  explicit SecondMount(const SecondMountUses& uses) : SecondMountUses(uses) {}

  // Waits for this user's other mounts of the store that are starting, and returns the mount that
  // the store has here. If it has none, further mounts wait until let_others_start().
  Result<std::optional<fuse::MountEntry>> find_first();
  void let_others_start() { turn_.reset(); }
  // Binds `first` to the mount point. The link must be stopped afterwards, also after an error.
  Status share(const fuse::MountEntry& first);
  // For a supervisor, which wants a process for each mount: returns when the bind mount is gone,
  // and fails if it has died. A signal unmounts it, and no other.
  Status attend(const fuse::MountEntry& first);

 private:
  Status take_turn();
  bool shows_the_store(const fuse::MountEntry& mount) const;
  Status check_lock_service(const fuse::MountEntry& first);
  Status bind_to(const fuse::MountEntry& first);
  void pause(Duration duration) { runtime_.run(sleep_for(runtime_.world(), duration)); }
  // The executor goes on meanwhile, for signals and for the lease.
  template <class Work>
  auto beside_executor(Work work) {
    return runtime_.run(runtime_.pool.run(std::move(work)));
  }

  access::Runtime& runtime_ = process_.runtime();
  os::FileDescriptor turn_;
  std::optional<mount::Visit> visit_;
  bool is_stop_asked_ = false;
};

}  // namespace plumeria::daemon
