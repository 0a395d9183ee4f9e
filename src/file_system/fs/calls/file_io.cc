#include "file_system/fs/calls/file_io.h"

#include <linux/falloc.h>
#include <sys/stat.h>

#include <algorithm>

#include "file_system/fs/data/file/deltas.h"
#include "lock_service/clerk/changes/notices.h"
#include "runtime/base/check.h"
#include "runtime/base/testing/rare.h"
#include "virtual_disk/disk/lacking.h"

namespace plumeria::fs {

// ---- Reads ----

Task<Result<Bytes>> FileIo::read(InodeNumber inode, std::uint64_t offset, std::uint32_t size,
                                 Access access) {
  CO_TRY_STATUS(lost_data_.check_lost(inode));
  for (;;) {
    // The pages of a file that may be mapped need the exclusive lock. While that lock is being
    // revoked, reads can share it.
    const bool is_revoked = access == Access::under_revoke && clerk_.releasing(inode_lock(inode)) &&
                            clerk_.held(inode_lock(inode)) == Mode::exclusive;
    const bool exclusive = open_files_.may_be_mapped(inode) && !is_revoked;
    Task<Result<DataHolds::Hold>> holding =
        exclusive && access == Access::normal
            ? holds_.hold_with_readers(inode)
            : holds_.hold_data(inode, exclusive ? Mode::exclusive : Mode::shared, access);
    CO_TRY(const DataHolds::Hold hold, co_await holding);
    CO_TRY_STATUS(lost_data_.check_lost(inode));
    // Such a handle may have been opened during the wait for the shared lock.
    if (!exclusive && open_files_.may_be_mapped(inode) && access == Access::normal) continue;
    if (files_[inode].handles().runners > 0) {
      CO_TRY_STATUS(co_await open_files_.check_program(inode));
    }
    // Refilling a few pages costs little, and their reader may be polling for the writer.
    constexpr std::uint32_t many_pages = 64u << 10;  // in bytes
    if (size >= many_pages) clerk_.used_unseen(inode_lock(inode));
    co_return co_await read_held(inode, offset, size, Destination::page_cache);
  }
}

Task<Result<Bytes>> FileIo::read_direct(InodeNumber inode, std::uint64_t offset,
                                        std::uint32_t size) {
  CO_TRY_STATUS(lost_data_.check_lost(inode));
  const LockName lock = inode_lock(inode);
  std::optional<Pin> pin = clerk_.try_local(lock, Mode::shared);
  // A write-back or an fsync keeps its exclusive pin while it waits for the disk. Data that are in
  // memory need not wait with it, because every operation changes them in one step.
  if (!pin && clerk_.usable() && clerk_.held(lock) == Mode::exclusive) {
    if (std::optional<Bytes> bytes = data_cache_.read_if_cached(inode, offset, size)) {
      rarely<"fs: cached data are read beside an exclusive pin">();
      cut_to_anticipated_size(inode, offset, *bytes);
      co_return *std::move(bytes);
    }
  }
  if (!pin && size > 0 && offset < file_size_max && ranged_files_.applies(inode, Mode::shared)) {
    Result<Bytes> bytes = co_await ranged_files_.read(inode, offset, size);
    if (bytes) cut_to_anticipated_size(inode, offset, *bytes);
    if (bytes || bytes.error().code != Errc::again) co_return bytes;
  }
  if (!pin) {
    CO_TRY(pin, co_await clerk_.acquire(lock, Mode::shared));
    CO_TRY_STATUS(lost_data_.check_lost(inode));
  }
  co_return co_await read_held(inode, offset, size, Destination::application);
}

Task<Result<Bytes>> FileIo::read_held(InodeNumber inode, std::uint64_t offset, std::uint32_t size,
                                      Destination destination) {
  Task<Result<Bytes>> reading = data_cache_.read(inode, offset, size, destination);
  auto bytes = co_await reading;
  if (bytes) cut_to_anticipated_size(inode, offset, *bytes);
  co_return bytes;
}

// A truncation that waits for this read may have been answered meanwhile.
void FileIo::cut_to_anticipated_size(InodeNumber inode, std::uint64_t offset, Bytes& bytes) const {
  const File& file = files_[inode];
  if (!file.anticipated_size()) return;
  const std::uint64_t left = std::max(*file.anticipated_size(), offset) - offset;
  if (left < bytes.size()) bytes.resize(left);
}

// ---- Writes ----

// On a full disk, the first pass finds out whether the write can do without new space. Only the
// second one searches for space, which needs all mounts.
Task<Result<WriteReply>> FileIo::write(Write call) {
  const InodeNumber inode = call.inode;
  QuotaDemand demand = shares_.demand(call.request);
  for (bool searches = false, lacks_inode = false, has_passed = false;;) {
    CO_TRY_STATUS(lost_data_.check_lost(inode));
    if (call.data.empty()) co_return WriteReply();
    if (lacks_inode) CO_TRY_STATUS(co_await free_space_.wait_for_host_inode());

    // 1. Space in the quota, on the disk and in memory.
    CO_TRY_STATUS(co_await shares_.obtain(demand));
    const std::uint64_t pages = page_up(call.offset % format::block_size + call.data.size());
    const Status has_space = co_await reserve_space(call, pages, searches);
    if (!has_space) {
      if (searches || has_space.error().code != Errc::no_space) co_return fail(has_space.error());
      if (call.access == Access::normal) CO_TRY_STATUS(co_await ranged_files_.write_out(inode));
    }
    const auto under_way = free_space_.count_write(has_space ? pages : 0);
    if (budget_.is_exceeded()) {
      CO_TRY_STATUS(co_await change_gate_.wait_while_too_dirty(inode, call.access));
    }

    // 2. The locks: a byte range, the pin of a running write_behind(), or a hold of its own.
    CO_TRY(const Pin freeze_pin, co_await change_gate_.hold_freeze_lock(inode, call.access));
    const bool is_plain =
        call.access == Access::normal && has_space && !call.durable && !lease_.is_redoing();
    if (is_plain && goes_under_ranges(call)) {
      const Status done =
          co_await ranged_files_.write(inode, call.offset, call.data, call.request, demand);
      if (done) journal_.written_under_range(inode, call.request);
      if (done) co_return WriteReply{call.offset, call.data.size()};
      if (done.error().code == Errc::needs_share) continue;
      if (done.error().code != Errc::again) co_return fail(done.error());
    }
    while (is_plain && may_join_write_behind(call) &&
           !write_behind_.has_room(files_[inode], call.data.size())) {
      co_await write_behind_.next_change();
    }
    std::optional<DataHolds::Hold> hold;
    if (!is_plain || !may_join_write_behind(call)) {
      CO_TRY(auto&& own, co_await holds_.hold_data(inode, Mode::exclusive, call.access));
      hold.emplace(std::move(own));
    }

    // 3. The bytes.
    CO_TRY_STATUS(lost_data_.check_lost(inode));
    CO_TRY(const BlockRef block, co_await loader_.load_named(inode));
    if (hold && is_plain && call.kind == Write::Kind::at_offset && !has_passed &&
        ranged_files_.should_pass_lock_on(inode, block)) {
      rarely<"fs: a writer passes the whole lock on unused">();
      has_passed = true;
      clerk_.left_unused(inode_lock(inode));
      hold.reset();
      clerk_.give_back(inode_lock(inode));
      continue;
    }
    CO_TRY(const std::uint64_t offset, place_in_file(call, block));
    if (call.data.empty()) co_return WriteReply{offset};
    if (!has_space) {
      CO_TRY(searches, co_await needs_new_space(inode, offset, call.data.size()));
      if (searches) continue;
    }
    const std::uint64_t size = files_.view(block.bytes()).size();
    if (!demand.cover_growth(block, size, offset + call.data.size())) continue;
    if (hold && writer_.may_lack_host_inode(block, std::max(size, offset + call.data.size()))) {
      const Status reserved = co_await reserve_host_inode(call, block, offset);
      const bool may_search = call.access == Access::normal && !std::exchange(lacks_inode, true);
      if (!reserved && reserved.error().code == Errc::no_space && may_search) continue;
      CO_TRY_STATUS(reserved);
    }
    co_return co_await take_bytes(call, block, offset, hold, demand);
  }
}

// The kernel cannot invalidate its pages until this write is answered. So the disk is not asked for
// space while the lease runs out, nor for a mapping whose lock is being revoked.
Task<Status> FileIo::reserve_space(const Write& call, std::uint64_t bytes, bool searches) {
  const bool under_revoke = call.access == Access::under_revoke;
  const bool is_mapped = call.kind == Write::Kind::mapped;
  if (under_revoke &&
      (!clerk_.usable() || (is_mapped && clerk_.releasing(inode_lock(call.inode))))) {
    free_space_.take_unchecked(bytes);
    return Task<Status>::ready();
  }
  if (searches) return free_space_.wait_for_space(bytes);
  return under_revoke ? free_space_.take_space(bytes) : free_space_.try_for_space(bytes);
}

// It leaves out the writes for which reserve_space() checks nothing.
Task<Status> FileIo::reserve_host_inode(const Write& call, BlockRef block, std::uint64_t offset) {
  const bool is_flushed_by_revoke =
      call.kind == Write::Kind::mapped && clerk_.releasing(inode_lock(call.inode));
  if (call.access != Access::normal && (!clerk_.usable() || is_flushed_by_revoke)) {
    co_return Status();
  }
  const FileRef file = files_.get(call.inode);
  const std::uint64_t size = files_.view(block.bytes()).size(), end = offset + call.data.size();
  if (end > size) CO_TRY_STATUS(co_await writer_.clear_tail(*file, block));
  const disk::Extent written{offset, call.data.size()};
  co_return co_await writer_.reserve_host_inode(*file, block, std::max(size, end), written);
}

bool FileIo::goes_under_ranges(const Write& call) const {
  return call.kind == Write::Kind::at_offset &&
         ranged_files_.applies(call.inode, Mode::exclusive) &&
         !is_too_big(call.offset, call.data.size());
}

// Returns the offset at which the data go. Those of a mapping are cut off at the end of the file.
Result<std::uint64_t> FileIo::place_in_file(Write& call, const BlockRef& block) const {
  TRY_STATUS(check_regular(block));
  const std::uint64_t end = files_.view(block.bytes()).size();
  const std::uint64_t offset = call.kind == Write::Kind::append ? end : call.offset;
  const std::uint64_t left = std::max(end, offset) - offset;
  if (call.kind == Write::Kind::mapped && call.data.size() > left) {
    call.data = call.data.slice(0, left);
  }
  if (!call.data.empty() && is_too_big(offset, call.data.size())) return fail(Errc::file_too_big);
  return offset;
}

// Bytes that were preallocated or are overwritten need none, unless a snapshot needs the old ones.
Task<Result<bool>> FileIo::needs_new_space(InodeNumber inode, std::uint64_t offset,
                                           std::uint64_t length) {
  const bool keeps_old = co_await has_snapshots(disk_);
  CO_TRY(const bool is_placed, co_await extents_.has_places(inode, offset, offset + length));
  co_return keeps_old || !is_placed;
}

// Without a `hold`, the write runs under the pin of write_behind(), and never waits.
Task<Result<WriteReply>> FileIo::take_bytes(Write& call, const BlockRef& block,
                                            std::uint64_t offset,
                                            std::optional<DataHolds::Hold>& hold,
                                            QuotaDemand& demand) {
  const InodeNumber inode = call.inode;
  const FileRef file = files_.get(inode);
  const bool is_mapped = call.kind == Write::Kind::mapped;
  // A file whose writes the disk has refused accepts no more until a retry succeeds.
  if (hold && !is_mapped && wants_early_write(block, *file) &&
      file->data().bytes() >= write_behind_.window()) {
    CO_TRY_STATUS(co_await writer_.write_early(inode));
  }
  if (hold && !is_mapped && would_strand_delta(*file, call.data.size())) {
    CO_TRY_STATUS(co_await committer_.commit(inode, Reason::order));
  }
  if (!journal_.may_take_effect(call.request)) co_return fail(Errc::interrupted);
  WriteReply reply{offset, call.data.size()};
  // Most files have no extended attributes, so kill_privileges() can usually be skipped.
  const bool has_xattrs = InodeView(block.bytes()).xattr_block() != 0;
  if (hold && (call.by != nullptr || (!is_mapped && has_xattrs))) {
    const std::uint32_t mode = InodeView(block.bytes()).mode();
    CO_TRY_STATUS(co_await attributes_.kill_privileges(inode, block, call.by, call.request));
    reply.changed_mode = InodeView(block.bytes()).mode() != mode;
  }
  if (hold && Expectations::is_contradicted(block, offset, call.data.view())) {
    CO_TRY(const EditableInode editable, co_await committer_.make_editable(block));
    CO_TRY_STATUS(co_await expectations_.withdraw_for_write(editable, offset, call.data));
  }
  const std::uint64_t size = files_.view(block.bytes()).size();
  auto entry = journal_.begin(CallKind::write, call.request, {block});
  entry.flags = call.kind == Write::Kind::append ? 1 : 0;
  entry.offset = offset;
  entry.data = call.data;
  CO_TRY_STATUS(co_await writer_.write(*file, block, offset, std::move(call.data)));
  journal_.end(entry);
  entry.data = {};
  reply.size = std::max(size, offset + reply.written);
  if (reply.size > size) {
    clerk_.notices().announce({raw(inode), lock::FileChangeKind::grown, reply.size});
  }
  file->keep(demand.take());
  lost_data_.note_written(inode);
  if (!hold) {
    CHECK(writing_behind_.contains(inode));
    write_behind_.written(inode);
  } else if (call.durable) {
    CO_TRY_STATUS(co_await make_write_durable(inode));
  } else if (wants_early_write(block, *file)) {
    // The file has taken the bytes, so errors are ignored: they would make the writer repeat them.
    if (call.access == Access::under_revoke || lease_.is_stopping() || lease_.is_redoing()) {
      (void)co_await writer_.write_early(inode);
    } else {
      // A write that joins cannot remove privileges. None can be added while the pin lasts.
      const bool may_have_privileges =
          (is_mapped && has_xattrs) || (InodeView(block.bytes()).mode() & (S_ISUID | S_ISGID)) != 0;
      tasks_.spawn(write_behind(inode, std::move(hold->pin), !may_have_privileges));
    }
  }
  co_return reply;
}

Task<Result<WriteReply>> FileIo::write_mapped(Write call) {
  CO_TRY_STATUS(lost_data_.check_lost(call.inode));
  Task<Result<WriteReply>> writing = write(call);
  const Result<WriteReply> written = co_await writing;
  if (!written && (written.error().code == Errc::no_space || written.error().code == Errc::io)) {
    CO_TRY_STATUS(co_await lose_mapped_page(call.inode, written.error().code, call.access));
  }
  co_return written;
}

// The inode is cached only if its lock was held to the end. The redo checks who has had it since.
Result<WriteReply> FileIo::keep_page(Write call) {
  const BlockRef block = inodes_.find(call.inode);
  if (!lease_.is_lost() || !journal_.has_journal() || !block ||
      !lost_data_.check_lost(call.inode)) {
    return fail(Errc::lost);
  }
  const Result<std::uint64_t> offset = place_in_file(call, block);
  if (!offset) return fail(Errc::lost);
  if (call.data.empty()) return WriteReply{*offset};
  rarely<"journal: a page of a lost lease is kept">();
  auto entry = journal_.begin(CallKind::write, 0, {block});
  entry.offset = *offset;
  entry.data = call.data;
  const FileRef file = files_.get(call.inode);
  file->touch(InodeView(block.bytes()));
  journal_.end(entry);
  return WriteReply{*offset, call.data.size()};
}

// The kernel does not write the page again, and reports the error only on this machine.
Task<Status> FileIo::lose_mapped_page(InodeNumber inode, Errc cause, Access access) {
  CO_TRY(const DataHolds::Hold hold, co_await holds_.hold_data(inode, Mode::exclusive, access));
  CO_TRY(const BlockRef block, co_await loader_.load_named(inode));
  CO_TRY_STATUS(files_.check_handles(block));
  CO_TRY(const EditableInode editable, co_await committer_.make_editable(block));
  CO_TRY_STATUS(co_await refusals_.mark_lost(editable, cause));
  lost_data_.note_reported(block);
  lost_data_.count_loss(cause);
  co_return Status();
}

Status FileIo::check_regular(const BlockRef& block) const {
  TRY_STATUS(files_.check_handles(block));
  return InodeView(block.bytes()).is_regular() ? Status() : fail(Errc::invalid);
}

bool FileIo::is_too_big(std::uint64_t offset, std::uint64_t length) const {
  const std::uint64_t longest = std::min(file_size_max, free_space_.segment_max());
  return offset > longest || length > longest - offset;
}

// Writes a large file's data after the writer has had its reply, and those of the writes that join,
// until anybody else wants the lock. Data that fail stay dirty, and a later write or fsync reports
// the error.
Task<void> FileIo::write_behind(InodeNumber inode, Pin exclusive, bool may_be_joined) {
  if (may_be_joined) writing_behind_.insert(inode);
  co_await yield_to(world_.executor);
  Result<BlockRef> block = fail(Errc::lost);
  if (!lease_.is_lost()) block = co_await writer_.prepare_early_write(inode);
  if (block) {
    const FileRef file = files_.get(inode);
    Task<Status> sending = write_behind_.run(*file, *std::move(block), [this, inode] {
      return clerk_.is_undisputed(inode_lock(inode)) && !budget_.awaits_snapshot();
    });
    (void)co_await sending;
  }
  writing_behind_.erase(inode);
  budget_.wake_throttled();
  // Without this flush, a writer that is faster than the disk would leave more for each flush, and
  // finally for the freeze.
  if (!lease_.is_lost() && budget_.awaits_snapshot()) (void)co_await disk_.flush_retained();
  exclusive.drop();
}

// Whether a write can be done under the pin of write_behind(), where it must not wait for the disk.
// To queue for the lock instead would drain the window.
bool FileIo::may_join_write_behind(const Write& call) {
  const InodeNumber inode = call.inode;
  if (!writing_behind_.contains(inode) || !clerk_.is_undisputed(inode_lock(inode)) ||
      budget_.awaits_snapshot()) {
    return false;
  }
  const BlockRef block = inodes_.find(inode);
  if (!block || !loader_.has_expected_generation(inode, block)) return false;
  const std::uint64_t size = files_.view(block.bytes()).size();
  const std::uint64_t offset = call.kind == Write::Kind::append ? size : call.offset;
  if (expectations_.needs_check(block, offset, offset + call.data.size()) ||
      Expectations::is_contradicted(block, offset, call.data.view())) {
    return false;
  }
  const bool grows = call.kind == Write::Kind::append || call.offset > size ||
                     call.data.size() > size - call.offset;
  // In a tree with a quota, the first write beyond the size in the inode may need
  // DataWriter::list_tail() before its data are sent to the disk.
  const InodeView view(block.bytes());
  const bool is_listed = view.quota_id() == QuotaId::none || size > view.size();
  return !grows || (is_listed && files_.has_clean_tail(inode));
}

// Makes a write durable under the lock that it holds. Calling fsync() could deadlock: it would ask
// for the lock again, and a pending revoke does not end before the write is answered. Requires: the
// inode is held exclusively.
Task<Status> FileIo::make_write_durable(InodeNumber inode) {
  const Result<bool> is_durable = co_await commit_for_fsync(inode);
  Status done;
  if (!is_durable) done = fail(is_durable.error());
  if (done && !*is_durable) done = co_await log_.sync_all();
  if (done) done = lost_data_.check_lost(inode);
  if (done || done.error().code == Errc::no_space) co_return done;
  // Not Errc::lost: the write would be made a second time.
  co_return fail(Errc::io, done.error().message());
}

// ---- Holes ----

Task<Status> FileIo::fallocate(InodeNumber inode, std::uint64_t offset, std::uint64_t length,
                               std::uint32_t mode, const Unprivileged* by, Access access,
                               std::uint64_t request) {
  return shares_.with_demand(request, [=, this](QuotaDemand& demand) {
    return try_fallocate(inode, offset, length, mode, by, access, request, demand);
  });
}

Task<Status> FileIo::try_fallocate(InodeNumber inode, std::uint64_t offset, std::uint64_t length,
                                   std::uint32_t mode, const Unprivileged* by, Access access,
                                   std::uint64_t request, QuotaDemand& demand) {
  constexpr std::uint32_t keep = FALLOC_FL_KEEP_SIZE, punch = FALLOC_FL_PUNCH_HOLE,
                          zero = FALLOC_FL_ZERO_RANGE;
  CO_TRY_STATUS(lost_data_.check_lost(inode));
  if (mode != 0 && mode != keep && mode != (punch | keep) && (mode | keep) != (zero | keep)) {
    co_return fail(Errc::not_supported);
  }
  if (length == 0) co_return fail(Errc::invalid);
  const bool preallocates = (mode & punch) == 0;
  bool may_be_in_tree = true;
  if (const BlockRef cached = preallocates ? inodes_.find(inode) : BlockRef()) {
    may_be_in_tree = InodeView(cached.bytes()).quota_id() != QuotaId::none;
    // Check the quota before the disk. A request that the quota refuses anyway should not make all
    // mounts search for free space.
    CO_TRY_STATUS(cover_preallocation(cached, offset, length, (mode & keep) != 0, demand));
  }
  // When a file is removed or emptied, its quota gets the space back at once, but the disk gets it
  // only when the discard has run. Writes are too slow to overtake the discards. A large
  // fallocate(2) is not, so it waits for them.
  if (preallocates && access == Access::normal && may_be_in_tree && length > format::small_limit) {
    co_await orphans_.wait_for_discards();
  }
  Status has_space;
  if (preallocates) {
    // The disk is asked now: if the space were not there after the hole is made, the data are gone.
    if ((mode & zero) != 0) free_space_.expire_estimate();
    const bool may_wait = access == Access::normal || clerk_.usable();
    Task<Status> taking =
        may_wait ? free_space_.wait_for_space(length) : free_space_.take_space(length);
    has_space = co_await taking;
    if (!has_space && has_space.error().code != Errc::no_space) co_return has_space;
  }
  CO_TRY_STATUS(co_await change_gate_.wait_while_too_dirty(inode, access));
  CO_TRY(const Pin freeze_pin, co_await change_gate_.hold_freeze_lock(inode, access));
  CO_TRY(const DataHolds::Hold hold, co_await holds_.hold_data(inode, Mode::exclusive, access));
  CO_TRY_STATUS(lost_data_.check_lost(inode));
  CO_TRY(const BlockRef block, co_await loader_.load_named(inode));
  CO_TRY_STATUS(check_regular(block));
  const std::uint64_t longest =
      preallocates ? std::min(file_size_max, free_space_.segment_max()) : file_size_max;
  if (offset > longest || length > longest - offset) co_return fail(Errc::file_too_big);
  const std::uint64_t end = offset + length;
  if (preallocates)
    CO_TRY_STATUS(cover_preallocation(block, offset, length, (mode & keep) != 0, demand));
  // Space that the file has there already is not needed again, unless the range is zeroed and a
  // snapshot needs the old contents.
  if (!has_space) {
    const bool is_needed = co_await has_snapshots(disk_);
    if (is_needed && (mode & zero) != 0) co_return has_space;
    const Attributes now = files_.view(block.bytes()).attributes();
    const std::uint64_t has = now.is_lasting ? std::min(now.blocks * 512, now.size) : 0;
    const std::uint64_t wanted = disk::lacking({offset, length}, has, now.size);
    if (wanted > 0) CO_TRY_STATUS(co_await free_space_.take_space(wanted));
  }
  if (access == Access::normal) {
    const auto purpose = preallocates ? FreeSpace::Purpose::change : FreeSpace::Purpose::removal;
    CO_TRY_STATUS(co_await free_space_.take_space_for_copy(block, purpose));
  }
  if (!journal_.may_take_effect(request)) co_return fail(Errc::interrupted);
  CO_TRY(const EditableInode editable, co_await committer_.make_editable(block));
  CO_TRY_STATUS(co_await attributes_.kill_privileges(inode, block, by, request));
  auto entry = journal_.begin(CallKind::allocate, request, {block});
  entry.flags = mode;
  entry.offset = offset;
  entry.length = length;
  files_.data_change(inode);
  if ((mode & (punch | zero)) != 0) {
    CO_TRY_STATUS(co_await extents_.punch(editable, offset, end));
  }
  if (preallocates) {
    const bool grows = (mode & keep) == 0 && end > files_.view(block.bytes()).size();
    CO_TRY_STATUS(co_await extents_.preallocate(editable, offset, end, (mode & keep) != 0));
    if (grows) clerk_.notices().announce({raw(inode), lock::FileChangeKind::grown, end});
    files_.get(inode)->keep(demand.take());
  }
  journal_.end(entry);
  // With O_DSYNC ext4 and XFS make it durable. The kernel sends no fsync after it, as for a write.
  if (files_[inode].handles().synchronous_writers > 0)
    CO_TRY_STATUS(co_await make_write_durable(inode));
  budget_.wake_flusher();
  co_return Status();
}

// A quota counts the sizes of files, so it would miss space that is preallocated beyond the last
// page of a file. In a tree with a quota, such a request fails with Errc::not_supported.
Status FileIo::cover_preallocation(const BlockRef& block, std::uint64_t offset,
                                   std::uint64_t length, bool keeps_size,
                                   QuotaDemand& demand) const {
  const bool is_in_tree = InodeView(block.bytes()).quota_id() != QuotaId::none;
  if (is_too_big(offset, length)) return {};
  const std::uint64_t size = files_.view(block.bytes()).size(), end = offset + length;
  // A redo can meet the size to which a later call has cut the file, and repeats that call too.
  if (is_in_tree && keeps_size && end > page_up(size)) {
    return lease_.is_redoing() ? Status() : fail(Errc::not_supported);
  }
  // Outside a tree this releases what was reserved before the file left one.
  return demand.cover_growth(block, size, end) ? Status() : fail(Errc::needs_share);
}

Task<Result<std::uint64_t>> FileIo::seek(InodeNumber inode, std::uint64_t offset, bool hole,
                                         Access access) {
  CO_TRY_STATUS(lost_data_.check_lost(inode));
  CO_TRY(const DataHolds::Hold hold, co_await holds_.hold_data(inode, Mode::shared, access));
  CO_TRY_STATUS(lost_data_.check_lost(inode));
  CO_TRY(const BlockRef block, co_await loader_.load_named(inode));
  CO_TRY_STATUS(check_regular(block));
  co_return co_await extents_.seek_data(inode, offset, hole);
}

// ---- fsync ----

// See LostData::report_marked(). This adopts a delta too. Requires: the inode's lock is held.
Task<Result<bool>> FileIo::report_marked(InodeNumber inode) {
  CO_TRY(const BlockRef block, co_await adoption_.load(inode));
  CO_TRY_STATUS(lost_data_.report_loss(inode));
  co_return lost_data_.report_marked(block);
}

// Returns whether the commit's record is durable already. So are then all that the file has sent to
// the disk and all earlier records, and a sync of the log would only wait for the records of
// others. Requires: the inode is held exclusively, so that no other call logs a record of it.
Task<Result<bool>> FileIo::commit_for_fsync(InodeNumber inode) {
  const FileRef file = files_.get(inode);
  const LogPosition before = log_.end();
  CO_TRY_STATUS(co_await committer_.commit(inode, Reason::fsync));
  const bool is_durable = before < file->last_record() && file->last_record() <= log_.durable();
  co_return is_durable;
}

// Returns whether nothing is left to flush.
Task<Result<bool>> FileIo::write_for_fsync(InodeNumber inode, bool data_only) {
  if (data_only) {
    CO_TRY(const Pin pin, co_await clerk_.acquire(inode_lock(inode), Mode::exclusive));
    CO_TRY(const bool is_rewritten, co_await report_marked(inode));
    CO_TRY(const bool is_written, co_await writer_.write_placed_data(inode));
    if (is_written && !is_rewritten) co_return false;
  }
  // The commit's log space comes from the reserve. It queues with the other operations all the
  // same, because it would starve them otherwise.
  CO_TRY(wal::Reservation turn, co_await change_gate_.wait_for_log_space());
  CO_TRY(const Pin pin, co_await clerk_.acquire(inode_lock(inode), Mode::exclusive));
  turn = {};
  CO_TRY(const bool is_rewritten, co_await report_marked(inode));
  CO_TRY(const bool is_durable, co_await commit_for_fsync(inode));
  if (!is_rewritten) co_return is_durable;
  CO_TRY_STATUS(co_await log_.sync_all());
  CO_TRY(const BlockRef block, co_await inodes_.load(inode));
  CO_TRY_STATUS(co_await refusals_.unmark_lost(block));
  co_return false;
}

Task<Status> FileIo::flush_for_fsync(bool data_only) {
  if (!data_only || log_.durable() < log_.end()) co_return co_await log_.sync_all();
  // The disk client may have kept failed writes in order to retry them. If the lease has ended, it
  // has dropped them instead, so the lease is checked again after the flush.
  CO_TRY_STATUS(co_await disk_.flush_retained());
  if (lease_.is_lost()) co_return fail(Errc::lost);
  co_return Status();
}

Task<Status> FileIo::fsync(InodeNumber inode, bool data_only) {
  const std::uint64_t writes = files_.authors().writes();
  const JournalWriter::Moment began = journal_.now();
  CO_TRY_STATUS(lost_data_.report_loss(inode));
  CO_TRY_STATUS(co_await ranged_files_.write_out(inode));
  // Another mount may have changed the file. It makes that durable before it releases the lock, or
  // the lock brings the changes here, or the inode says that they are lost.
  // Times that are left under ranges are logged when this request revokes those. To commit them
  // under the exclusive lock instead would make the writers of a file take turns.
  bool is_rewritten = false;
  if (!files_[inode].is_dirty() || files_[inode].state() == File::State::ranged) {
    Pin pin;
    if (clerk_.held(inode_lock(inode)) == Mode::none || files_.keeps_delta(inode) ||
        !inodes_.find(inode)) {
      CO_TRY(pin, co_await clerk_.acquire(inode_lock(inode), Mode::shared));
    }
    CO_TRY(is_rewritten, co_await report_marked(inode));
  }
  bool is_durable = false;
  if (is_rewritten || files_.needs_commit(inode)) {
    CO_TRY(is_durable, co_await write_for_fsync(inode, data_only));
  }
  // The lease may have gone meanwhile, and the data with it.
  CO_TRY_STATUS(lost_data_.check_lost(inode));
  if (!is_durable) CO_TRY_STATUS(co_await flush_for_fsync(data_only));
  files_.authors().synced(inode, writes);
  journal_.synced(inode, began);
  co_return Status();
}

}  // namespace plumeria::fs
