#include "fs/calls/file_io.h"

#include <absl/cleanup/cleanup.h>
#include <linux/falloc.h>
#include <sys/stat.h>

#include <algorithm>

#include "base/check.h"
#include "base/testing/rare.h"
#include "disk/lacking.h"
#include "fs/data/blocks/data_steps.h"
#include "fs/data/blocks/data_writer.h"
#include "fs/data/blocks/extents.h"
#include "fs/data/blocks/refusals.h"
#include "fs/data/file/deltas.h"
#include "fs/data/ranges/ranged_files.h"

namespace plumeria::fs {

using format::InodeView;

Task<Result<Bytes>> FileIo::read(InodeNumber inode, std::uint64_t offset, std::uint32_t size,
                                 Access access) {
  CO_TRY_STATUS(lost_data_.check_lost(inode));
  for (;;) {
    // The pages of a file that may be mapped need the exclusive lock. While that lock is being
    // revoked, reads can share it.
    const bool is_revoked = access == Access::under_revoke &&
                            core_.clerk.releasing(inode_lock(inode)) &&
                            core_.clerk.held(inode_lock(inode)) == Mode::exclusive;
    const bool exclusive = open_files_.may_be_mapped(inode) && !is_revoked;
    Task<Result<DataHolds::Hold>> holding =
        exclusive && access == Access::normal
            ? holds_.hold_with_readers(inode)
            : holds_.hold_data(inode, exclusive ? Mode::exclusive : Mode::shared, access);
    auto hold = co_await holding;
    if (!hold) co_return fail(std::move(hold).error());
    CO_TRY_STATUS(lost_data_.check_lost(inode));
    // Such a handle may have been opened during the wait for the shared lock.
    if (!exclusive && open_files_.may_be_mapped(inode) && access == Access::normal) continue;
    // Refilling a few pages costs little, and their reader may be polling for the writer.
    constexpr std::uint32_t many_pages = 64u << 10;  // in bytes
    if (size >= many_pages) core_.clerk.used_unseen(inode_lock(inode));
    co_return co_await read_held(inode, offset, size, Destination::page_cache);
  }
}

Task<Result<Bytes>> FileIo::read_direct(InodeNumber inode, std::uint64_t offset,
                                        std::uint32_t size) {
  CO_TRY_STATUS(lost_data_.check_lost(inode));
  const LockName lock = inode_lock(inode);
  std::optional<Pin> pin = core_.clerk.try_local(lock, Mode::shared);
  // A write-back or an fsync keeps its exclusive pin while it waits for the disk. Data that are in
  // memory need not wait with it, because every operation changes them in one step.
  if (!pin && core_.clerk.usable() && core_.clerk.held(lock) == Mode::exclusive) {
    if (std::optional<Bytes> bytes = core_.data_cache->read_if_cached(inode, offset, size)) {
      rarely<"fs: cached data are read beside an exclusive pin">();
      cut_to_promised_size(inode, offset, *bytes);
      co_return *std::move(bytes);
    }
  }
  if (!pin && size > 0 && offset < file_size_max &&
      core_.ranged_files->applies(inode, Mode::shared)) {
    Result<Bytes> bytes = co_await core_.ranged_files->read(inode, offset, size);
    if (bytes) cut_to_promised_size(inode, offset, *bytes);
    if (bytes || bytes.error().code != Errc::again) co_return bytes;
  }
  if (!pin) {
    CO_TRY(pin, co_await core_.clerk.acquire(lock, Mode::shared));
    CO_TRY_STATUS(lost_data_.check_lost(inode));
  }
  co_return co_await read_held(inode, offset, size, Destination::application);
}

Task<Result<Bytes>> FileIo::read_held(InodeNumber inode, std::uint64_t offset, std::uint32_t size,
                                      Destination destination) {
  Task<Result<Bytes>> reading = core_.data_cache->read(inode, offset, size, destination);
  auto bytes = co_await reading;
  if (bytes) cut_to_promised_size(inode, offset, *bytes);
  co_return bytes;
}

// A truncation that waits for this read may have been answered meanwhile.
void FileIo::cut_to_promised_size(InodeNumber inode, std::uint64_t offset, Bytes& bytes) const {
  const FileState* file = core_.find_file(inode);
  if (file == nullptr || !file->promised_size) return;
  const std::uint64_t left = std::max(*file->promised_size, offset) - offset;
  if (left < bytes.size()) bytes.resize(left);
}

Task<Result<WriteReply>> FileIo::write(InodeNumber inode, std::uint64_t offset, SharedBytes data,
                                       bool append, const Unprivileged* by, bool durable,
                                       Access access, std::uint64_t request) {
  return write_as(append ? WriteKind::append : WriteKind::at_offset, inode, offset, std::move(data),
                  by, durable, access, request);
}

Task<Result<WriteReply>> FileIo::write_mapped(InodeNumber inode, std::uint64_t offset,
                                              SharedBytes data, Access access) {
  CO_TRY_STATUS(lost_data_.check_lost(inode));
  const Result<WriteReply> written =
      co_await write_as(WriteKind::mapped, inode, offset, data, nullptr, false, access, 0);
  if (!written && (written.error().code == Errc::no_space || written.error().code == Errc::io)) {
    CO_TRY_STATUS(co_await lose_mapped_page(inode, written.error().code, access));
  }
  co_return written;
}

// The kernel does not write the page again, and reports the error only on this machine.
Task<Status> FileIo::lose_mapped_page(InodeNumber inode, Errc cause, Access access) {
  CO_TRY(const DataHolds::Hold hold, co_await holds_.hold_data(inode, Mode::exclusive, access));
  CO_TRY(const BlockRef block, co_await inodes_.load_named(inode));
  CO_TRY_STATUS(core_.check_handles(block));
  CO_TRY_STATUS(co_await commit_delta(core_, inode));
  CO_TRY_STATUS(co_await mark_lost(core_, block, cause));
  lost_data_.note_reported(block);
  lost_data_.count_loss(cause);
  co_return Status();
}

Task<Result<WriteReply>> FileIo::write_as(WriteKind kind, InodeNumber inode, std::uint64_t offset,
                                          SharedBytes data, const Unprivileged* by, bool durable,
                                          Access access, std::uint64_t request,
                                          bool needs_new_space) {
  CO_TRY_STATUS(lost_data_.check_lost(inode));
  WriteReply reply;
  if (data.empty()) co_return reply;
  Status has_space;
  // The kernel cannot invalidate its pages until this write is answered. So the disk is not asked
  // for space while the lease runs out, nor for a mapping whose lock is being revoked.
  const bool under_revoke = access == Access::under_revoke;
  const std::uint64_t pages = page_up(offset % format::block_size + data.size());  // in bytes
  if (under_revoke && (!core_.clerk.usable() ||
                       (kind == WriteKind::mapped && core_.clerk.releasing(inode_lock(inode))))) {
    free_space_.take_unchecked(pages);
  } else if (needs_new_space) {
    CO_TRY_STATUS(co_await free_space_.wait_for_space(pages));
  } else {
    Task<Status> taking =
        under_revoke ? free_space_.take_space(pages) : free_space_.try_for_space(pages);
    has_space = co_await taking;
    if (!has_space && has_space.error().code != Errc::no_space) co_return fail(has_space.error());
  }
  if (!has_space && !under_revoke) CO_TRY_STATUS(co_await core_.ranged_files->commit(inode));
  const std::uint64_t promised = has_space ? pages : 0;
  free_space_.begin_write(promised);
  const absl::Cleanup ended = [this, promised] { free_space_.end_write(promised); };
  if (write_back_.is_half_dirty())
    CO_TRY_STATUS(co_await write_back_.wait_while_too_dirty(inode, access));
  CO_TRY(Pin freeze_pin, co_await change_gate_.hold_freeze_lock(inode, access));
  const bool is_plain = !under_revoke && has_space && !durable;
  if (is_plain && kind == WriteKind::at_offset &&
      core_.ranged_files->applies(inode, Mode::exclusive) && !is_too_big(offset, data.size())) {
    const Status written = co_await core_.ranged_files->write(inode, offset, data, request);
    if (written) {
      reply.offset = offset;
      reply.written = data.size();
      co_return reply;
    }
    if (written.error().code != Errc::again) co_return fail(written.error());
  }
  const std::uint64_t furthest = kind == WriteKind::append ? file_size_max : offset;
  const bool joins = is_plain && may_join_write_behind(inode, furthest, data.size());
  Task<Result<DataHolds::Hold>> holding =
      joins ? Task<Result<DataHolds::Hold>>::ready(DataHolds::Hold())
            : holds_.hold_data(inode, Mode::exclusive, access);
  auto hold = co_await holding;
  if (!hold) co_return fail(std::move(hold).error());
  CO_TRY_STATUS(lost_data_.check_lost(inode));
  auto block = co_await inodes_.load_named(inode);
  if (!block) co_return fail(std::move(block).error());
  CO_TRY_STATUS(core_.check_handles(*block));
  const InodeView view(block->bytes());
  if (!view.is_regular()) co_return fail(Errc::invalid);
  const std::uint64_t end = size_of(block->bytes(), core_.find_file(inode));
  reply.offset = kind == WriteKind::append ? end : offset;
  if (kind == WriteKind::mapped && data.size() > std::max(end, offset) - offset) {
    data = data.slice(0, std::max(end, offset) - offset);
    if (data.empty()) co_return reply;
  }
  if (is_too_big(reply.offset, data.size())) co_return fail(Errc::file_too_big);
  // Bytes that were preallocated or are overwritten need no new space, unless a snapshot needs the
  // old contents. Only the other writes start again and search for space, which needs all mounts.
  if (!has_space) {
    const bool is_needed = co_await has_snapshots(core_.disk);
    const std::uint64_t last = reply.offset + data.size();
    CO_TRY(const bool is_placed, co_await has_places(core_, inode, reply.offset, last));
    if (is_needed || !is_placed) {
      *block = BlockRef();
      hold->pin.drop();
      hold->under_revoke.reset();
      freeze_pin.drop();
      co_return co_await write_as(kind, inode, offset, std::move(data), by, durable, access,
                                  request,
                                  /*needs_new_space=*/true);
    }
  }
  // A file whose writes the disk has refused accepts no more until a retry succeeds.
  if (const FileState* file = core_.find_file(inode);
      !joins && file != nullptr && kind != WriteKind::mapped &&
      file->dirty.bytes() >= write_behind_max(core_) && wants_early_write(block->bytes(), *file)) {
    CO_TRY_STATUS(co_await write_early(core_, inode));
  }
  if (!upcalls_.may_take_effect(request)) co_return fail(Errc::interrupted);
  reply.written = data.size();
  // Most files have no extended attributes, so kill_privileges() can usually be skipped.
  const bool has_attributes = InodeView(block->bytes()).xattr_block() != 0;
  if (by != nullptr || (kind != WriteKind::mapped && has_attributes)) {
    const std::uint32_t mode = InodeView(block->bytes()).mode();
    CO_TRY_STATUS(co_await attributes_.kill_privileges(inode, *block, by));
    reply.changed_mode = InodeView(block->bytes()).mode() != mode;
  }
  const bool was_dirty = core_.file(inode).is_dirty();
  CO_TRY_STATUS(co_await write_data(core_, *block, reply.offset, std::move(data)));
  lost_data_.note_written(inode);
  if (!was_dirty && write_back_.is_half_dirty()) write_back_.wake_flusher();
  if (joins) {
    CHECK(writing_behind_.contains(inode));
  } else if (durable) {
    CO_TRY_STATUS(co_await commit_written(inode));
  } else if (const FileState& file = core_.file(inode); wants_early_write(block->bytes(), file)) {
    // The file has taken the bytes, so errors are ignored: they would make the writer repeat them.
    if (under_revoke || core_.stopping) {
      (void)co_await write_early(core_, inode);
    } else {
      tasks_.spawn(write_behind(inode, std::move(hold->pin)));
    }
  }
  co_return reply;
}

bool FileIo::is_too_big(std::uint64_t offset, std::uint64_t length) const {
  const std::uint64_t longest = std::min(file_size_max, free_space_.segment_max());
  return offset > longest || length > longest - offset;
}

// Writes a large file's data after the writer has had its reply, so that the writer has its next
// bytes ready when these are on the disk. Data that fail stay dirty, and a later write or fsync
// reports the error.
Task<void> FileIo::write_behind(InodeNumber inode, Pin exclusive) {
  writing_behind_.insert(inode);
  co_await yield_to(core_.world.executor);
  if (!core_.lease_lost) (void)co_await write_early(core_, inode);
  writing_behind_.erase(inode);
  // Without this flush, a writer that is faster than the disk would leave more for each flush, and
  // finally for the freeze.
  if (!core_.lease_lost && write_back_.awaits_snapshot())
    (void)co_await core_.disk.flush_retained();
  exclusive.drop();
  write_back_.notify_clean();
}

// Whether a write can be done under the pin of write_behind() without waiting. Otherwise a program
// that writes in small chunks would take turns with the disk.
bool FileIo::may_join_write_behind(InodeNumber inode, std::uint64_t offset, std::uint64_t length) {
  if (!writing_behind_.contains(inode) || !core_.clerk.is_undisputed(inode_lock(inode))) {
    return false;
  }
  const BlockRef block = core_.find_inode(inode);
  if (!block || !inodes_.has_expected_generation(inode, block)) return false;
  const InodeView view(block.bytes());
  const bool may_have_privileges =
      view.xattr_block() != 0 || (view.mode() & (S_ISUID | S_ISGID)) != 0;
  return !may_have_privileges &&
         may_write_meanwhile(core_, block.bytes(), core_.file(inode), offset, length);
}

// Makes a write durable under the lock that it holds. Calling fsync() could deadlock: it would ask
// for the lock again, and a pending revoke does not end before the write is answered. Requires: the
// inode is held exclusively.
Task<Status> FileIo::commit_written(InodeNumber inode) {
  // A revoke may already have retired the logged data, so no more may be logged under it.
  const bool is_revoked = core_.clerk.releasing(inode_lock(inode));
  const SmallData small = is_revoked ? SmallData::flushed : SmallData::logged;
  Status done = co_await commit_data(core_, inode, small);
  write_back_.notify_clean();
  if (done) done = co_await core_.log.sync_all();
  if (done) done = lost_data_.check_lost(inode);
  if (done || done.error().code == Errc::no_space) co_return done;
  // Not Errc::lost: the write would be made a second time.
  co_return fail(Errc::io, done.error().message());
}

Task<Status> FileIo::fallocate(InodeNumber inode, std::uint64_t offset, std::uint64_t length,
                               std::uint32_t mode, const Unprivileged* by, Access access,
                               std::uint64_t request) {
  constexpr std::uint32_t keep = FALLOC_FL_KEEP_SIZE, punch = FALLOC_FL_PUNCH_HOLE,
                          zero = FALLOC_FL_ZERO_RANGE;
  CO_TRY_STATUS(lost_data_.check_lost(inode));
  if (mode != 0 && mode != keep && mode != (punch | keep) && (mode | keep) != (zero | keep)) {
    co_return fail(Errc::not_supported);
  }
  if (length == 0) co_return fail(Errc::invalid);
  const bool reserves = (mode & punch) == 0;
  Status has_space;
  if (reserves) {
    // The disk is asked now: if the space were not there after the hole is made, the data are gone.
    if ((mode & zero) != 0) free_space_.expire_estimate();
    const bool may_wait = access == Access::normal || core_.clerk.usable();
    Task<Status> taking =
        may_wait ? free_space_.wait_for_space(length) : free_space_.take_space(length);
    has_space = co_await taking;
    if (!has_space && has_space.error().code != Errc::no_space) co_return has_space;
  }
  CO_TRY_STATUS(co_await write_back_.wait_while_too_dirty(inode, access));
  CO_TRY(const Pin freeze_pin, co_await change_gate_.hold_freeze_lock(inode, access));
  auto hold = co_await holds_.hold_data(inode, Mode::exclusive, access);
  if (!hold) co_return fail(std::move(hold).error());
  CO_TRY_STATUS(lost_data_.check_lost(inode));
  CO_TRY(const BlockRef block, co_await inodes_.load_named(inode));
  CO_TRY_STATUS(core_.check_handles(block));
  if (!InodeView(block.bytes()).is_regular()) co_return fail(Errc::invalid);
  const std::uint64_t longest =
      reserves ? std::min(file_size_max, free_space_.segment_max()) : file_size_max;
  if (offset > longest || length > longest - offset) co_return fail(Errc::file_too_big);
  // Space that the file has there already is not needed again, unless the range is zeroed and a
  // snapshot needs the old contents.
  if (!has_space) {
    const bool is_needed = co_await has_snapshots(core_.disk);
    if (is_needed && (mode & zero) != 0) co_return has_space;
    const Attributes now = attributes_of(block.bytes(), core_.find_file(inode));
    const std::uint64_t has = now.is_lasting ? std::min(now.blocks * 512, now.size) : 0;
    const std::uint64_t wanted = disk::lacking({offset, length}, has, now.size);
    if (wanted > 0) CO_TRY_STATUS(co_await free_space_.take_space(wanted));
  }
  if (!upcalls_.may_take_effect(request)) co_return fail(Errc::interrupted);
  const std::uint64_t end = offset + length;
  CO_TRY_STATUS(co_await commit_delta(core_, inode));
  CO_TRY_STATUS(co_await attributes_.kill_privileges(inode, block, by));
  if ((mode & (punch | zero)) != 0) {
    CO_TRY_STATUS(co_await punch_data(core_, inode, offset, end));
  }
  if (reserves) {
    CO_TRY_STATUS(co_await reserve_data(core_, inode, offset, end, (mode & keep) != 0));
  }
  // With O_DSYNC ext4 and XFS make it durable. The kernel sends no fsync after it, as for a write.
  if (core_.file(inode).synchronous_writers > 0) CO_TRY_STATUS(co_await commit_written(inode));
  write_back_.wake_flusher();
  co_return Status();
}

Task<Result<std::uint64_t>> FileIo::seek(InodeNumber inode, std::uint64_t offset, bool hole,
                                         Access access) {
  CO_TRY_STATUS(lost_data_.check_lost(inode));
  auto hold = co_await holds_.hold_data(inode, Mode::shared, access);
  if (!hold) co_return fail(std::move(hold).error());
  CO_TRY_STATUS(lost_data_.check_lost(inode));
  CO_TRY(const BlockRef block, co_await inodes_.load_named(inode));
  CO_TRY_STATUS(core_.check_handles(block));
  if (!InodeView(block.bytes()).is_regular()) co_return fail(Errc::invalid);
  co_return co_await seek_data(core_, inode, offset, hole);
}

// See LostData::report_marked(). This adopts a delta too. Requires: the inode's lock is held.
Task<Result<bool>> FileIo::report_marked(InodeNumber inode) {
  CO_TRY(const BlockRef block,
         co_await core_.cache.get(format::inode_block(raw(inode)), inode_lock(inode)));
  adopt_delta(core_, *block);
  CO_TRY_STATUS(lost_data_.report_loss(inode));
  co_return lost_data_.report_marked(block);
}

Task<Status> FileIo::commit_for_fsync(InodeNumber inode, bool data_only) {
  if (data_only) {
    CO_TRY(const Pin pin, co_await core_.clerk.acquire(inode_lock(inode), Mode::exclusive));
    CO_TRY(const bool is_rewritten, co_await report_marked(inode));
    CO_TRY(const bool is_written, co_await write_placed_data(core_, inode, disk_is_remote_));
    if (is_written && !is_rewritten) co_return Status();
  }
  // The commit's log space comes from the reserve. It queues with the other operations all the
  // same, because it would starve them otherwise.
  CO_TRY(wal::Reservation turn, co_await change_gate_.wait_for_log_space());
  CO_TRY(const Pin pin, co_await core_.clerk.acquire(inode_lock(inode), Mode::exclusive));
  turn = {};
  CO_TRY(const bool is_rewritten, co_await report_marked(inode));
  CO_TRY_STATUS(co_await commit_data(core_, inode, SmallData::logged));
  if (!is_rewritten) co_return Status();
  CO_TRY_STATUS(co_await core_.log.sync_all());
  CO_TRY(const BlockRef block, co_await core_.load_inode(inode));
  co_return co_await unmark_lost(core_, block);
}

Task<Status> FileIo::fsync(InodeNumber inode, bool data_only) {
  CO_TRY_STATUS(lost_data_.report_loss(inode));
  CO_TRY_STATUS(co_await core_.ranged_files->commit(inode));
  // Another mount may have changed the file. It makes that durable before it releases the lock, or
  // the lock brings the changes here, or the inode says that they are lost.
  bool is_rewritten = false;
  if (const FileState* file = core_.find_file(inode); file == nullptr || !file->is_dirty()) {
    Pin pin;
    if (core_.clerk.held(inode_lock(inode)) == Mode::none || core_.keeps_delta(inode) ||
        !core_.find_inode(inode)) {
      CO_TRY(pin, co_await core_.clerk.acquire(inode_lock(inode), Mode::shared));
    }
    CO_TRY(is_rewritten, co_await report_marked(inode));
  }
  if (is_rewritten || core_.needs_commit(inode)) {
    CO_TRY_STATUS(co_await commit_for_fsync(inode, data_only));
    write_back_.notify_clean();
  }
  // The lease may have gone meanwhile, and the data with it.
  CO_TRY_STATUS(lost_data_.check_lost(inode));
  if (!data_only || core_.log.durable() < core_.log.end()) co_return co_await core_.log.sync_all();
  // Writes that the disk client kept for a retry are gone if the lease has ended.
  CO_TRY_STATUS(co_await core_.disk.flush_retained());
  co_return core_.lease_lost ? fail(Errc::lost) : Status();
}

}  // namespace plumeria::fs
