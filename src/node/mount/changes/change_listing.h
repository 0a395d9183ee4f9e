// Makes up for missing change records by looking at one watched inode, and at the entries of a
// directory (docs/design/events.md, "Gaps"). It finds what is new or has changed, but no removal of
// an entry, and no close.
//
// Ownership  Borrows the operations. It has no lock pinned while it waits, or between two calls.
// Threads    The executor's.
// Errors     What cannot be read is left out.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "file_system/fs/operations.h"
#include "schema/lock/change_record.h"

namespace plumeria::mount {

class ChangeListing {
 public:
  // `since` is a time of the store. Changes of up to a second earlier are found too.
  ChangeListing(fs::Operations& operations, fs::InodeNumber watched, WallTime since);

  bool is_done() const { return is_done_; }
  // Returns the next records, perhaps none. Those of the inode itself come first, and have no name.
  Task<std::vector<lock::ChangeRecord>> next();

 private:
  Task<std::vector<lock::ChangeRecord>> look_at_inode();
  Task<std::vector<lock::ChangeRecord>> look_at_entries();

  fs::Operations& operations_;
  const fs::InodeNumber watched_;
  const WallTime since_;
  std::optional<lock::FileId> directory_;  // once the inode has been looked at
  std::uint64_t cookie_ = 0;
  bool is_done_ = false;
};

}  // namespace plumeria::mount
