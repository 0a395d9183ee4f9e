// The pages of new files that the kernel lacks although it has sent all their bytes
// (docs/kernel.md, "New files").
//
// The kernel keeps no page that a write(2) fills only in part, so the first reader of almost every
// new file would have to ask for its end. These bytes are collected here for a file that is written
// from its start on through the handle that made it, as long as nothing else happens to it.
//
// Threads     The executor's. No I/O. Memory: files_max times bytes_max at most.
#pragma once

#include <optional>
#include <vector>

#include "base/bytes.h"
#include "fs/operations.h"

namespace plumeria::fuse {

class NewFiles {
 public:
  static constexpr std::size_t files_max = 32, bytes_max = 128u << 10;

  // From the first page that was written in part to the end of the file.
  struct Tail {
    fs::InodeNumber inode{};
    std::uint64_t offset = 0;
    Bytes bytes;
  };

  // It is empty, and its one handle can neither read nor map it.
  void made(fs::InodeNumber inode);
  void written(fs::InodeNumber inode, std::uint64_t offset, ByteView bytes);
  // It has another handle, or may change in another way.
  void forget(fs::InodeNumber inode);
  // Its handle is closed: what the kernel lacks, if it lacks anything and that is known.
  std::optional<Tail> closed(fs::InodeNumber inode);

 private:
  std::vector<Tail> tails_;  // oldest first
};

}  // namespace plumeria::fuse
