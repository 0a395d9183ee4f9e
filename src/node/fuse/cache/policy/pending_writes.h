// The bytes of WRITEs and holes that the file has, or is about to have, while the kernel's pages
// may still lack them. If a mapping has made such a page dirty, writing it back would undo the
// change. So these bytes are laid over what is written back. Does no I/O.
#pragma once

#include <cstdint>
#include <vector>

#include "file_system/fs/operations.h"
#include "node/fuse/cache/policy/range.h"
#include "runtime/base/bytes.h"

namespace plumeria::fuse {

class PendingWrites {
 public:
  // Replaces what the request has added before. Empty `bytes` stand for zeros.
  void add(std::uint64_t unique, fs::InodeNumber inode, Range range, SharedBytes bytes);
  void remove(std::uint64_t unique);
  // Removes the request's bytes, unless they were written back with a page. Returns false then.
  bool withdraw(std::uint64_t unique);
  // `pages`, which are written back at `offset`, with the pending bytes in them.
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
