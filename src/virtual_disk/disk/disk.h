// The virtual disk: the storage that all mounts of a store share, and the interface that a new kind
// of store implements.
//
// The disk is a sparse space of 2^64 segments, each addressed by byte offset (compare Petal,
// ASPLOS'96). Bytes that were never written, or were discarded, read as zeros. Beside the segments
// it has small named registers, a record of which leases may change it, and optionally snapshots.
// It knows nothing of files or locks.
//
// Visibility  An operation is acknowledged when its task completes successfully. Once a write is
//             acknowledged, every later read by any caller sees it.
// Order       Overlapping operations that are in flight together may take effect in any order, even
//             if one caller issued them. A caller that needs an order awaits the first.
// Durability  A write is durable once a flush that began after its acknowledgement has succeeded.
//             Until then a power cut may keep or drop any subset of the unflushed writes, in any
//             order, and may tear a write at any multiple of 512 bytes.
// Fence       Every change carries the lease of its sender. Unless that lease has been admitted and
//             not fenced since, the change fails with Errc::fenced and has no effect. Reads are not
//             fenced (docs/design/leases.md, "Fence").
// Restarts    A remote disk hides restarts of its server from its callers. It resends requests that
//             were not acknowledged, and acknowledged writes that the server may have lost.
//             `Durability` says which writes those are (docs/design/disk.md, "Disk sessions").
// Threads     Every call comes from the executor's thread, and its task completes there. Many calls
//             may be in flight at once.
// Errors      Errc::io, no_space, corrupt, fenced, shut_down, and unavailable (the server did not
//             answer in time). A write that failed may have been applied in part.
//
// To add a kind of store, derive from VirtualDisk in a directory of its own under store/, and run
// the tests of disk/test_contract.h over it. disk/admission.h does the bookkeeping of the fence,
// diskd/server.h serves the disk over the network, and store/directory/ is an example to follow.
#pragma once

#include <absl/strings/str_cat.h>

#include <compare>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/base/bytes.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/time.h"
#include "schema/lock/lease.h"

namespace plumeria::disk {

using lock::LeaseNumber;

// Names a segment. Segments are not created: every number can be read and written.
enum class Segment : std::uint64_t {};

struct Address {
  Segment segment{};
  std::uint64_t offset = 0;  // bytes

  friend auto operator<=>(const Address&, const Address&) = default;
  template <typename H>
  friend H AbslHashValue(H h, const Address& a) {
    return H::combine(std::move(h), static_cast<std::uint64_t>(a.segment), a.offset);
  }
};
inline std::string to_string(Address a) {
  return absl::StrCat(absl::Hex(static_cast<std::uint64_t>(a.segment)), "+", absl::Hex(a.offset));
}

// A power cut tears a write only at multiples of this many bytes.
constexpr std::uint64_t sector = 512;
constexpr std::uint64_t transfer_max = 4u << 20;  // Longest read or write, in bytes.
constexpr std::size_t flushed_singly_max = 64;    // Most segments in one flush_segments().

// What protects a write against a power cut of the disk's server until it is flushed.
enum class Durability : std::uint8_t {
  // File data and log records. A remote disk keeps the write until a flush covers it, and resends
  // it to a restarted server. So the caller must hold its lock until it has flushed.
  retain,
  // Metadata or file data in place, whose log record is durable and not trimmed. Log replay
  // restores it. It is never resent once acknowledged, because another mount may hold the lock by
  // then.
  logged,
  // File data that the caller also puts into the log. Treated like `retain`, except that
  // flush_retained() need not cover the write.
  in_log,
};

// No disk has a segment longer than this many bytes. See also Usage::segment_max.
constexpr std::uint64_t segment_limit = (std::uint64_t{1} << 63) - 1;

// The inodes of the host's file system. Each segment that has data takes one.
struct HostInodes {
  std::uint64_t total = 0;
  std::uint64_t available = 0;  // for new data segments
  void fields(auto& wire) { wire(total, available); }
};

struct Usage {
  std::uint64_t total = 0;                          // bytes that the store could hold in all
  std::uint64_t available = 0;                      // bytes that can still be written
  std::uint64_t segment_max = segment_limit;        // bytes that the longest segment can have
  std::optional<HostInodes> inodes = std::nullopt;  // only if they can run out
};

// What differs between kinds of store, and never changes for one disk.
struct Traits {
  bool reserves_space = true;   // preallocate() allocates; otherwise it only checks the lease
  bool has_exact_holes = true;  // next_extent() and allocated() are exact to 4 KiB
  // A change is durable when it is acknowledged, no crash tears an aligned block of 4 KiB, and
  // flushes cost nothing. Each request waits for several devices, so callers should keep many in
  // flight, and should not ask for allocated() on a hot path.
  bool is_write_through = false;
  bool frees_space = true;  // discard() gives space back; not so on the view of a snapshot
  // A read of bytes that have changed on the device fails. A remote disk does not know.
  bool has_checksums = false;
};

// A run of bytes within a segment.
struct Extent {
  std::uint64_t offset = 0;  // bytes
  std::uint64_t length = 0;  // > 0
  friend bool operator==(const Extent&, const Extent&) = default;
};

// The bytes of a segment from `offset` up to `end`, which may be segment_limit.
struct SegmentRange {
  Segment segment{};
  std::uint64_t offset = 0, end = 0;  // bytes

