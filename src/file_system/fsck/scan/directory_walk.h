// Walks all blocks of one directory, and passes its entry lists to a visitor.
#pragma once

#include <cstdint>
#include <string>

#include "file_system/fsck/scan/store_reader.h"
#include "runtime/base/bytes.h"
#include "runtime/base/coro/task.h"
#include "schema/format/block.h"

namespace plumeria::fsck {

// Where a directory's entries lie, as its inode says.
struct DirectoryPlace {
  std::uint64_t number = 0;  // its inode
  std::uint64_t root = 0;
  std::uint32_t levels = 0;  // 0: the entries are in the inode
};

// An entry list, and the cookies that may stand in it: [low, high).
struct ListPlace {
  std::uint64_t block = 0;  // 0: in the inode
  std::uint64_t low = 0, high = 0;
};
std::string to_string(ListPlace list, std::uint64_t directory);

class DirectoryVisitor {
 public:
  virtual ~DirectoryVisitor() = default;
  // Called for each block that the index uses. Returning false skips the block.
  virtual bool use_block(std::uint64_t block) = 0;
  virtual void fault(std::string what) = 0;
  // Called for each entry list. The entries can be decoded, but are otherwise unchecked.
  virtual void list(ListPlace place, ByteView area) = 0;
};

class DirectoryWalk {
 public:
  DirectoryWalk(StoreReader& reader, DirectoryVisitor& visitor)
      : reader_(reader), visitor_(visitor) {}

  // Skips the subtree below a damaged block. Requires: the inode is intact. Errors: the disk's.
  Task<Status> walk(DirectoryPlace directory);

 private:
  // A part of the index: the block and the cookies that may stand below it, [low, high).
  struct Part {
    std::uint64_t block = 0;
    std::uint32_t level = 0;  // 1: a leaf
    std::uint64_t low = 0, high = 0;
  };
  Task<Status> walk_part(Part part, Bytes block);
  bool use(std::uint64_t block);
  Status check_block(const Part& part, ByteView block) const;

  StoreReader& reader_;
  DirectoryVisitor& visitor_;
  std::uint64_t directory_ = 0;
};

}  // namespace plumeria::fsck
