// Rewrites a store in place, for a receive or a rollback (docs/design/snapshots.md, "Restores").
//
// Order       check_unused(), plan(), begin(), carry_out(), in a receive apply(), then finish() and
//             release(). Once begin() has been called, release() must follow even after an error.
// Crash       From before the first change until finish() the store is marked as half restored
//             (disk/restore_mark.h), and nobody uses it. Its snapshots are never changed, so a
//             rollback to any of them repairs whatever a crash has left.
// Space       The repair that the mark names needs only the space that begin() has reserved.
// Leases      Lease numbers, epochs and fences are not restored: they only grow. All leases of the
//             earlier state are fenced, so none of their writes reaches the restored one.
// Ownership   Borrows the disk.
// Threads     Every call comes from the executor's thread, one at a time.
// Errors      Those of the disk. Errc::fenced: this process has stalled, and another one has taken
//             the store.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "file_system/backup/image.h"
#include "file_system/backup/pipeline.h"
#include "file_system/backup/plan.h"
#include "file_system/backup/reserve.h"
#include "file_system/backup/stream_io.h"
#include "file_system/fsck/repair/store_claim.h"
#include "virtual_disk/disk/restore_mark.h"

namespace plumeria::backup {

struct RestoreOptions {
  bool is_shared = false;  // other processes can open the store meanwhile, as on a pool
  std::string label;       // what they are told about this one
  Progress progress;       // counts the bytes that are written
};

class Restore {
 public:
  Restore(World world, disk::VirtualDisk& disk, RestoreOptions options);

  // Writes nothing. Errc::in_use if somebody uses the store.
  Task<Status> check_unused();
  // Writes nothing, and borrows the goal's snapshot. Errc::no_space if the goal does not fit, but
  // not for a repair: its space is reserved, and the store has nothing left to lose.
  Task<Status> plan(Goal goal, bool is_repair);
  // Ends all leases, reserves the plan's space, and sets the mark. Errc::in_use if anybody has used
  // the store since check_unused(). Only a mark with an arrival needs no plan.
  Task<Status> begin(disk::RestoreMark mark);

  // Discards the logs, and makes contents and superblock equal to those of the plan's goal.
  Task<Status> carry_out();
  // Writes the data of the rest of the stream, and only notes its holes. So the base comes back
  // without further space, by another plan() and carry_out(), if this fails.
  Task<Status> apply(StreamReader& stream);
  // Makes the holes and the snapshot of a stream that has arrived, and clears the mark. Everything
  // is durable then.
  Task<Status> finish();
  // Lets others have the store, and the reserve unless it is half restored. Returns the first of
  // `outcome` and its own errors.
  Task<Status> release(Status outcome);

  std::uint64_t bytes_written() const { return bytes_written_; }

 private:
  using Attempt = std::function<Task<Status>()>;

  Task<Status> with_reserve(std::uint64_t bytes, Attempt attempt);
  Task<Status> fill_reserve();
  Task<Status> end_other_leases();
  Task<Status> give_up_short_files();
  Task<Status> put_superblock();
  Task<Status> save_holes(std::vector<disk::SegmentRange> holes);
  Task<Status> make_saved_holes();
  Task<Status> make_holes(std::vector<disk::SegmentRange> holes);
  Task<Status> write_missing_ends();
  Task<Status> create_snapshot();
  Task<Status> push_rest_of(StreamReader& stream, std::vector<disk::SegmentRange>& holes);
  Task<Status> copy(Plan::Write planned);
  Task<Status> write_reserved(Change change);
  Task<Status> write(Change change, disk::Durability durability);
  Task<Status> push(Task<Status> writing);

  World world_;
  disk::VirtualDisk& disk_;
  const RestoreOptions options_;
  fsck::StoreUse use_;
  fsck::StoreClaim claim_;
  Goal goal_;
  Plan plan_;
  bool is_repair_ = true;
  disk::RestoreMark mark_;
  std::optional<Reserve> reserve_;   // from begin() on
  Pipeline<std::monostate> writes_;  // empty between the calls
  std::uint64_t bytes_written_ = 0;
};

}  // namespace plumeria::backup
