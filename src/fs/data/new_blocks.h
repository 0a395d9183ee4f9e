// Writes the new small blocks of files and makes them durable. Hundreds of files are written back
// side by side, into blocks that follow each other: all that come in one turn of the executor share
// a few long writes and one flush, instead of two messages to the disk for each.
//
// Threads: the executor's.
#pragma once

#include <memory>
#include <vector>

#include "base/async.h"
#include "cache/dirty_data.h"
#include "fs/core.h"

namespace plumeria::fs {

class NewBlocks {
 public:
  explicit NewBlocks(Core& core) : core_(core) {}

  // `blocks`, in both: whole blocks that the caller has reserved, by their offset in the segment of
  // small blocks.

  // Adds the writes that it takes to `writes`, none of them begun.
  void write(const cache::DirtyData& blocks, disk::Durability durability,
             std::vector<Task<Status>>& writes);
  // Writes them, then does what flush_retained() does. `blocks` outlives the call. Nobody fails
  // for the blocks of another.
  Task<Status> write_and_flush(const cache::DirtyData& blocks);

 private:
  struct Round {
    explicit Round(Executor& executor) : ended(executor) {}
    cache::DirtyData blocks;
    Event ended;
    Status result;
  };

  Task<Status> write_and_flush_now(const cache::DirtyData& blocks);

  Core& core_;
  std::shared_ptr<Round> gathering_;  // the round that has not begun to write
};

}  // namespace plumeria::fs
