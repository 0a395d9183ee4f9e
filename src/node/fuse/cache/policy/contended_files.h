// Remembers the *contended* files: those whose cached pages keep being invalidated because other
// mounts want their lock (docs/design/kernel.md, "Contended files").
//
// The kernel's read-ahead is wasted on such a file, and each revoke has to wait for it. FUSE cannot
// turn read-ahead off for a single file. So new read-only handles of a contended file are made
// direct, and bypass the page cache.
//
// Does no I/O and reads no clock. The time `now` must never go back.
//
// Memory     One entry for each file that has recently lost its pages. Entries that are older than
//            `duration` are removed when a revoke is recorded, at most once in that time.
#pragma once

#include <absl/container/flat_hash_map.h>

#include "file_system/fs/operations.h"
#include "node/fuse/cache/policy/page_gate.h"
#include "runtime/base/time.h"

namespace plumeria::fuse {

class ContendedFiles {
 public:
  // A file is contended for `duration` after its pages were revoked twice within `interval`.
  static constexpr Duration interval = 1s, duration = 10s;

  // Records that a revoke is about to invalidate all pages of the file. The revoke counts only if
  // the file's `gate` shows that pages beyond the first 64 KiB may be cached.
  void revoked(TimePoint now, fs::InodeNumber inode, const PageGate& gate);
  // Records such a revoke of a file that is open with O_RDWR on this mount. Returns true at the
  // twentieth one without a write by this mount in between, and not again while the file has its
  // entry. The caller then logs the advice to open the file read-only.
  bool revoked_from_reader(TimePoint now, fs::InodeNumber inode);
  // Records a write by this mount, which restarts the count of revoked_from_reader().
  void written(fs::InodeNumber inode);
  // Whether the file is contended.
  bool contains(TimePoint now, fs::InodeNumber inode) const;

 private:
  struct File {
    // A revoke before `revoke_counts_until` is the second one within `interval`.
    TimePoint revoke_counts_until{}, contended_until{}, kept_until{};
    std::uint32_t revokes_from_reader = 0;
  };

  File& remember(TimePoint now, fs::InodeNumber inode);

  absl::flat_hash_map<fs::InodeNumber, File> files_;
  TimePoint next_sweep_{};
};

}  // namespace plumeria::fuse
