// Operations on open files and their data.
#include <absl/cleanup/cleanup.h>
#include <fcntl.h>
#include <linux/falloc.h>
#include <sys/stat.h>

#include <algorithm>

#include "base/check.h"
#include "base/fault.h"
#include "base/rare.h"
#include "disk/lacking.h"
#include "fs/data/data.h"
#include "fs/data/data_steps.h"
#include "fs/data/fallocate.h"
#include "fs/file_system.h"

namespace plumeria::fs {
namespace {

using format::InodeView;

// With so many dirty bytes in one file the disk has refused some, and it takes no more before the
// next try has succeeded.
constexpr std::uint64_t write_behind_max = 2 * io_size_max;

bool opens_for_writing(std::uint32_t flags) { return (flags & O_ACCMODE) != O_RDONLY; }

}  // namespace

HandleId FileSystem::add_handle(InodeNumber inode, std::uint64_t generation, std::uint32_t flags) {
  Handle handle;
  handle.id = HandleId{next_handle_++};
  handle.inode = inode;
  handle.generation = generation;
  handle.writable = opens_for_writing(flags);
  handle.writes_synchronously = handle.writable && (flags & O_DSYNC) != 0;
  FileState& file = core_.file(inode);
  file.generation = generation;
  ++file.handles;
  if (handle.writable) ++file.writers;
  if (handle.writes_synchronously) ++file.synchronous_writers;
  handles_.emplace(handle.id, handle);
  return handle.id;
}

Task<Result<HandleId>> FileSystem::open(InodeNumber inode, std::uint32_t flags) {
  CO_TRY_STATUS(check_lost(inode));
  // With a writer here, pages may be cached only under the exclusive lock; so it is had before the
  // first store can happen.
  const bool exclusive =
      opens_for_writing(flags) && !planted(Fault::fuse_pages_under_shared_with_writer);
  const Mode mode = exclusive ? Mode::exclusive : Mode::shared;
  auto pin = co_await core_.clerk.acquire(inode_lock(inode), mode);
  if (!pin) co_return fail(std::move(pin).error());
  CO_TRY_STATUS(check_lost(inode));
  auto block = co_await load_named(inode);
  if (!block) co_return fail(std::move(block).error());
  CO_TRY_STATUS(core_.check_handles(*block));
  co_return add_handle(inode, InodeView(block->bytes()).generation(), flags);
}

Task<Status> FileSystem::release(HandleId id) {
  const auto entry = handles_.find(id);
  if (entry == handles_.end()) co_return fail(Errc::bad_handle);
  const Handle handle = entry->second;
  handles_.erase(entry);
  FileState& file = core_.file(handle.inode);
  CHECK(file.handles > 0);
  if (handle.writable) --file.writers;
  if (handle.writes_synchronously) --file.synchronous_writers;
  if (--file.handles == 0) {
    file.open_pin.drop();
    file.lost = false;
    file.generation = 0;
    if (std::exchange(file.reclaim_on_close, false)) {
      orphans_.look_at(Orphan{OrphanKind::inode, raw(handle.inode)});
    }
    core_.forget_if_idle(handle.inode);
  }
  co_return Status();
}

// Operations without a pin exclude each other as pins do, and the write-back, which clears what it
// has written.
bool FileSystem::may_run_unpinned(InodeNumber inode, Mode mode) const {
  if (writing_back_.contains(inode)) return false;
  const auto running = under_revoke_.find(inode);
  if (running == under_revoke_.end()) return true;
  return running->second.exclusive == 0 && mode == Mode::shared;
}

Task<Result<FileSystem::DataHold>> FileSystem::hold_data(InodeNumber inode, Mode mode,
                                                         Access access) {
  const LockName lock = inode_lock(inode);
  DataHold hold;
  while (access == Access::under_revoke) {
    CO_TRY_STATUS(co_await core_.clerk.wait_until_lease_lasts());
    if (core_.clerk.releasing(lock)) {
      // It was let through because the kernel forgets everything, and this revoke has begun since.
      if (!lock::covers(core_.clerk.held(lock), mode)) co_return fail(Errc::again);
      if (may_run_unpinned(inode, mode)) {
        rarely<"fs: a request is answered under a lock that is given up">();
        hold.under_revoke.emplace(*this, inode, mode);
        co_return hold;
      }
      co_await under_revoke_changed_.next();
      continue;
    }
    // No lock goes: the kernel is made to forget because the lease runs out, or has run out.
    if (auto pin = core_.clerk.try_local_to_forget(lock, mode)) {
      rarely<"fs: a request is answered because the lease runs out">();
      hold.pin = std::move(*pin);
      co_return hold;
    }
    if (is_lost_) co_return fail(Errc::lost);
    if (!lock::covers(core_.clerk.held(lock), mode)) {
      auto pin = co_await core_.clerk.acquire_unless_revoked(lock, mode);
      if (!pin && pin.error().code != Errc::again) co_return fail(std::move(pin).error());
      if (pin) {
        hold.pin = std::move(*pin);
        co_return hold;
      }
    }
    co_await sleep_for(core_.world, 1ms);
  }
  auto pin = co_await core_.clerk.acquire_unless_revoked(lock, mode);
  if (!pin) co_return fail(std::move(pin).error());
  hold.pin = std::move(*pin);
  co_return hold;
}

// A shared pin would not keep a downgrade waiting, and with an exclusive one each, the disk would
// get one read at a time. Once it is given, none joins while anybody else wants the lock.
Task<Result<FileSystem::DataHold>> FileSystem::hold_with_readers(InodeNumber inode) {
  FileState& file = core_.file(inode);
  std::shared_ptr<ReadersPin> readers = file.readers_pin.lock();
  const bool joins =
      readers && (!readers->pin || (*readers->pin && core_.clerk.is_undisputed(inode_lock(inode))));
  if (joins) {
    rarely<"fs: readers share an exclusive pin">();
  } else {
    file.readers_pin = readers = std::make_shared<ReadersPin>(core_.world.executor);
    tasks_.spawn(pin_for_readers(inode, readers));
  }
  if (!readers->pin) co_await readers->answered.next();
  if (!*readers->pin) co_return fail(readers->pin->error());
  DataHold hold;
  hold.with_readers = std::move(readers);
  co_return hold;
}

// A task of its own: the first reader may be done, and ask for other locks, while the pin stays.
Task<void> FileSystem::pin_for_readers(InodeNumber inode, std::shared_ptr<ReadersPin> readers) {
  readers->pin = co_await core_.clerk.acquire_unless_revoked(inode_lock(inode), Mode::exclusive);
  readers->answered.notify_all();
}

Task<Result<Bytes>> FileSystem::read(InodeNumber inode, std::uint64_t offset, std::uint32_t size,
                                     Access access) {
  CO_TRY_STATUS(check_lost(inode));
  for (;;) {
    // With a writer here pages need the exclusive lock. Readers can share one that is given up.
    const bool goes = access == Access::under_revoke && core_.clerk.releasing(inode_lock(inode)) &&
                      core_.clerk.held(inode_lock(inode)) == Mode::exclusive;
    const bool exclusive = has_writer(inode) && !goes;
    Task<Result<DataHold>> holding =
        exclusive && access == Access::normal
            ? hold_with_readers(inode)
            : hold_data(inode, exclusive ? Mode::exclusive : Mode::shared, access);
    auto hold = co_await holding;
    if (!hold) co_return fail(std::move(hold).error());
    CO_TRY_STATUS(check_lost(inode));
    // A writer may have come while we waited for the shared lock.
    if (!exclusive && has_writer(inode) && access == Access::normal) continue;
    auto bytes = co_await read_data(core_, inode, offset, size);
    // A truncation that waits for this read may have been answered meanwhile.
    const FileState* file = core_.find_file(inode);
    if (bytes && file != nullptr && file->promised_size) {
      const std::uint64_t left = std::max(*file->promised_size, offset) - offset;
      if (left < bytes->size()) bytes->resize(left);
    }
    co_return bytes;
  }
}

Task<Result<WriteReply>> FileSystem::write(InodeNumber inode, std::uint64_t offset,
                                           SharedBytes data, bool append, const Unprivileged* by,
                                           bool durable, Access access) {
  return write_as(append ? WriteKind::append : WriteKind::at_offset, inode, offset, std::move(data),
                  by, durable, access);
}

Task<Result<WriteReply>> FileSystem::write_mapped(InodeNumber inode, std::uint64_t offset,
                                                  SharedBytes data, Access access) {
  return write_as(WriteKind::mapped, inode, offset, std::move(data), nullptr, false, access);
}

// Sent back when a revoke of its inode begins: that waits for the request, and the file's data for
// the revoke.
Task<Status> FileSystem::wait_while_too_dirty(InodeNumber inode, Access access) {
  while (access == Access::normal && core_.dirty_bytes > dirty_data_max() && !is_lost_) {
    if (core_.clerk.revoking(inode_lock(inode))) co_return fail(Errc::again);
    wake_.notify_all();
    co_await clean_.next();
  }
  co_return Status();
}

Task<Result<WriteReply>> FileSystem::write_as(WriteKind kind, InodeNumber inode,
                                              std::uint64_t offset, SharedBytes data,
                                              const Unprivileged* by, bool durable, Access access) {
  CO_TRY_STATUS(check_lost(inode));
  WriteReply reply;
  if (data.empty()) co_return reply;
  Status has_space;
  // The kernel's pages stay until this is answered: so the disk is not asked while the lease runs
  // out, nor for a mapping whose lock goes.
  const bool under_revoke = access == Access::under_revoke;
  const std::uint64_t pages = page_up(offset % format::block_size + data.size());  // in bytes
  if (under_revoke && (!core_.clerk.usable() ||
                       (kind == WriteKind::mapped && core_.clerk.releasing(inode_lock(inode))))) {
    space_ -= std::min(space_, pages);
  } else {
    Task<Status> taking = under_revoke ? take_space(pages) : wait_for_space(pages);
    has_space = co_await taking;
    if (!has_space && has_space.error().code != Errc::no_space) co_return fail(has_space.error());
  }
  const std::uint64_t promised = has_space ? pages : 0;
  space_under_way_ += promised;
  const absl::Cleanup ended = [this, promised] { space_under_way_ -= promised; };
  if (is_half_dirty()) CO_TRY_STATUS(co_await wait_while_too_dirty(inode, access));
  CO_TRY(const Pin barrier, co_await hold_freeze_lock(inode, access));
  const std::uint64_t furthest = kind == WriteKind::append ? file_size_max : offset;
  const bool joins =
      !under_revoke && has_space && !durable && may_join_write_behind(inode, furthest, data.size());
  Task<Result<DataHold>> holding =
      joins ? Task<Result<DataHold>>::ready(DataHold()) : hold_data(inode, Mode::exclusive, access);
  auto hold = co_await holding;
  if (!hold) co_return fail(std::move(hold).error());
  CO_TRY_STATUS(check_lost(inode));
  auto block = co_await load_named(inode);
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
  const std::uint64_t longest = std::min(file_size_max, segment_max_);
  if (reply.offset > longest || data.size() > longest - reply.offset) {
    co_return fail(Errc::file_too_big);
  }
  // What was reserved, or is written over, needs none, if no snapshot needs what is there.
  if (!has_space) {
    const bool is_needed = co_await has_snapshots();
    if (is_needed) co_return fail(has_space.error());
    const std::uint64_t last = reply.offset + data.size();
    CO_TRY(const bool is_placed, co_await has_places(core_, inode, reply.offset, last));
    if (!is_placed) co_return fail(has_space.error());
  }
  if (const FileState* file = core_.find_file(inode);
      !joins && file != nullptr && kind != WriteKind::mapped &&
      file->dirty.bytes() >= write_behind_max && wants_early_write(block->bytes(), *file)) {
    CO_TRY_STATUS(co_await write_early(core_, inode));
  }
  reply.written = data.size();
  // Most files have no attributes, so this is decided here.
  const bool has_attributes = InodeView(block->bytes()).xattr_block() != 0;
  if (by != nullptr || (kind != WriteKind::mapped && has_attributes)) {
    const std::uint32_t mode = InodeView(block->bytes()).mode();
    CO_TRY_STATUS(co_await kill_privileges(inode, *block, by));
    reply.changed_mode = InodeView(block->bytes()).mode() != mode;
  }
  const bool was_dirty = core_.file(inode).is_dirty();
  CO_TRY_STATUS(co_await write_data(core_, *block, reply.offset, std::move(data)));
  if (!was_dirty && is_half_dirty()) wake_.notify_all();
  if (joins) {
    CHECK(writing_behind_.contains(inode));
  } else if (durable) {
    CO_TRY_STATUS(co_await commit_written(inode));
  } else if (const FileState& file = core_.file(inode); wants_early_write(block->bytes(), file)) {
    // The file has the bytes: an error now would make the writer repeat them.
    if (under_revoke || stopping_) {
      (void)co_await write_early(core_, inode);
    } else {
      tasks_.spawn(write_behind(inode, std::move(hold->pin)));
    }
  }
  co_return reply;
}

// The writer is answered first, and has his next bytes ready when these are on the disk. What
// fails stays dirty, for a write or an fsync that tells of it.
Task<void> FileSystem::write_behind(InodeNumber inode, Pin exclusive) {
  writing_behind_.insert(inode);
  co_await yield_to(core_.world.executor);
  if (!is_lost_) (void)co_await write_early(core_, inode);
  writing_behind_.erase(inode);
  // Else a writer who is faster than the disk leaves more for each flush, and last for the pause.
  if (!is_lost_ && awaits_snapshot()) (void)co_await core_.disk.flush_retained();
  exclusive.drop();
  clean_.notify_all();
}

// Whether a write can be done under the pin of write_behind(), in one step. Else who writes little
// at a time would take turns with the disk.
bool FileSystem::may_join_write_behind(InodeNumber inode, std::uint64_t offset,
                                       std::uint64_t length) {
  if (!writing_behind_.contains(inode) || !core_.clerk.is_undisputed(inode_lock(inode))) {
    return false;
  }
  const BlockRef block = core_.find_inode(inode);
  if (!block || !is_meant(inode, block)) return false;
  const InodeView view(block.bytes());
  const bool may_have_privileges =
      view.xattr_block() != 0 || (view.mode() & (S_ISUID | S_ISGID)) != 0;
  return !may_have_privileges &&
         may_write_meanwhile(core_, block.bytes(), core_.file(inode), offset, length);
}

// Under the lock of the write: fsync() would ask for it again, and if somebody else wants it, it
// does not go before the write is answered. Requires: the inode is held exclusively.
Task<Status> FileSystem::commit_written(InodeNumber inode) {
  // A lock that goes may be past the point where the log is made to say that its data are in place.
  const bool goes = core_.clerk.releasing(inode_lock(inode));
  const SmallData small = goes ? SmallData::flushed : SmallData::logged;
  Status done = co_await commit_data(core_, inode, small);
  clean_.notify_all();
  if (done) done = co_await core_.log.sync_all();
  if (done) done = check_lost(inode);
  if (done || done.error().code == Errc::no_space) co_return done;
  // Not Errc::lost: the write would be made a second time.
  co_return fail(Errc::io, done.error().message());
}

Task<Status> FileSystem::fallocate(InodeNumber inode, std::uint64_t offset, std::uint64_t length,
                                   std::uint32_t mode, const Unprivileged* by, Access access) {
  constexpr std::uint32_t keep = FALLOC_FL_KEEP_SIZE, punch = FALLOC_FL_PUNCH_HOLE,
                          zero = FALLOC_FL_ZERO_RANGE;
  CO_TRY_STATUS(check_lost(inode));
  if (mode != 0 && mode != keep && mode != (punch | keep) && (mode | keep) != (zero | keep)) {
    co_return fail(Errc::not_supported);
  }
  if (length == 0) co_return fail(Errc::invalid);
  const bool reserves = (mode & punch) == 0;
  Status has_space;
  if (reserves) {
    // The disk is asked now: if the space were not there after the hole is made, the data are gone.
    if ((mode & zero) != 0) space_ = 0;
    Task<Status> taking = access == Access::normal ? wait_for_space(length) : take_space(length);
    has_space = co_await taking;
    if (!has_space && has_space.error().code != Errc::no_space) co_return has_space;
  }
  CO_TRY_STATUS(co_await wait_while_too_dirty(inode, access));
  CO_TRY(const Pin barrier, co_await hold_freeze_lock(inode, access));
  auto hold = co_await hold_data(inode, Mode::exclusive, access);
  if (!hold) co_return fail(std::move(hold).error());
  CO_TRY_STATUS(check_lost(inode));
  CO_TRY(const BlockRef block, co_await load_named(inode));
  CO_TRY_STATUS(core_.check_handles(block));
  if (!InodeView(block.bytes()).is_regular()) co_return fail(Errc::invalid);
  const std::uint64_t longest = reserves ? std::min(file_size_max, segment_max_) : file_size_max;
  if (offset > longest || length > longest - offset) co_return fail(Errc::file_too_big);
  // What the file has there needs none, unless it is zeroed and a snapshot needs it.
  if (!has_space) {
    const bool is_needed = co_await has_snapshots();
    if (is_needed && (mode & zero) != 0) co_return has_space;
    const Attributes now = attributes_of(block.bytes(), core_.find_file(inode));
    const std::uint64_t has = now.is_lasting ? std::min(now.blocks * 512, now.size) : 0;
    const std::uint64_t wanted = disk::lacking({offset, length}, has, now.size);
    if (wanted > 0) CO_TRY_STATUS(co_await take_space(wanted));
  }
  const std::uint64_t end = offset + length;
  CO_TRY_STATUS(co_await kill_privileges(inode, block, by));
  if ((mode & (punch | zero)) != 0) {
    CO_TRY_STATUS(co_await punch_data(core_, inode, offset, end));
  }
  if (reserves) {
    CO_TRY_STATUS(co_await reserve_data(core_, inode, offset, end, (mode & keep) != 0));
  }
  // With O_DSYNC ext4 and XFS make it durable. The kernel sends no fsync after it, as for a write.
  if (core_.file(inode).synchronous_writers > 0) CO_TRY_STATUS(co_await commit_written(inode));
  wake_.notify_all();
  co_return Status();
}

Task<Result<std::uint64_t>> FileSystem::seek(InodeNumber inode, std::uint64_t offset, bool hole,
                                             Access access) {
  CO_TRY_STATUS(check_lost(inode));
  auto hold = co_await hold_data(inode, Mode::shared, access);
  if (!hold) co_return fail(std::move(hold).error());
  CO_TRY_STATUS(check_lost(inode));
  CO_TRY(const BlockRef block, co_await load_named(inode));
  CO_TRY_STATUS(core_.check_handles(block));
  if (!InodeView(block.bytes()).is_regular()) co_return fail(Errc::invalid);
  co_return co_await seek_data(core_, inode, offset, hole);
}

Task<Status> FileSystem::fsync(InodeNumber inode, bool data_only) {
  CO_TRY_STATUS(tell_of_loss(inode));
  if (const FileState* file = core_.find_file(inode); file != nullptr && file->is_dirty()) {
    bool written = false;
    if (data_only) {
      CO_TRY(const Pin pin, co_await core_.clerk.acquire(inode_lock(inode), Mode::exclusive));
      CO_TRY(written, co_await write_placed_data(core_, inode, options_.disk_is_remote));
    }
    if (!written) {
      // Its room comes from the reserve, but it queues with the others, whom it would keep out.
      CO_TRY(wal::Reservation turn, co_await wait_for_log_space());
      CO_TRY(const Pin pin, co_await core_.clerk.acquire(inode_lock(inode), Mode::exclusive));
      turn = {};
      CO_TRY_STATUS(co_await commit_data(core_, inode, SmallData::logged));
    }
    clean_.notify_all();
  } else if (core_.clerk.held(inode_lock(inode)) == Mode::none) {
    // Another mount may have changed it, and makes that durable before it gives the lock up.
    CO_TRY(const Pin pin, co_await core_.clerk.acquire(inode_lock(inode), Mode::shared));
  }
  // The lease may have gone meanwhile, and the data with it.
  CO_TRY_STATUS(check_lost(inode));
  if (!data_only || core_.log.durable() < core_.log.end()) co_return co_await core_.log.sync_all();
  // What the disk was to send again if need be has gone with the lease.
  CO_TRY_STATUS(co_await core_.disk.flush_retained());
  co_return is_lost_ ? fail(Errc::lost) : Status();
}

Task<Status> FileSystem::sync_everything() {
  const std::uint64_t reported = losses_reported_;  // Calls that overlap all report a loss.
  // Even a sync of an unchanged log would queue behind a write to a disk that is away.
  if (core_.log.durable() < core_.log.end() || !core_.dirty_files().empty()) {
    CO_TRY_STATUS(co_await commit_everything());
  }
  losses_reported_ = losses_noted_;
  const std::uint64_t count = losses_noted_ - reported;
  co_return count == 0 ? Status() : fail(Errc::io, absl::StrCat(count, " inodes lost changes"));
}

// What the disk refuses stays dirty.
Task<Status> FileSystem::commit_or_fail(InodeNumber inode) {
  const FileState* file = core_.find_file(inode);
  if (file == nullptr || !file->is_dirty()) co_return Status();
  CO_TRY(const Pin pin, co_await core_.clerk.acquire(inode_lock(inode), Mode::exclusive));
  CO_TRY_STATUS(co_await commit_data(core_, inode, SmallData::flushed));
  core_.forget_if_idle(inode);
  co_return Status();
}

}  // namespace plumeria::fs
