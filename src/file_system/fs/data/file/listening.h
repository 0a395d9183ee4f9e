// Decides of which files this mount hears when another one changes their size or owner, and passes
// those notices to the kernel (docs/design/namespace.md, "Notices"). It *listens* to a file by
// holding its listener lock, which HeldInodes takes before the inode's lock is released.
//
// Ownership  Borrows everything in ListeningUses.
// Threads    The executor's.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <deque>
#include <utility>

#include "file_system/fs/data/file/file_table.h"
#include "file_system/fs/upcalls.h"
#include "runtime/base/coro/alarm.h"

namespace plumeria::fs {

struct ListeningUses {
  World world_;
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  const Lease& lease_;
  const FileTable& files_;
};

class Listening : private ListeningUses {
 public:
  explicit Listening(ListeningUses uses);
  ~Listening();
  Listening(const Listening&) = delete;
  Listening& operator=(const Listening&) = delete;

  bool needs_lock(InodeNumber inode) const;
  void release_unless_needed(InodeNumber inode);
  // An append has landed elsewhere than the kernel expected, so it has raced with another mount.
  // No notice can give such appends their positions, and each would cost the others two round
  // trips. So a file that is open only for writing is not listened to for the next second.
  void append_has_raced(InodeNumber inode);

 private:
  bool has_reader(InodeNumber inode) const;
  void end_pauses();

  absl::flat_hash_set<InodeNumber> paused_;
  std::deque<std::pair<TimePoint, InodeNumber>> pause_ends_;
  Alarm next_pause_end_{world_.executor, [this] { end_pauses(); }};
};

}  // namespace plumeria::fs
