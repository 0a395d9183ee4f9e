// Decides which calls of a journal are made again, from the ctimes that their inodes have in the
// store (docs/design/journal.md, "Conflicts"). Does no I/O.
#pragma once

#include <absl/container/btree_map.h>

#include <cstdint>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "file_system/fs/journal/entry.h"

namespace plumeria::fs {

// Tells a file from all others that have had its number.
using FileId = std::pair<InodeNumber, std::uint64_t>;
inline FileId id_of(const InodeState& state) { return {state.inode, state.generation}; }

// The ctime of each file that exists.
using Versions = absl::btree_map<FileId, std::int64_t>;

struct Step {
  enum class Verdict : std::uint8_t {
    redo,
    changed,   // a write that has travelled to a mount which has changed the file, or to nobody
    conflict,  // Neither this call nor a later one may be made.
    stop,      // Likewise, because it may rely on a lost gap. All earlier calls may be made.
    lost,      // The file has a gap, or was freed without a name. That concerns no other file.
  };
  const JournalEntry* entry = nullptr;
  Verdict verdict{};
};

// Returns the calls that the store lacks, in their order. `locks_taken` is the result of
// Clerk::file_locks_taken_from().
std::vector<Step> plan_redo(std::span<const JournalEntry> entries, const Versions& stored,
                            std::uint64_t locks_taken);

inline bool has_lost_lock(const JournalEntry& entry, std::uint64_t locks_taken) {
  return entry.lock_mark != 0 && entry.lock_mark <= locks_taken;
}

}  // namespace plumeria::fs
