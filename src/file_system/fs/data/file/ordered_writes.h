// Writes of file data whose record is in the log already (docs/design/log.md, "Ordered data"). The
// commit that has made them does not wait. The round of the log that writes the record waits
// instead, as with data=ordered in ext4 and GFS2.
//
// Writes gather for a moment, so that the small blocks of many files share a request. They stay in
// memory until the disk has acknowledged them. If it refuses one, or an object of a pool does not
// answer, LoggedData takes them out, and copies them into the log.
//
// Invariant  No two writes overlap. Each has log space for its copy.
// Threads    The executor's.
// Errors     A batch that has failed stays until take_all().
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "file_system/cache/dirty_data.h"
#include "file_system/fs/lease.h"
#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/async.h"
#include "schema/format/expected_data.h"
#include "virtual_disk/disk/write_and_flush.h"

namespace plumeria::fs {

// A write to an object of a pool counts as stuck after this time. It is not given up; callers only
// stop waiting for it if they do not need that object.
constexpr Duration stuck_after = 500ms;
// The most data that one record copies into the log, in bytes.
constexpr std::uint64_t copy_record_bytes = 128u << 10;

// The first byte of the unit of a segment (format::expected_unit) that contains `at`. On a pool a
// unit is one object.
inline disk::Address object_of(disk::Address at) {
  return {at.segment, format::unit_start(at.offset)};
}
// Cuts the writes so that none crosses the end of an object, or has more than `length_max` bytes.
std::vector<disk::Write> within_objects(const std::vector<disk::Write>& writes,
                                        std::uint64_t length_max);

struct OrderedWritesUses {
  World world_;
  disk::VirtualDisk& disk_;
  Lease& lease_;
  TaskScope& tasks_;
};

class OrderedWrites : private OrderedWritesUses {
 public:
  struct Entry {
    InodeNumber inode{};
    disk::Write write;  // of at most copy_record_bytes
  };

  explicit OrderedWrites(OrderedWritesUses uses) : OrderedWritesUses(uses) {}

  // The log space that add() needs for one entry of `length` bytes: a record with its copy, and a
  // declaration for that.
  static std::uint64_t log_bytes_of(std::uint64_t length);
  // To be called when `record`, which exposes the entry's data, has been appended.
  void add(LogPosition record, Entry entry, wal::Reservation reservation);

  std::uint64_t bytes() const { return bytes_; }  // of all entries that have not been taken out
  // The newest record of an entry in the range, or none if the range has no entry.
  LogPosition record_of(disk::SegmentRange range) const;
  // Inserts the data of the range into `found`, under their offsets in the segment.
  void collect(disk::SegmentRange range, cache::DirtyData& found) const;

  // Sends what has gathered, and waits until the disk has acknowledged the data of all records up
  // to `last`. Returns false as soon as one of those writes has failed or is stuck.
  Task<bool> wait_for(LogPosition last);
  // Takes all entries out, and adds their log space to `reservation`.
  std::vector<Entry> take_all(wal::Reservation& reservation);
  // Whether a write to the object is in flight that take_all() has taken out. It could land on
  // newer data, so those have to wait until there is none.
  bool has_taken(disk::Address object) const;
  Task<void> wait_for_taken(disk::Address object);

 private:
  // The entries of one object that are sent together.
  struct Batch {
    enum class State : std::uint8_t { gathering, sent, failed, taken };
    State state = State::gathering;
    std::vector<Entry> entries;
    cache::DirtyData data;  // the same bytes, by their offsets
    LogPosition oldest{}, newest{};
    wal::Reservation reservation;
  };
  using Batches = std::multimap<disk::Address, Batch>;  // by object, the oldest first

  template <class Visit>
  void for_each_in(disk::SegmentRange range, Visit visit) const;
  void send_if_due();
  void send_gathered();
  Task<void> send(Batches::iterator at);

  Batches batches_;
  std::uint64_t bytes_ = 0, gathered_bytes_ = 0;
  TimePoint due_{};               // when what has gathered is to be sent
  Event ended_{world_.executor};  // a write has ended
  Alarm gathered_{world_.executor, [this] { send_if_due(); }};
};

}  // namespace plumeria::fs
