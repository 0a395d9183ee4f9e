// Keeps the bytes of direct writes and of punched holes for as long as the kernel's cached pages
// may lack them. Does no I/O. It prevents a mapping from undoing a write:
//
//   process with a mapping            writer
//   stores into page 0: it is dirty
//                                     a direct WRITE changes other bytes of page 0 in the file
//                                     the daemon invalidates page 0 before it replies
//   the kernel writes page 0 back first, with the old bytes where the WRITE has put new ones
//
// So the daemon lays the pending bytes over every page that is written back.
#pragma once

#include <cstdint>
#include <vector>

#include "file_system/fs/operations.h"
#include "node/fuse/cache/policy/range.h"
#include "runtime/base/bytes.h"

namespace plumeria::fuse {

class PendingWrites {
 public:
  // Adds the change of the request `unique`, and replaces any that this request has added before.
  // `bytes` are the new contents of `range`. If they are empty, the range is being zeroed.
  void add(std::uint64_t unique, fs::InodeNumber inode, Range range, SharedBytes bytes);
  void remove(std::uint64_t unique);
  // Removes the request's change and returns true, unless lay_over() has used it. In that case it
  // is reaching the file with a page, and cannot be taken back.
  bool withdraw(std::uint64_t unique);
  // Returns `pages`, which the kernel writes back at `offset`, with all pending changes applied.
  SharedBytes lay_over(fs::InodeNumber inode, std::uint64_t offset, SharedBytes pages);

 private:
  struct Write {
    std::uint64_t unique = 0;
    fs::InodeNumber inode{};
    Range range;
    SharedBytes bytes;
    bool is_laid_over = false;
  };
  std::vector<Write> writes_;  // oldest first
};

}  // namespace plumeria::fuse
