// Rewrites a store in place, for a receive or a rollback (docs/design/snapshots.md, "Restores").
//
// A restore first makes the live disk equal to a *goal* (backup/plan.h): the snapshot of a
// rollback, the base of an incremental stream, or an empty disk for a full stream. A receive then
// applies its stream on top. A *repair* here is the restore that the mark of a half-restored store
// calls for (disk::snapshot_that_repairs()), or the one that undoes a failed receive.
//
// Order       check_unused(), plan(), begin(), carry_out(), in a receive apply(), then finish() and
//             release(). Once begin() has been called, release() must follow even after an error.
// Crash       From before the first change until finish() the store is marked as half restored
//             (disk/restore_mark.h), and nobody uses it. Its snapshots are never changed, so a
//             rollback to any of them repairs whatever a crash has left.
// Space       A repair needs only the space that begin() has reserved (backup/reserve.h).
// Leases      Lease numbers, epochs, fences and revocations are not restored: they only grow. All
//             leases of the earlier state are fenced, so none of their writes reaches the new one.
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
  std::string label;       // names this process to those that find the store in use
  Progress progress;       // counts the bytes that are written
  Activity activity;
};

class Restore {
 public:
  Restore(World world, disk::VirtualDisk& disk, RestoreOptions options);

  // Writes nothing. Errc::in_use if somebody uses the store.
  Task<Status> check_unused();
  // Has begin() revoke these certificates too. Errc::invalid if the store cannot hold that many.
  // Requires: check_unused() has succeeded.
  Status revoke(std::vector<CertificateId> certificates);
  // Works out what carry_out() will discard and write. Writes nothing, and borrows the goal's
  // snapshot. Errc::no_space if the goal does not fit. A repair skips that check, because its space
  // is reserved, and a half-restored store has nothing left to lose.
  Task<Status> plan(Goal goal, bool is_repair);
  // Ends all leases, reserves the plan's space, and sets the mark. Errc::in_use if anybody has used
  // the store since check_unused(). If `mark.arrival` is set, an interrupted receive has already
  // written its whole stream. The caller then skips plan() and carry_out(), and calls finish().
  Task<Status> begin(disk::RestoreMark mark);

  // Discards the logs, and makes contents and superblock equal to those of the plan's goal.
  Task<Status> carry_out();
  // Writes the data of the stream, whose header has been read. It only records the stream's holes,
  // and leaves them to finish(). If this call fails, another plan() and carry_out() can therefore
  // bring the base back without further space. Errc::corrupt, before any data of files are written,
  // if the stream changes a file that would still lack data which the base has lost.
  Task<Status> apply(StreamReader& stream);
  // In a receive, punches the stream's holes and creates its snapshot. In any restore, makes
  // everything durable, and clears the mark.
  Task<Status> finish();
  // Lets other processes use the store again. Frees the reserved space, unless the store is still
  // half restored. `outcome` is the result of the earlier steps: an error there is returned in
  // preference to one of this call.
  Task<Status> release(Status outcome);

  std::uint64_t bytes_written() const { return bytes_written_; }
  const Activity& activity() const { return options_.activity; }

 private:
  using Attempt = std::function<Task<Status>()>;

  Task<Status> with_reserve(std::uint64_t bytes, Attempt attempt);
  Task<Status> fill_reserve();
  Task<Result<bool>> repair_index();
  void forget_changes();
  Task<Status> end_other_leases();
  Task<Status> give_up_short_files();
  Task<Status> put_superblock();
  Task<Status> save_holes(std::vector<disk::SegmentRange> holes);
  Task<Status> make_saved_holes();
  Task<Status> make_holes(std::vector<disk::SegmentRange> holes);
  Task<Status> write_missing_ends();
  Task<Status> create_snapshot();
  Task<Status> push_rest_of(StreamReader& stream, std::vector<disk::SegmentRange>& holes);
  Task<Status> write_inodes(Change change);
  Task<Status> copy(Plan::Write planned);
  Task<Status> write_reserved(Change change);
  Task<Status> write(Change change, disk::Durability durability);
  Task<Status> push(Task<Status> writing);

  World world_;
  disk::VirtualDisk& disk_;
  const RestoreOptions options_;
  fsck::StoreUse use_;
  fsck::StoreClaim claim_;
  std::vector<CertificateId> revoked_;
  Goal goal_;
  Plan plan_;
  bool is_repair_ = true;
  disk::RestoreMark mark_;
  std::optional<Reserve> reserve_;   // from begin() on
  Pipeline<std::monostate> writes_;  // empty between the calls
  std::uint64_t bytes_written_ = 0;
};

}  // namespace plumeria::backup