  Address start() const { return {segment, offset}; }
  std::uint64_t length() const { return end - offset; }
  void fields(auto& wire) {
    wire(segment, offset, end);
    wire.require(offset < end && end <= segment_limit);
  }
  friend auto operator<=>(const SegmentRange&, const SegmentRange&) = default;
};
constexpr std::size_t changes_listed_max = 1u << 14;  // Most ranges in one list_changes().

// A small named value that is updated by compare-and-swap. Version 0 means that the register does
// not exist.
struct Register {
  std::uint64_t version = 0;
  Bytes value;
};
// Longest value of a register, in bytes.
constexpr std::size_t register_size_max = 1u << 20;

// Snapshot ids only grow and are never reused, so a deleted snapshot cannot be mistaken for a later
// one of the same name.
enum class SnapshotId : std::uint64_t { none = 0 };
constexpr std::size_t snapshot_name_max = 64;  // bytes

struct Snapshot {
  SnapshotId id{};
  std::string name;
  WallTime created{};       // as passed to create_snapshot()
  std::uint64_t bytes = 0;  // disk space used only for this snapshot and older ones
  void fields(auto& wire) { wire(id, created, bytes, name); }
};

class VirtualDisk {
 public:
  virtual ~VirtualDisk() = default;

  virtual Traits traits() const { return {}; }

  // Returns exactly `length` bytes. Requires: 0 < length <= transfer_max.
  virtual Task<Result<Bytes>> read(Address from, std::uint64_t length) = 0;

  // Reads like read(), or like read_snapshot() if `id` is not none, but does not pad with zeros.
  // The result ends where the host file or object ends, and may be empty. The bytes before that end
  // are *stored*. A caller can thus tell lost data from zeros (format/expected_data.h), by these
  // rules:
  //
  // - After a write, its bytes are stored, and so are all earlier bytes of their unit
  //   (format::expected_unit).
  // - A discard shortens a unit only if it covers the unit's last stored byte, and only back to
  //   where the discard begins.
  // - A disk may count more bytes as stored than these rules demand.
  virtual Task<Result<Bytes>> read_stored(SnapshotId id, Address from, std::uint64_t length) = 0;
  // Writes all of `data`, which is visible on return but not durable before a flush.
  // Requires: 0 < data.size() <= transfer_max.
  virtual Task<Status> write(Address to, SharedBytes data, LeaseNumber lease,
                             Durability durability) = 0;
  // Makes the range read as zeros, and frees the space of the whole 4 KiB blocks in it. `length`
  // may reach to the end of the segment (2^64 - 1). Like a write, it is not durable before a flush.
  virtual Task<Status> discard(Address from, std::uint64_t length, LeaseNumber lease) = 0;
  // Makes durable every change that was acknowledged, to any caller, before this call.
  virtual Task<Status> flush() = 0;
  // Like flush(), but need only cover the changes to `segments`.
  // Requires: 0 < segments.size() <= flushed_singly_max.
  virtual Task<Status> flush_segments(std::vector<Segment> segments) = 0;
  // Like flush(), but need only cover the changes made through this object, and may leave out
  // writes that the log protects (Durability::logged and in_log). That suffices for a log sync or
  // an fsync.
  virtual Task<Status> flush_retained() { return flush(); }

  // Allocates space for the range, and the segment's host inode, so that later writes to the range
  // need no more. After Errc::no_space nothing has been allocated. See also Traits::reserves_space.
  virtual Task<Status> preallocate(Address from, std::uint64_t length, LeaseNumber lease) = 0;

  // Returns the first extent at or after `from` that may hold data, or nothing if only holes
  // follow. A hole always reads as zeros, and an extent may: the disk chooses the granularity.
  // SEEK_DATA, du and fsck rely on this call.
  virtual Task<Result<std::optional<Extent>>> next_extent(Segment segment, std::uint64_t from) = 0;
  // Returns the bytes of disk space that the segment occupies.
  virtual Task<Result<std::uint64_t>> allocated(Segment segment) = 0;
  // Returns up to `limit` segments that hold data, in ascending order, from `first` on.
  virtual Task<Result<std::vector<Segment>>> list_segments(Segment first, std::size_t limit) = 0;
  // Returns the capacity and the free space of the disk.
  virtual Task<Result<Usage>> usage() = 0;

  // Returns the register, with version 0 if it does not exist.
  virtual Task<Result<Register>> read_register(std::string_view name) = 0;
  // Replaces the value if the register still has version `expected` (0 creates it), and returns the
  // new, higher version. The update is durable on return. Errc::mismatch: the register has another
  // version. Requires: value.size() <= register_size_max.
  virtual Task<Result<std::uint64_t>> write_register(std::string_view name, std::uint64_t expected,
                                                     Bytes value, LeaseNumber lease) = 0;

