#include "file_system/fs/data/ranges/ranged_files.h"

#include <utility>

#include "lock_service/clerk/changes/notices.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

// In bytes: the least size of a large file, and the least dirty data of a stream.
constexpr std::uint64_t large_size = 256u << 10, stream_bytes = 1u << 20;

}  // namespace

std::shared_ptr<RangedFiles::Contended> RangedFiles::find(InodeNumber inode) const {
  const auto found = contended_.find(inode);
  return found == contended_.end() ? nullptr : found->second;
}

// ---- Reads and writes ----

// A write under a shared lock first has that released, as for an upgrade, and then comes back.
// Handles that write through the kernel's pages need the whole lock to cover those.
bool RangedFiles::applies(InodeNumber inode, Mode mode) const {
  const auto found = contended_.find(inode);
  if (found == contended_.end()) return false;
  const RangedFile& file = found->second->file;
  const bool has_ranges = static_cast<bool>(file.inode());
  const LockName name = inode_lock(inode);
  const bool lacks_lock =
      clerk_.held(name) == Mode::none || (mode == Mode::shared && clerk_.revoking(name));
  return lacks_lock && (!has_ranges || file.is_suited()) &&
         found->second->choice.wants_ranges(world_.clock.now(), has_ranges,
                                            mode == Mode::exclusive) &&
         !upcalls_.caches_writes(inode) && !files_.keeps_delta(inode);
}

bool RangedFiles::has_large_writer(InodeNumber inode, const BlockRef& block) const {
  const InodeView view(block.bytes());
  return files_[inode].handles().writers > 0 && suits_ranges(view) && view.size() >= large_size;
}

bool RangedFiles::should_pass_lock_on(InodeNumber inode, const BlockRef& block) const {
  if (!has_large_writer(inode, block) || files_.needs_commit(inode)) return false;
  if (!clerk_.is_revoked(inode_lock(inode)) || upcalls_.caches_writes(inode)) return false;
  const std::optional<TimePoint> granted_at = clerk_.time_of_revoked_grant(inode_lock(inode));
  const TimePoint now = world_.clock.now();
  const std::shared_ptr<Contended> contended = find(inode);
  RangeChoice choice = contended ? contended->choice : RangeChoice();
  if (!granted_at || choice.wants_ranges(now, /*has_ranges=*/false, /*is_write=*/true))
    return false;
  choice.lock_revoked(now, *granted_at, /*is_first_sign_enough=*/true);
  return choice.wants_ranges(now, /*has_ranges=*/false, /*is_write=*/true);
}

// Ranges consist of whole pages, as the data cache reads those. The first attempt leaves the end
// out if the size is unknown, because asking for it takes all higher bytes from the other mounts.
Task<Result<RangedFiles::Hold>> RangedFiles::hold(Contended* contended, std::uint64_t offset,
                                                  std::uint64_t length, Mode mode) {
  RangedFile& file = contended->file;
  const std::uint64_t end = offset + length;
  clerk::FileRangeUse use{inode_lock(file.number()), {page_down(offset), page_up(end) - 1}, mode};
  for (use.with_end = file.inode() && end > file.size();; use.with_end = true) {
    auto pin = co_await ranges_.acquire(use);
    if (!pin && pin.error().code == Errc::again) {
      contended->choice.ranges_lost(world_.clock.now(), lease_.store_time(), /*was_used=*/true);
    }
    if (!pin) co_return fail(std::move(pin).error());
    RangedFile::Turn turn = co_await file.take_turn(mode);
    data_cache_.granted(file.number(), /*is_intact=*/false);
    if (!file.inode() || (use.with_end && !file.knows_size())) {
      CO_TRY_STATUS(co_await file.load(use.with_end));
    }
    CO_TRY_STATUS(lost_data_.check_lost(file.number()));
    // The path of the whole lock reports a file that is gone.
    if (!file.is_suited() || !files_.check_handles(file.inode()) ||
        !loader_.has_expected_generation(file.number(), file.inode())) {
      rarely<"fs: a file no longer suits ranges">();
      co_return fail(Errc::again);
    }
    if (!use.with_end && end > file.size()) continue;
    Hold held{*std::move(pin), std::move(turn)};
    co_return std::move(held);
  }
}

Task<Result<Bytes>> RangedFiles::read(InodeNumber inode, std::uint64_t offset,
                                      std::uint32_t length) {
  const std::shared_ptr<Contended> contended = find(inode);
  CO_TRY(const Hold held, co_await hold(contended.get(), offset, length, Mode::shared));
  rarely<"fs: a file is read under a range">();
  for (;;) {
    const BlockRef block = contended->file.inode();
    auto bytes = co_await data_cache_.read(inode, offset, length, Destination::application, block);
    // A commit may have moved the size from the File into a newer copy of the inode.
    const bool is_outdated = &*block != &*contended->file.inode();
    if (!bytes || bytes->size() == length || !is_outdated) co_return bytes;
  }
}

