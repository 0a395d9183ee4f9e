// Writes the new small blocks of files and makes them durable. Hundreds of files are written back
// in parallel, into adjacent blocks. All that arrive in one turn of the executor share a few long
// writes and one flush, instead of sending two messages to the disk each.
//
// Threads  The executor's.
#pragma once

#include <memory>
#include <vector>

#include "file_system/cache/dirty_data.h"
#include "file_system/fs/lease.h"
#include "runtime/base/coro/async.h"
#include "virtual_disk/disk/write_and_flush.h"

namespace plumeria::fs {

constexpr std::uint64_t write_size_max = 1u << 20;  // of one write of data to the disk

struct NewBlocksUses {
  World world_;
  disk::VirtualDisk& disk_;
  Lease& lease_;
};

class NewBlocks : private NewBlocksUses {
 public:
  explicit NewBlocks(NewBlocksUses uses) : NewBlocksUses(uses) {}

  // In both methods, `blocks` are whole blocks that the caller has reserved, keyed by their offset
  // in the segment of small blocks.

  static std::vector<disk::Write> writes_of(const cache::DirtyData& blocks);
  // Writes the blocks, and then flushes as VirtualDisk::flush_retained() does. `blocks` outlives
  // the call. If a shared write fails, each caller tries its own blocks again, so that none fails
  // because of another's.
  Task<Status> write_and_flush(const cache::DirtyData& blocks);

 private:
  struct Round {
    explicit Round(Executor& executor) : ended(executor) {}
    cache::DirtyData blocks;
    Event ended;
    Status result;
  };

  Task<Status> write_and_flush_now(const cache::DirtyData& blocks);

  std::shared_ptr<Round> gathering_;  // the round that has not begun to write
};

}  // namespace plumeria::fs
