// Decides what a mount's clerk does with byte ranges of inode locks (docs/protocol.md, "Byte ranges
// of files").
//
// A pure state machine: local calls, messages and the time go in, and effects come out, to be
// carried out in order. It speaks the same protocol as RangeCore, but the mount caches data under
// its ranges. So bytes are released only after the mount has written them back, and pins merely
// keep bytes here: they do not exclude each other, and may span grants. A range is never
// downgraded, so each grant has one mode.
//
// Invariant   What a grant holds only falls. Every pin lies within what is held, and none overlaps
//             the bytes that are being written back. Each file has one write-back at a time.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <variant>
#include <vector>

#include "base/time.h"
#include "lock/messages.h"
#include "lock/range.h"
#include "stats/pending_lock.h"

namespace plumeria::clerk {

// What one read or write needs.
struct FileRangeUse {
  lock::LockName name;
  lock::Range bytes;
  lock::Mode mode = lock::Mode::none;
  bool with_end = false;  // It also needs all bytes that follow, but does not use them.

  lock::Range pinned() const { return {bytes.first, with_end ? lock::last_byte : bytes.last}; }
  friend bool operator==(const FileRangeUse&, const FileRangeUse&) = default;
};

struct FileRangeAnswered {
  lock::Sequence request{};
  bool is_pinned = false;  // Otherwise the server or refuse_writers() has refused it.
};
// The mount is to write these bytes back, drop them from its cache, and then call released().
struct LeavingRanges {
  lock::LockName name;
  std::vector<lock::Range> ranges;  // ascending; none if another shared grant has the same bytes
  // This mount has written among these bytes, or has only read and loses all that it had.
  bool was_used = false;
};
using FileRangeEffect =
    std::variant<lock::Request, lock::Release, lock::Keep, FileRangeAnswered, LeavingRanges>;
using FileRangeEffects = std::vector<FileRangeEffect>;

class FileRangeCore {
 public:
  // A file that is split into more ranges is released, because the lists are searched linearly.
  static constexpr std::size_t spans_max = 256;

  // Pins the bytes if covers() is true of them.
  bool try_pin(const FileRangeUse& use);
  // Asks the server. A FileRangeAnswered with the returned number follows.
  lock::Sequence ask(TimePoint now, const FileRangeUse& use, FileRangeEffects& out);
  void unpin(const FileRangeUse& use, FileRangeEffects& out);
  // Refuses and withdraws the requests for exclusive ranges of this lock.
  void refuse_writers(lock::LockName name, FileRangeEffects& out);
  // Releases all ranges of this lock, as a revoke would.
  void give_back(lock::LockName name, FileRangeEffects& out);
  // The answer to LeavingRanges.
  void released(lock::LockName name, FileRangeEffects& out);

  // Messages with a range, of the server that has the lock. grant() returns whether it was taken.
  bool grant(const lock::Grant& grant, FileRangeEffects& out);
  void refused(const lock::Refused& refused, FileRangeEffects& out);
  void revoke(const lock::Revoke& revoke, FileRangeEffects& out);

  // Appends what is held, for a report.
  void list(std::vector<lock::Hold>& holds) const;
  void list(std::vector<stats::PendingLock>& pending) const;
  void ask_again(FileRangeEffects& out) const;
  void tick(TimePoint now, FileRangeEffects& out);
  TimePoint next_tick() const;

  // Whether all of these bytes are held in at least `mode`, and none of them is revoked.
  bool covers(lock::LockName name, lock::Range range, lock::Mode mode) const;
  // The strongest mode in which any of these bytes is held, revoked or not.
  lock::Mode held(lock::LockName name, lock::Range range) const;

 private:
  struct Request {
    FileRangeUse use;
    std::vector<lock::Range> revoked;  // by revokes that have overtaken the grant
    TimePoint asked_at{}, ask_again_at{};
    Duration ask_again_after{};
  };
  struct Grant {
    lock::Mode mode = lock::Mode::none;
    lock::RangeModes held, may_keep;
    std::vector<lock::Range> leaving;  // in the write-back that is under way
  };
  struct File {
    std::map<lock::Sequence, Grant> grants;
    lock::RangeModes usable;  // what all grants may keep
    std::vector<FileRangeUse> pins;
    lock::Range last_used;
    std::optional<lock::Range> written;  // the least range around all exclusive uses
    bool is_writing_back = false;

    void pin(const FileRangeUse& use);
    lock::Range to_give_for(const Grant& grant, lock::Range wanted) const;
    void find_usable();
    std::size_t spans() const;
  };

  static lock::Request message_of(lock::Sequence sequence, const Request& request);
  static void begin_write_back(lock::LockName name, File& file, FileRangeEffects& out);

  std::map<lock::Sequence, Request> requests_;
  std::map<lock::LockName, File> files_;  // those that have a grant
  std::uint64_t last_sequence_ = 0;
};

}  // namespace plumeria::clerk
