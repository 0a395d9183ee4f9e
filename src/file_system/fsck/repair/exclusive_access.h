// Makes a repair or an upgrade the only writer of a store. It takes a lease, ends all other leases,
// replays and empties their logs, and opens a log of its own.
//
// Order       claim() comes before any change, then take_over_logs(), and leave() at the end.
// Crash       The view lists the repair's lease and log slot, and the store is marked as not shut
//             down cleanly. So the next server, or the next repair, replays this log with all the
//             others.
// Ownership   Borrows the disk. Unless `is_shared`, no other process has it open. Otherwise a
//             StoreClaim keeps the others out (store_claim.h).
// Threads     Every call comes from the executor's thread.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "file_system/fsck/repair/repair_report.h"
#include "file_system/fsck/repair/store_claim.h"
#include "file_system/recovery/replay.h"
#include "file_system/wal/log.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "schema/format/geometry.h"
#include "schema/lock/view.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::fsck {

class ExclusiveAccess {
 public:
  ExclusiveAccess(World world, disk::VirtualDisk& disk, format::Geometry geometry,
                  ReportWriter& reporter, bool is_shared, const char* label = "fsck --repair")
      : world_(world), disk_(disk), geometry_(geometry), reporter_(reporter), label_(label) {
    if (is_shared) shared_.emplace(world, disk);
  }

  // Takes a lease and fences all others. Mounts that are waiting for their server to come back lose
  // what they have not yet written. Errc::in_use if a shared store is in use.
  Task<Status> claim();
  // Overwrites the pages of metadata that the disk cannot read (unreadable_pages.h), and replays
  // all logs. Damaged parts are skipped and reported. A block with one flipped bit is corrected on
  // the way if a log has changes for it.
  Task<Status> take_over_logs(std::uint64_t log_size);
  // Instead of take_over_logs(), for a caller that may give up nothing: damage is an error.
  Task<Status> take_over_intact_logs(std::uint64_t log_size);
  Task<Status> record_release(ReleaseNumber release);  // durably, in the view
  // Leaves the store as a clean shutdown would: everything is in place and the log is trimmed.
  Task<Status> leave();
  // Await this before destruction, in case leave() did not complete.
  Task<void> drain_writes();

  lock::LeaseNumber lease() const { return lease_; }
  wal::Log& log() { return *log_; }  // Requires: take_over_logs().
  std::uint64_t replayed_blocks() const { return replayed_blocks_; }
  // The file data of damaged logs, which were not replayed. They are for SalvageTable::restore().
  const std::vector<recovery::DoubtfulData>& doubtful_data() const { return doubtful_data_; }
  // Corrects the block on the disk if exactly one bit of it is wrong. Returns whether it did.
  Task<Result<bool>> put_flipped_bit_right(format::BlockId id);

 private:
  Task<Status> claim_alone();
  Task<Status> claim_shared();
  void report_ended_leases(const lock::View& view);
  Task<Status> write_view();
  Task<Status> start_own_log(std::uint64_t log_size);
  Task<Status> mark(bool open);
  Task<Status> put_headers_right(std::uint32_t slot, std::uint64_t log_size);
  Task<Result<std::vector<std::uint32_t>>> logs_that_count(const std::vector<std::uint32_t>& slots,
                                                           std::uint64_t log_size);
  Task<Status> replay(std::vector<std::uint32_t> slots, std::uint64_t log_size);
  Task<Status> discard_damaged(const std::vector<std::uint32_t>& slots);
  const lock::LeaseRecord* owner_of(std::uint32_t slot) const;
  disk::Address address_of(format::BlockId id) const {
    return {disk::Segment{id.segment}, geometry_.offset(id)};
  }

  World world_;
  disk::VirtualDisk& disk_;
  const format::Geometry geometry_;
  ReportWriter& reporter_;
  const char* const label_;  // of the lease
  std::optional<StoreClaim> shared_;
  lock::View view_;
  std::uint64_t view_version_ = 0, end_version_ = 0;
  lock::LeaseNumber lease_{};
  std::optional<wal::Log> log_;
  std::vector<std::uint32_t> damaged_logs_;
  // The slots whose logs have unreadable pages. Those pages may lie outside the live records.
  std::set<std::uint32_t> unreadable_logs_;
  std::vector<recovery::DoubtfulData> doubtful_data_;
  std::uint64_t replayed_blocks_ = 0;
};

}  // namespace plumeria::fsck
