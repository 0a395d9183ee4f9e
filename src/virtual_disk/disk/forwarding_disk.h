// A disk that passes every call on to another one. A wrapper derives from it, and overrides only
// the calls that it changes.
//
// No call goes through another call of this object. So a wrapper that overrides flush() or probe()
// may also have to override flush_retained() or probe_fence().
//
// Ownership  Borrows the disk below, which outlives it.
#pragma once

#include <utility>

#include "virtual_disk/disk/disk.h"

namespace plumeria::disk {

class ForwardingDisk : public VirtualDisk {
 public:
  explicit ForwardingDisk(VirtualDisk& below) : below_(below) {}

  Traits traits() const override { return below_.traits(); }
  Task<Result<Bytes>> read(Address from, std::uint64_t length) override {
    return below_.read(from, length);
  }
  Task<Result<Bytes>> read_stored(SnapshotId id, Address from, std::uint64_t length) override {
    return below_.read_stored(id, from, length);
  }
  Task<Status> write(Address to, SharedBytes data, LeaseNumber lease,
                     Durability durability) override {
    return below_.write(to, std::move(data), lease, durability);
  }
  Task<Status> discard(Address from, std::uint64_t length, LeaseNumber lease) override {
    return below_.discard(from, length, lease);
  }
  Task<Status> flush() override { return below_.flush(); }
  Task<Status> flush_segments(std::vector<Segment> segments) override {
    return below_.flush_segments(std::move(segments));
  }
  Task<Status> flush_retained() override { return below_.flush_retained(); }
  Task<Status> preallocate(Address from, std::uint64_t length, LeaseNumber lease) override {
    return below_.preallocate(from, length, lease);
  }
  Task<Result<std::optional<Extent>>> next_extent(Segment segment, std::uint64_t from) override {
    return below_.next_extent(segment, from);
  }
  Task<Result<std::uint64_t>> allocated(Segment segment) override {
    return below_.allocated(segment);
  }
  Task<Result<std::vector<Segment>>> list_segments(Segment first, std::size_t limit) override {
    return below_.list_segments(first, limit);
  }
  Task<Result<Usage>> usage() override { return below_.usage(); }
  Task<Result<Register>> read_register(std::string_view name) override {
    return below_.read_register(name);
  }
  Task<Result<std::uint64_t>> write_register(std::string_view name, std::uint64_t expected,
                                             Bytes value, LeaseNumber lease) override {
    return below_.write_register(name, expected, std::move(value), lease);
  }
  Task<Status> admit(LeaseNumber lease) override { return below_.admit(lease); }
  Task<Status> fence(LeaseNumber lease) override { return below_.fence(lease); }
  void note_fence() override { below_.note_fence(); }
  void set_silence_max(Duration limit) override { below_.set_silence_max(limit); }
  Task<Status> unbind(LeaseNumber lease) override { return below_.unbind(lease); }
  Task<Status> probe() override { return below_.probe(); }
  Task<Status> probe_fence() override { return below_.probe_fence(); }
  std::uint64_t discard_progress() const override { return below_.discard_progress(); }
  Task<Status> prepare_snapshot() override { return below_.prepare_snapshot(); }
  Task<Result<SnapshotId>> create_snapshot(std::string name, WallTime created,
                                           LeaseNumber lease) override {
    return below_.create_snapshot(std::move(name), created, lease);
  }
  Task<Status> delete_snapshot(SnapshotId id, LeaseNumber lease) override {
    return below_.delete_snapshot(id, lease);
  }
  Task<Result<std::vector<Snapshot>>> list_snapshots() override { return below_.list_snapshots(); }
  Task<Result<Bytes>> read_snapshot(SnapshotId id, Address from, std::uint64_t length) override {
    return below_.read_snapshot(id, from, length);
  }
  Task<Result<std::optional<Extent>>> next_snapshot_extent(SnapshotId id, Segment segment,
                                                           std::uint64_t from) override {
    return below_.next_snapshot_extent(id, segment, from);
  }
  Task<Result<std::vector<Segment>>> list_snapshot_segments(SnapshotId id, Segment first,
                                                            std::size_t limit) override {
    return below_.list_snapshot_segments(id, first, limit);
  }
  Task<Result<Register>> read_snapshot_register(SnapshotId id, std::string name) override {
    return below_.read_snapshot_register(id, std::move(name));
  }
  Task<Result<std::vector<SegmentRange>>> list_changes(SnapshotId older, SnapshotId newer,
                                                       Address from, std::size_t limit) override {
    return below_.list_changes(older, newer, from, limit);
  }
  void forget(LeaseNumber lease) override { below_.forget(lease); }

 protected:
  VirtualDisk& below() const { return below_; }

 private:
  VirtualDisk& below_;
};

}  // namespace plumeria::disk
