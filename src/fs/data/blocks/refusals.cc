#include "fs/data/blocks/refusals.h"

#include <absl/strings/str_cat.h>

#include <functional>

#include "base/log/log.h"
#include "base/testing/rare.h"
#include "fs/data/file/deltas.h"

namespace plumeria::fs {
namespace {

using format::InodeEditor;
using format::InodeView;
using InodeEdit = std::function<void(MutableByteView)>;

Task<Status> log_edit(Core& core, BlockRef block, InodeEdit edit) {
  CO_TRY(wal::Reservation reservation,
         co_await core.log.reserve(operation_log_bytes, /*for_revoke=*/true));
  Transaction transaction(core.cache);
  edit(transaction.edit(block));
  CO_TRY_STATUS(transaction.commit(reservation));
  co_return Status();
}

}  // namespace

bool is_refusal(const Core& core, const Error& error) {
  return !core.lease_lost && error.code != Errc::fenced && error.code != Errc::lost &&
         error.code != Errc::shut_down;
}

void note_refusal(Core& core, FileState& file, const Error& why) {
  if (file.refusal) {
    file.refusal->why = why;
    return;
  }
  rarely<"fs: the disk refuses changes of a file">();
  log_warning(absl::StrCat("cannot write the changes of inode ", raw(file.inode),
                           ", which are kept and tried again: ", why.message()));
  file.refusal = std::make_unique<Refusal>(Refusal{why, core.world.clock.now()});
}

Task<Status> mark_refused(Core& core, FileState& file) {
  if (file.is_marked && !file.has_delta) co_return Status();
  CO_TRY(const BlockRef block, co_await core.load_inode(file.inode));
  const InodeEdit edit = [&file](MutableByteView bytes) {
    if (!file.is_marked) count_refusal(bytes, file.refusal->why.code);
    void_delta(bytes, file);
  };
  CO_TRY_STATUS(co_await log_edit(core, block, edit));
  file.is_marked = true;
  end_delta(core, file);
  co_return Status();
}

Task<Status> mark_lost(Core& core, BlockRef block, Errc cause) {
  return log_edit(core, block, [cause](MutableByteView bytes) { count_refusal(bytes, cause); });
}

Task<Status> unmark_lost(Core& core, BlockRef block) {
  return log_edit(core, block, [&core](MutableByteView bytes) {
    clear_refusals(bytes, core.find_file(InodeNumber{InodeView(bytes).number()}));
  });
}

void count_refusal(MutableByteView inode_block, Errc cause) {
  InodeEditor editor(inode_block);
  editor.refusals(InodeView(inode_block).refusals() + 1);
  editor.was_disk_full(cause == Errc::no_space);
}

void uncount_refusal(MutableByteView inode_block, const FileState& file) {
  InodeEditor(inode_block).refusals(lost_changes(InodeView(inode_block), &file));
}

void clear_refusals(MutableByteView inode_block, FileState* file) {
  const InodeView view(inode_block);
  InodeEditor editor(inode_block);
  if (lost_changes(view, file) > 0) editor.loss_epoch(view.loss_epoch() + 1);
  editor.refusals(0);
  if (file != nullptr) file->loss_epoch = view.loss_epoch();
}

std::uint32_t lost_changes(const InodeView& view, const FileState* file) {
  const bool keeps_one = file != nullptr && file->is_marked && view.refusals() > 0;
  return view.refusals() - (keeps_one ? 1 : 0);
}

}  // namespace plumeria::fs
