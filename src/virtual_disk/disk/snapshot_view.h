// Presents a snapshot as a writable disk, so that it can be mounted. Writes go to an overlay in
// memory, which disappears with this object.
//
// A snapshot is like a power cut in which no write was lost: it holds the disk as it was, logs
// included. A mount of it runs the ordinary recovery code on the overlay (replays logs, takes
// leases, frees orphans), and nothing in fs/ knows that it works on the past. So metadata need not
// be written in place before a snapshot is taken, which would be most of the pause.
//
// Fence       Every lease counts as admitted until it is fenced.
// Memory      4 KiB for each block written. The only bound is how much recovery writes.
// Ownership   Borrows the disk that holds the snapshot, which outlives the view.
// Threads     Every call comes from the executor's thread.
// Errors      Those of the underlying disk, and Errc::io once the snapshot has been deleted.
#pragma once

#include <absl/container/btree_map.h>

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "virtual_disk/disk/disk.h"

namespace plumeria::disk {

class SnapshotView final : public VirtualDisk {
 public:
  // Without `id` the overlay covers the live disk, which must not change meanwhile.
  SnapshotView(VirtualDisk& below, std::optional<SnapshotId> id) : below_(below), id_(id) {}

  // Whether a call is waiting for the underlying disk.
  bool is_reading() const { return reads_ > 0; }
  // `handler` is called after each answer of the underlying disk.
  void on_answer(std::function<void()> handler) { on_answer_ = std::move(handler); }
  // The blocks that have been written to the overlay, in ascending order.
  std::vector<SegmentRange> written() const;

  Traits traits() const override { return {.frees_space = false}; }
  Task<Result<Bytes>> read(Address from, std::uint64_t length) override;
  Task<Result<Bytes>> read_stored(SnapshotId id, Address from, std::uint64_t length) override;
  Task<Status> write(Address to, SharedBytes data, LeaseNumber lease,
                     Durability durability) override;
  Task<Status> discard(Address from, std::uint64_t length, LeaseNumber lease) override;
  Task<Status> flush() override;
  Task<Status> flush_segments(std::vector<Segment> segments) override;
  Task<Status> preallocate(Address from, std::uint64_t length, LeaseNumber lease) override;
  Task<Result<std::optional<Extent>>> next_extent(Segment segment, std::uint64_t from) override;
  // Counts only the overlay. No caller needs the figure for the snapshot itself.
  Task<Result<std::uint64_t>> allocated(Segment segment) override;
  Task<Result<std::vector<Segment>>> list_segments(Segment first, std::size_t limit) override;
  // Reports the usage of the underlying disk.
  Task<Result<Usage>> usage() override;
  Task<Result<Register>> read_register(std::string_view name) override;
  Task<Result<std::uint64_t>> write_register(std::string_view name, std::uint64_t expected,
                                             Bytes value, LeaseNumber lease) override;
  Task<Status> admit(LeaseNumber lease) override;
  Task<Status> fence(LeaseNumber lease) override;

 private:
  static constexpr std::uint64_t block_size = 4096;
  using Blocks = absl::btree_map<std::uint64_t, Bytes>;  // by number; empty: zeros
  struct Changed {
    Blocks blocks;
    // The snapshot's bytes from this offset on have been discarded.
    std::uint64_t hidden_from = ~std::uint64_t{0};
  };

  template <class T>
  Task<Result<T>> from_below(Task<Result<T>> reading);
  Status check(LeaseNumber lease) const;
  Task<Result<Bytes>> read_below(Address from, std::uint64_t length);
  Task<Result<Bytes>> block(Segment segment, std::uint64_t number);
  Task<Status> put(Address to, ByteView data);
  Task<Result<Register>> find_register(std::string name);
  Task<Result<std::uint64_t>> update_register(std::string name, std::uint64_t expected,
                                              Bytes value);
  Task<Status> zero_part(Address from, std::uint64_t length);

  VirtualDisk& below_;
  const std::optional<SnapshotId> id_;
  std::function<void()> on_answer_;
  std::map<Segment, Changed> changed_;
  std::map<std::string, Register, std::less<>> registers_;  // that were read or written
  std::set<LeaseNumber> fenced_;
  std::size_t reads_ = 0;  // of the underlying disk, in flight
};

}  // namespace plumeria::disk
