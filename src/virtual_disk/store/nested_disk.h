// Lets the outer executor of a NestedExecutor use a disk whose calls may block, and which therefore
// runs on the inner executor (os/loop/nested_executor.h).
//
// Order       Calls reach the inner disk in the order in which they are awaited, so a fence comes
//             after every change that was started before it.
// Ownership   Borrows the executor and the disk, which outlive it.
// Threads     Every call comes from the outer executor.
#pragma once

#include <utility>

#include "runtime/os/loop/nested_executor.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::stores {

class NestedDisk final : public disk::VirtualDisk {
 public:
  NestedDisk(os::NestedExecutor& executor, disk::VirtualDisk& inner)
      : executor_(executor), inner_(inner) {}

  Task<Result<Bytes>> read(disk::Address from, std::uint64_t length) override {
    return call(&VirtualDisk::read, from, length);
  }
  Task<Result<Bytes>> read_stored(disk::SnapshotId id, disk::Address from,
                                  std::uint64_t length) override {
    return call(&VirtualDisk::read_stored, id, from, length);
  }
  Task<Status> write(disk::Address to, SharedBytes data, disk::LeaseNumber lease,
                     disk::Durability durability) override {
    return call(&VirtualDisk::write, to, std::move(data), lease, durability);
  }
  Task<Status> discard(disk::Address from, std::uint64_t length, disk::LeaseNumber lease) override {
    return call(&VirtualDisk::discard, from, length, lease);
  }
  Task<Status> flush() override { return call(&VirtualDisk::flush); }
  Task<Status> flush_segments(std::vector<disk::Segment> segments) override {
    return call(&VirtualDisk::flush_segments, std::move(segments));
  }
  Task<Status> preallocate(disk::Address from, std::uint64_t length,
                           disk::LeaseNumber lease) override {
    return call(&VirtualDisk::preallocate, from, length, lease);
  }
  Task<Result<std::optional<disk::Extent>>> next_extent(disk::Segment segment,
                                                        std::uint64_t from) override {
    return call(&VirtualDisk::next_extent, segment, from);
  }
  Task<Result<std::uint64_t>> allocated(disk::Segment segment) override {
    return call(&VirtualDisk::allocated, segment);
  }
  Task<Result<std::vector<disk::Segment>>> list_segments(disk::Segment first,
                                                         std::size_t limit) override {
    return call(&VirtualDisk::list_segments, first, limit);
  }
  Task<Result<disk::Usage>> usage() override { return call(&VirtualDisk::usage); }
  Task<Result<disk::Register>> read_register(std::string_view name) override {
    return call(&VirtualDisk::read_register, std::string(name));
  }
  Task<Result<std::uint64_t>> write_register(std::string_view name, std::uint64_t expected,
                                             Bytes value, disk::LeaseNumber lease) override {
    return call(&VirtualDisk::write_register, std::string(name), expected, std::move(value), lease);
  }
  Task<Status> admit(disk::LeaseNumber lease) override { return call(&VirtualDisk::admit, lease); }
  Task<Status> fence(disk::LeaseNumber lease) override { return call(&VirtualDisk::fence, lease); }
  disk::Traits traits() const override { return inner_.traits(); }
  Task<Status> unbind(disk::LeaseNumber lease) override {
    return call(&VirtualDisk::unbind, lease);
  }
  Task<Status> probe() override { return call(&VirtualDisk::probe); }
  Task<Status> prepare_snapshot() override { return call(&VirtualDisk::prepare_snapshot); }
  Task<Result<disk::SnapshotId>> create_snapshot(std::string name, WallTime created,
                                                 disk::LeaseNumber lease) override {
    return call(&VirtualDisk::create_snapshot, std::move(name), created, lease);
  }
  Task<Status> delete_snapshot(disk::SnapshotId id, disk::LeaseNumber lease) override {
    return call(&VirtualDisk::delete_snapshot, id, lease);
  }
  Task<Result<std::vector<disk::Snapshot>>> list_snapshots() override {
    return call(&VirtualDisk::list_snapshots);
  }
  Task<Result<Bytes>> read_snapshot(disk::SnapshotId id, disk::Address from,
                                    std::uint64_t length) override {
    return call(&VirtualDisk::read_snapshot, id, from, length);
  }
  Task<Result<std::optional<disk::Extent>>> next_snapshot_extent(disk::SnapshotId id,
                                                                 disk::Segment segment,
                                                                 std::uint64_t from) override {
    return call(&VirtualDisk::next_snapshot_extent, id, segment, from);
  }
  Task<Result<std::vector<disk::Segment>>> list_snapshot_segments(disk::SnapshotId id,
                                                                  disk::Segment first,
                                                                  std::size_t limit) override {
    return call(&VirtualDisk::list_snapshot_segments, id, first, limit);
  }
  Task<Result<disk::Register>> read_snapshot_register(disk::SnapshotId id,
                                                      std::string name) override {
    return call(&VirtualDisk::read_snapshot_register, id, std::move(name));
  }
  Task<Result<std::vector<disk::SegmentRange>>> list_changes(disk::SnapshotId older,
                                                             disk::SnapshotId newer,
                                                             disk::Address from,
                                                             std::size_t limit) override {
    return call(&VirtualDisk::list_changes, older, newer, from, limit);
  }

 private:
  template <class T, class... Parameters, class... Arguments>
  Task<T> call(Task<T> (VirtualDisk::*method)(Parameters...), Arguments... arguments) {
    return executor_.run([inner = &inner_, method, ... kept = std::move(arguments)]() mutable {
      return (inner->*method)(std::move(kept)...);
    });
  }

  os::NestedExecutor& executor_;
  disk::VirtualDisk& inner_;
};

}  // namespace plumeria::stores
