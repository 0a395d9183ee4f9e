// The change records of other mounts that wait for their events, and the gaps that wait for their
// listings (docs/design/events.md, "Watches" and "Gaps"). Does no I/O and reads no clock.
//
// Its user learns which inodes are watched by *scans*. A record that is not known to be watched is
// *postponed*, and is dropped only after a scan that began after it had arrived.
//
// Invariant  Every change before complete_until() has been dealt with, or concerned no watch. A
//            record that is dropped for any other reason leaves a gap.
// Memory     At most `records_max` records of up to 700 bytes, and as many gaps.
// Ownership  Borrows the kernel.
// Threads    The executor's.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/functional/function_ref.h>

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <vector>

#include "file_system/fs/upcalls.h"
#include "lock_service/clerk/changes/subscriber.h"
#include "runtime/base/world.h"

namespace plumeria::mount {

class ChangeQueue final : public clerk::Subscriber {
 public:
  static constexpr std::size_t records_max = 16'384;
  // For each inode whose records may be missing, the store's time since which that is so.
  using Gaps = std::map<std::uint64_t, WallTime>;
  static constexpr std::uint64_t every_inode = 0;  // a key of Gaps

  // `inherited` is the complete_until() of the mount's former daemon, if that has subscribed.
  // `wake` is called when there may be something to do, and at least once a second while the
  // coordinator answers. It must not call back.
  ChangeQueue(const fs::Upcalls& kernel, std::optional<WallTime> inherited, Callback wake);
  // To be called before the first subscription, with the store's time.
  void begin(WallTime now);

  void changed(const lock::ChangeRecord& record) override;
  void gap() override;
  void forwarded_until(WallTime time) override;
  // Notes that further users may be able to watch this directory, or those below it. They must not
  // hear of names from before, so the records that wait with such names become gaps.
  void access_widened(std::uint64_t directory);

  // Whether the kernel has this very file, without which nobody can be watching it.
  bool is_in_kernel(const lock::FileId& file) const;

  // The oldest record that is not postponed, or null. It is valid until the next call.
  const lock::ChangeRecord* front();
  // Whether a scan has ended that began after front() had arrived. Requires: there is a front().
  bool is_front_scanned() const { return ready_.front().serial <= scanned_; }
  // Removes front(), which counts as waiting until done().
  lock::ChangeRecord take();
  // Keeps a record, or a part of one, until a scan has decided. Requires: it stems from the last
  // take(), and no scan has ended since.
  void postpone(lock::ChangeRecord record);
  void done() { taken_.reset(); }

  // Removes the gaps, which count as open until close_gaps().
  Gaps take_gaps();
  void close_gaps() { open_since_.reset(); }
  // Reserves the present end of the queue for what a listing is about to find. The records of
  // earlier changes stay before that place, and those of later changes come behind it.
  std::uint64_t reserve_place() { return ++arrived_; }
  // Requires: gaps are open.
  void add_listed(std::uint64_t place, std::vector<lock::ChangeRecord> records);
  // Whether take() has removed all records up to this place.
  bool has_passed(std::uint64_t place) const {
    return ready_.empty() || ready_.front().serial > place;
  }

  // begin_scan() returns the mark to be passed to end_scan().
  std::uint64_t begin_scan() const { return arrived_; }
  void end_scan(std::uint64_t mark, absl::FunctionRef<bool(const lock::ChangeRecord&)> is_watched);

  std::size_t ready() const { return ready_.size(); }
  std::size_t postponed() const { return postponed_.size(); }
  bool has_gaps() const { return !gaps_.empty(); }
  // Does not count the gap with which the first daemon of a mount begins.
  std::uint64_t gaps_so_far() const { return gaps_so_far_; }
  WallTime complete_until() const;  // Looks at every record.

 private:
  struct Entry {
    lock::ChangeRecord record;
    std::uint64_t serial = 0;  // in the order of arrival
    WallTime since{};          // The change is not older than this.
  };

  void add_gap(std::uint64_t inode, WallTime since);
  void turn_into_gaps(const Entry& entry);
  void make_room();
  bool is_idle() const { return ready_.empty() && postponed_.empty() && !open_since_; }
  bool has_widened_since(std::uint64_t serial, const lock::ChangedName& name) const;

  const fs::Upcalls& kernel_;
  Callback wake_;
  std::optional<WallTime> received_until_;  // as the coordinator has said
  bool counts_gaps_;
  std::deque<Entry> ready_, postponed_;
  std::optional<Entry> taken_;  // without its record
  std::uint64_t arrived_ = 0, scanned_ = 0;
  // The directories of access_widened(), each with the value that `arrived_` had then.
  absl::flat_hash_map<std::uint64_t, std::uint64_t> widened_;
  Gaps gaps_;
  std::optional<WallTime> open_since_;  // the earliest of the gaps that are being listed
  std::uint64_t gaps_so_far_ = 0;
};

}  // namespace plumeria::mount