Task<Status> RangedFiles::write(InodeNumber inode, std::uint64_t offset, SharedBytes data,
                                std::uint64_t request, QuotaDemand& demand) {
  const std::shared_ptr<Contended> contended = find(inode);
  RangedFile& file = contended->file;
  if (file.is_too_dirty(data.size())) {
    CO_TRY_STATUS(co_await file.make_room(data.size()));
    if (!applies(inode, Mode::exclusive)) co_return fail(Errc::again);
  }
  CO_TRY(const Hold held, co_await hold(contended.get(), offset, data.size(), Mode::exclusive));
  if (Expectations::is_contradicted(file.inode(), offset, data.view())) co_return fail(Errc::again);
  if (!demand.cover_growth(file.inode(), file.size(), offset + data.size())) {
    co_return fail(Errc::needs_share);
  }
  if (!upcalls_.may_take_effect(request)) co_return fail(Errc::interrupted);
  rarely<"fs: a file is written under a range">();
  const std::uint64_t size = file.size(), end = offset + data.size();
  CO_TRY_STATUS(co_await file.write(offset, std::move(data), demand));
  if (end > size) clerk_.notices().announce({raw(inode), lock::FileChangeKind::grown, end});
  lost_data_.note_written(inode);
  if (file.is_much_dirty() && !file.is_sending() && !lease_.is_stopping()) {
    tasks_.spawn(write_behind(contended));
  }
  co_return Status();
}

// Data that fail stay dirty, and a later write or commit meets the error.
Task<void> RangedFiles::write_behind(std::shared_ptr<Contended> contended) {
  (void)co_await contended->file.write_early();
}

// ---- Write-back ----

bool RangedFiles::has_changes(InodeNumber inode) const {
  const auto found = contended_.find(inode);
  return found != contended_.end() && found->second->file.has_changes();
}

Task<Status> RangedFiles::write_changes(InodeNumber inode) {
  std::shared_ptr<Contended> contended = find(inode);
  const Status committed = co_await contended->file.write_out();
  contended.reset();
  if (committed && !files_[inode].is_open()) ranges_.give_back(inode_lock(inode));
  forget_if_unused(inode);
  co_return committed;
}

Task<void> RangedFiles::write_closed(InodeNumber inode) { (void)co_await write_out(inode); }

// ---- Hand-over ----

RangedFiles::Leaving RangedFiles::begin_release(clerk::LeavingRanges bytes) {
  Leaving leaving;
  const InodeNumber inode{bytes.name.number};
  leaving.contended_ = find(inode);
  if (leaving.contended_ && files_[inode].data().bytes() >= stream_bytes) {
    leaving.contended_->choice.stream_disturbed(world_.clock.now());
  } else if (leaving.contended_) {
    leaving.contended_->choice.ranges_lost(world_.clock.now(), lease_.store_time(), bytes.was_used);
  }
  leaving.bytes_ = std::move(bytes);
  return leaving;
}

Task<Result<RangedFiles::Settled>> RangedFiles::settle(Leaving& leaving) {
  if (leaving.contended_) {
    CO_TRY_STATUS(co_await leaving.contended_->file.write_leaving(leaving.bytes_.ranges));
  }
  co_return Settled(leaving);
}

void RangedFiles::release(Settled settled) {
  settled.leaving_->contended_.reset();
  const clerk::LeavingRanges& leaving = settled.leaving_->bytes_;
  const InodeNumber inode{leaving.name.number};
  for (const lock::Range range : leaving.ranges) {
    data_cache_.revoked({raw(inode), range.first, lock::end_of(range)});
  }
  for (const lock::Range range : leaving.ranges) {
    if (planted(Fault::range_clean_data_survive)) break;
    data_cache_.invalidate(inode, range.first, lock::end_of(range));
  }
  ranges_.released(leaving.name);
  if (const std::shared_ptr<Contended> contended = find(inode)) contended->file.ranges_released();
  forget_if_unused(inode);
}

// ---- Which files are contended ----

void RangedFiles::lock_released(InodeNumber inode, Mode keep) {
  if (!files_[inode].is_open() || lease_.is_read_only()) return;
  const std::optional<TimePoint> granted_at = clerk_.time_of_revoked_grant(inode_lock(inode));
  if (!granted_at) return;
  const BlockRef block = inodes_.find(inode);
  if (!block) return;
  if (!suits_ranges(InodeView(block.bytes()))) {
    if (const std::shared_ptr<Contended> contended = find(inode)) contended->choice = {};
    return;
  }
  std::shared_ptr<Contended>& contended = contended_[inode];
  if (!contended) contended = std::make_shared<Contended>(for_each_file_, inode);
  contended->choice.lock_revoked(world_.clock.now(), *granted_at,
                                 keep == Mode::none && has_large_writer(inode, block));
}

void RangedFiles::found_intact(InodeNumber inode) {
  if (const std::shared_ptr<Contended> contended = find(inode)) contended->choice = {};
}

void RangedFiles::closed(InodeNumber inode) {
  if (!contended_.contains(inode)) return;
  if (has_changes(inode) && !lease_.is_stopping()) return tasks_.spawn(write_closed(inode));
  ranges_.give_back(inode_lock(inode));
  forget_if_unused(inode);
}

void RangedFiles::forget_if_unused(InodeNumber inode) {
  const auto found = contended_.find(inode);
  if (found == contended_.end() || found->second.use_count() > 1) return;
  const bool is_open = files_[inode].is_open();
  if (is_open || ranges_.files().held(inode_lock(inode), lock::all_bytes) != Mode::none) return;
  contended_.erase(found);
}

}  // namespace plumeria::fs
