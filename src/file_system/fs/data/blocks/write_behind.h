// Sends a large file's dirty data while its writer goes on (docs/design/file-data.md, "Streaming").
// They leave in batches, each as soon as it is full, and stay dirty until the disk has them.
//
// Invariant  No byte is in two batches at once, because the disk could apply them in either order.
// Threads    The executor's.
// Errors     After a batch has failed no further one is sent. Its data stay dirty.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstdint>
#include <functional>

#include "file_system/cache/transfer_window.h"
#include "file_system/fs/data/blocks/data_writer.h"

namespace plumeria::fs {

// Whether the file is large, and so much of it is dirty that it should not wait for its commit.
bool wants_early_write(const BlockRef& block, const File& file);

struct WriteBehindUses {
  World world_;
  disk::VirtualDisk& disk_;
  Lease& lease_;
  DirtyBudget& budget_;
  DataWriter& writer_;
};

class WriteBehind : private WriteBehindUses {
 public:
  explicit WriteBehind(WriteBehindUses uses);

  // Sends the batches that are full, and later ones while `may_go_on()`. Returns when none is in
  // flight. Requires: all data have their places, and meanwhile nothing but writes changes the
  // file.
  Task<Status> run(File& file, BlockRef block, std::function<bool()> may_go_on);
  bool is_running(InodeNumber inode) const { return streams_.contains(inode); }
  // To be called when the file has got more dirty data.
  void written(InodeNumber inode);

  // The dirty bytes of one file, sent or not, at which its writer waits.
  std::uint64_t window() const;
  // Whether the file may take `length` more bytes now. If not, ask again after next_change().
  bool has_room(const File& file, std::uint64_t length) const;
  // Also wakes when run() ends, a revoke begins, or the lease is lost.
  auto next_change() { return budget_.next_throttled_wake(); }

 private:
  struct Stream;

  std::uint64_t batch_bytes() const;
  bool has_full_batch(const Stream& stream) const;
  void send_full_batches(Stream& stream);
  Task<void> send(Stream& stream, cache::DirtyData batch);

  cache::TransferWindow window_;
  absl::flat_hash_map<InodeNumber, Stream*> streams_;  // each in the frame of its run()
};

}  // namespace plumeria::fs
