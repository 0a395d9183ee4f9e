// Looks for damage to metadata that a stream would hide: a missing block becomes a free one, and a
// block that has lost a write looks good in the copy. Only what the stream carries is examined.
//
// Ownership  Borrows the image.
// Threads    The executor's.
#pragma once

#include <vector>

#include "file_system/backup/change.h"
#include "file_system/backup/image.h"
#include "schema/format/alloc_group.h"

namespace plumeria::backup {

class SourceCheck {
 public:
  // Requires: the image is recovered.
  SourceCheck(Executor& executor, Image& image) : executor_(executor), image_(image) {}

  // To be called for all changes of the stream. Fails only if the disk does.
  Task<Status> see(std::vector<Change> changes);
  // Errc::corrupt if a block is missing or has lost a write.
  Status conclude() const;

 private:
  Task<Status> check_present(format::AllocGroupView group, format::Unit unit,
                             std::uint64_t segment);

  Executor& executor_;
  Image& image_;
  Status metadata_;  // the first damage
  // The page of the version table that was read last, and its first block.
  std::vector<std::uint64_t> page_;
  format::BlockId page_of_;
};

}  // namespace plumeria::backup
