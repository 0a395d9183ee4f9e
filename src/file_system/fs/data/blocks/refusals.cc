#include "file_system/fs/data/blocks/refusals.h"

#include <absl/strings/str_cat.h>

#include "file_system/fs/data/file/deltas.h"
#include "runtime/base/log/log.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

// Refused changes hold up a revoke until this long after their first refusal. Whoever waits may be
// about to make room, or may have locked the directory in which somebody else would.
constexpr Duration refusal_holds_lock_for = 5s;
// How often changes are tried again in the background if they fail although the disk has space.
constexpr std::uint32_t io_retries_max = 30;

}  // namespace

bool Refusals::is_refusal(const Error& error) const {
  return !lease_.is_lost() && error.code != Errc::fenced && error.code != Errc::lost &&
         error.code != Errc::shut_down;
}

void Refusals::note(File& file, const Error& why) {
  if (!file.refusal()) {
    rarely<"fs: the disk refuses changes of a file">();
    log_warning(absl::StrCat("cannot write the changes of inode ", raw(file.inode()),
                             ", which are kept and tried again: ", why.message()));
  }
  file.refused(why);
  if (file.state() == File::State::ranged) return;
  // This frees the space of the part that was written, and lets the changes travel.
  const BlockRef block = inodes_.find(file.inode());
  const std::uint64_t segment = block ? file.undo_placement(InodeView(block.bytes())) : 0;
  if (segment != 0) orphans_.abandon(segment);
}

Task<Status> Refusals::mark(File& file) {
  if (file.is_marked() && !file.has_delta()) co_return Status();
  CO_TRY(const BlockRef block, co_await inodes_.load(file.inode()));
  const InodeEdit edit = [&file](MutableByteView bytes) {
    if (!file.is_marked()) count_refusal(bytes, file.refusal()->why.code);
    void_delta(bytes, file);
  };
  CO_TRY_STATUS(co_await log_edit(block, edit));
  file.marked();
  co_return Status();
}

bool Refusals::keeps(const File& file, bool is_lock_wanted) const {
  const Refusal& refusal = *file.refusal();
  if (refusal.io_retries >= io_retries_max) return false;
  if (planted(Fault::transfer_forgotten_after_failure)) return false;
  return !is_lock_wanted || world_.clock.now() - refusal.since < refusal_holds_lock_for;
}

// Data that cannot fit are not sent again, because a part of them would take what space there is.
Task<bool> Refusals::is_retry_due(File& file) {
  if (!file.begin_retry(retry_pause)) co_return false;
  if (file.refusal()->why.code != Errc::no_space) co_return true;
  const std::uint64_t bytes = file.data().bytes();
  const Result<disk::Usage> usage = co_await disk_.usage();
  co_return !usage || usage->available >= bytes;
}

// An inode that is damaged or gone cannot be marked, but fails on every mount without that.
Task<Status> Refusals::give_up(File& file) {
  const Status marked = co_await mark(file);
  if (!marked && marked.error().code != Errc::corrupt && marked.error().code != Errc::stale) {
    co_return marked;
  }
  co_return co_await lose(file, inodes_.find(file.inode()));
}

Task<Status> Refusals::lose(File& file, BlockRef block) {
  rarely<"fs: changes that the disk refuses are given up">();
  const Error why = file.refusal()->why;
  if (on_loss_) on_loss_(file.inode(), why);
  lost_data_.tell_authors(file.inode());
  discard(file);
  lost_data_.note_lost(file.inode(), cause_of(why));
  if (block) lost_data_.note_reported(block);
  upcalls_.lost_data(file.inode());
  // Writes that did go out must not be retried once another mount may own their blocks.
  co_return co_await disk_.flush_retained();
}

void Refusals::discard(File& file) {
  if (file.changes().segment != 0) orphans_.abandon(file.changes().segment);
  file.forget_changes();
  files_.forget_tail(file.inode());
  data_cache_.invalidate(file.inode());
}

void Refusals::report_unwritten() {
  for (const InodeNumber inode : files_.dirty_files()) {
    const File& file = files_[inode];
    if (file.refusal() && on_loss_) on_loss_(inode, file.refusal()->why);
  }
}

Task<Status> Refusals::mark_lost(const EditableInode& inode, Errc cause) {
  return log_edit(inode.block(), [cause](MutableByteView bytes) { count_refusal(bytes, cause); });
}

Task<Status> Refusals::unmark_lost(BlockRef block) {
  return log_edit(block, [this](MutableByteView bytes) {
    clear_refusals(bytes, *files_.get(number_of(bytes)));
  });
}

Task<Status> Refusals::log_edit(BlockRef block, InodeEdit edit) {
  CO_TRY(wal::Reservation reservation,
         co_await log_.reserve(operation_log_bytes, /*for_revoke=*/true));
  Transaction transaction(cache_);
  edit(transaction.edit(block));
  CO_TRY_STATUS(transaction.commit(reservation));
  co_return Status();
}

void count_refusal(MutableByteView inode_block, Errc cause) {
  InodeEditor editor(inode_block);
  editor.refusals(InodeView(inode_block).refusals() + 1);
  editor.was_disk_full(cause == Errc::no_space);
}

void uncount_refusal(MutableByteView inode_block, const File& file) {
  InodeEditor(inode_block).refusals(FileView(inode_block, file).lost_changes());
}

void clear_refusals(MutableByteView inode_block, File& file) {
  const InodeView view(inode_block);
  InodeEditor editor(inode_block);
  if (FileView(inode_block, file).lost_changes() > 0) editor.loss_epoch(view.loss_epoch() + 1);
  editor.refusals(0);
  file.losses_reported(view.loss_epoch());
}

}  // namespace plumeria::fs
