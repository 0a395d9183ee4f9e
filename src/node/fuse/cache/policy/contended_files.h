// Remembers the files whose pages other mounts keep revoking (docs/design/kernel.md, "Contended
// files"). Their new read-only handles are direct, because the kernel's read-ahead cannot be turned
// off for one file. Does no I/O and reads no clock; `now` never goes back.
//
// Memory     The files that have lost pages within twenty seconds before the last one did.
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

  // A revoke is about to invalidate all pages of the file that has this gate.
  void revoked(TimePoint now, fs::InodeNumber inode, const PageGate& gate);
  // The same, of a file that is open O_RDWR here. Returns true, once, when that keeps happening
  // although this mount only reads it.
  bool revoked_from_reader(TimePoint now, fs::InodeNumber inode);
  void written(fs::InodeNumber inode);
  bool contains(TimePoint now, fs::InodeNumber inode) const;

 private:
  struct File {
    TimePoint revoke_counts_until{}, contended_until{}, kept_until{};
    std::uint32_t revokes_from_reader = 0;
  };

  File& remember(TimePoint now, fs::InodeNumber inode);

  absl::flat_hash_map<fs::InodeNumber, File> files_;
  TimePoint next_sweep_{};
};

}  // namespace plumeria::fuse
