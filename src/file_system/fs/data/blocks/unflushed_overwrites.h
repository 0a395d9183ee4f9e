// Remembers the files whose overwrites the disk has received, but may not have flushed yet.
//
// An overwrite replaces bytes that belong to the file already, so no stale bytes can show if it is
// lost. It is therefore not flushed before its record. The next sync of the log covers both with
// one flush, and a power cut during that flush may keep the log and drop the data.
// A record that must not survive without the data therefore asks here whether to flush first
// (docs/design/write-order.md, "Overwrites").
//
// Invariant  The sync that makes a record durable covers every write that was acknowledged before
//            the record was appended. So an entry counts until a later record is durable.
// Threads    The executor's. It does no I/O.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <algorithm>
#include <cstddef>
#include <optional>

#include "file_system/fs/operations.h"
#include "file_system/wal/log.h"

namespace plumeria::fs {

class UnflushedOverwrites {
 public:
  // To be called when the disk has acknowledged the writes, with the log's end() and durable().
  void note(InodeNumber inode, wal::LogPosition end, wal::LogPosition durable) {
    log_ends_[inode] = end;
    newest_ = end;
    if (log_ends_.size() <= forget_above_) return;
    absl::erase_if(log_ends_, [durable](const auto& entry) { return entry.second < durable; });
    forget_above_ = std::max(forget_above_min, 2 * log_ends_.size());
  }
  // Whether the file's last overwrite may be unflushed, given the log's present durable().
  bool has(InodeNumber inode, wal::LogPosition durable) const {
    const auto entry = log_ends_.find(inode);
    return entry != log_ends_.end() && entry->second >= durable;
  }
  bool has_any(wal::LogPosition durable) const { return newest_ && *newest_ >= durable; }
  std::size_t size() const { return log_ends_.size(); }  // with entries that no longer count

 private:
  static constexpr std::size_t forget_above_min = 1024;

  // The end of the log at each file's last overwrite. Iterated only to erase entries.
  absl::flat_hash_map<InodeNumber, wal::LogPosition> log_ends_;
  std::optional<wal::LogPosition> newest_;
  std::size_t forget_above_ = forget_above_min;  // above this size, obsolete entries are erased
};

}  // namespace plumeria::fs
