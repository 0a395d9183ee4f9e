// What was written to new files past the kernel's cache, to be given to it when they are closed
// (docs/design/kernel.md, "Direct handles").
//
// The bytes are collected for a file that is written from its start on through the handle that made
// it, as long as it is small and nothing else happens to it.
//
// Threads     The executor's. No I/O. Memory: files_max times bytes_max at most.
#pragma once

#include <vector>

#include "file_system/fs/operations.h"
#include "runtime/base/bytes.h"

namespace plumeria::fuse {

class NewFiles {
 public:
  static constexpr std::size_t files_max = 32, bytes_max = 1u << 20;
  static constexpr std::size_t writes_max = 1000;  // writev(2) takes 1024

  // It is empty, and its one handle can neither read nor map it.
  void made(fs::InodeNumber inode);
  void written(fs::InodeNumber inode, std::uint64_t offset, SharedBytes bytes);
  // It has another handle, or may change in another way.
  void forget(fs::InodeNumber inode);
  // Its handle is closed: all its bytes, as they were written; none if they are not known.
  std::vector<SharedBytes> closed(fs::InodeNumber inode);

 private:
  struct File {
    fs::InodeNumber inode{};
    std::vector<SharedBytes> writes;
    std::uint64_t size = 0;  // of them all
  };

  std::vector<File> files_;  // oldest first
};

}  // namespace plumeria::fuse