  // Lets `lease` change the disk from now on. Durable on return. Errc::fenced: the lease was fenced
  // earlier. Only the lock service calls admit() and fence(); it runs in the process that owns the
  // disk, or is trusted by that process.
  virtual Task<Status> admit(LeaseNumber lease) = 0;
  // Refuses every change under `lease` from now on, durably and for ever. Returns only when the
  // lease's changes that are already in progress have finished, so that none lands afterwards
  // (docs/design/leases.md, "Fence"). Fencing a lease that was never admitted is not an error.
  virtual Task<Status> fence(LeaseNumber lease) = 0;
  // Tells the disk that another process may have completed a fence(). It matters only on a pool,
  // where an operator can undo the blocklisting. The disk then makes sure that a late write of the
  // fenced lease cannot overwrite any change that is made from now on (docs/design/pool.md, "If the
  // blocklist is cleared"). Never waits.
  virtual void note_fence() {}
  // A disk behind a connection replaces that when its server has said nothing for so long.
  virtual void set_silence_max(Duration) {}

  // Announces that the caller has finished changing segments under `lease`, and waits for its
  // changes in flight. That makes a later fence() cheap. The lease stays admitted, and may write
  // again.
  virtual Task<Status> unbind(LeaseNumber) { return Task<Status>::ready(); }
  // Returns once every part of the disk has answered a read. It waits while a part is down.
  virtual Task<Status> probe() { return Task<Status>::ready(); }
  // Like probe(), but also waits for whatever else a fence() needs, such as Ceph's monitors.
  virtual Task<Status> probe_fence() { return probe(); }
  // A counter that grows while a long discard() through this object makes progress.
  virtual std::uint64_t discard_progress() const { return 0; }

  // Does the slow part of the next create_snapshot() ahead of time, outside a pause of the writers.
  // Both calls are optional. If the preparation has become void, the creation gives Errc::again.
  virtual Task<Status> prepare_snapshot() { return Task<Status>::ready(); }
  // Snapshots are optional: by default the next seven calls fail with Errc::not_supported.
  //
  // create_snapshot() records the segments and registers as they are at one moment during the call.
  // The snapshot contains every change acknowledged before the call, any part of those in flight,
  // and none issued later. It is durable on return; a crash leaves all of it or nothing. Apart from
  // one flush, the time that this takes does not depend on the size of the disk. Errc::exist: the
  // name is taken. Errc::invalid: check_snapshot_name() rejects the name.
  virtual Task<Result<SnapshotId>> create_snapshot(std::string name, WallTime created,
                                                   LeaseNumber lease);
  // Deletes the snapshot durably, and frees the space that only it needed. If a crash comes between
  // the two, the space is freed when the disk is next served, or else with the next snapshot that
  // is made or deleted. Errc::stale: there is no such snapshot.
  virtual Task<Status> delete_snapshot(SnapshotId id, LeaseNumber lease);
  // Returns the snapshots, oldest first. Its cost does not depend on what they keep.
  virtual Task<Result<std::vector<Snapshot>>> list_snapshots();
  // These four do for a snapshot what read(), next_extent(), list_segments() and read_register() do
  // for the live disk. Errc::stale: the snapshot was deleted.
  virtual Task<Result<Bytes>> read_snapshot(SnapshotId id, Address from, std::uint64_t length);
  virtual Task<Result<std::optional<Extent>>> next_snapshot_extent(SnapshotId id, Segment segment,
                                                                   std::uint64_t from);
  virtual Task<Result<std::vector<Segment>>> list_snapshot_segments(SnapshotId id, Segment first,
                                                                    std::size_t limit);
  virtual Task<Result<Register>> read_snapshot_register(SnapshotId id, std::string name);
  // Returns ranges that contain every byte, from `from` on, in which two snapshots differ. They
  // ascend, do not overlap, and may also contain bytes that are equal. There are fewer than `limit`
  // only if no more follow. SnapshotId::none as `newer` means the live disk, which must not change
  // meanwhile. Errc::stale: one of the two was deleted. By default the ranges are all the segments
  // of both, so a store that knows what has changed should override this.
  // Requires: 0 < limit <= changes_listed_max, and `older` was made before `newer`.
  virtual Task<Result<std::vector<SegmentRange>>> list_changes(SnapshotId older, SnapshotId newer,
                                                               Address from, std::size_t limit);

  // Drops the changes that this object keeps for resending under a lease that has ended. The server
  // would refuse them, and every later flush would fail as a result.
  virtual void forget(LeaseNumber) {}
};

// Errc::invalid unless `name` consists of 1 to snapshot_name_max letters, digits and characters of
// "-_.:+@=", and begins with neither '.' nor '-'.
Status check_snapshot_name(std::string_view name);

}  // namespace plumeria::disk
