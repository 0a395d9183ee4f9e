// Collects the bytes that are written to a small new file, so that they can be put into the
// kernel's page cache when the file is closed (docs/design/kernel.md, "Direct handles"). Writes
// bypass the page cache, so the file's first reader would otherwise have to send READs for them.
//
// A file's bytes are collected only while it is written sequentially from offset 0, through the
// handle that created it, and within the limits below. Anything else ends the collection.
//
// Threads    The executor's. Does no I/O.
// Memory     At most files_max times bytes_max.
#pragma once

#include <vector>

#include "file_system/fs/operations.h"
#include "runtime/base/bytes.h"

namespace plumeria::fuse {

class NewFiles {
 public:
  static constexpr std::size_t files_max = 32, bytes_max = 1u << 20;
  static constexpr std::size_t writes_max = 1000;  // writev(2) takes 1024

  // Begins to collect for a file that has just been created, and whose only handle can neither read
  // nor map it. If files_max files are being collected already, the oldest is given up.
  void made(fs::InodeNumber inode);
  // Records a successful write. It does nothing for a file that is not being collected.
  void written(fs::InodeNumber inode, std::uint64_t offset, SharedBytes bytes);
  // Gives the file up, because it has got a second handle, or may change in some other way.
  void forget(fs::InodeNumber inode);
  // Ends the collection when the file's handle is closed. Returns the file's whole contents, one
  // element for each write, or nothing if they were not collected.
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
