#include "fs/data/ranges/ranged_files.h"

#include <utility>

#include "base/testing/fault.h"
#include "base/testing/rare.h"
#include "fs/data/blocks/data_steps.h"
#include "fs/data/file/data_cache.h"

namespace plumeria::fs {

RangedFiles::RangedFiles(Core& core, TaskScope& tasks, Upcalls& upcalls, LostData& lost_data,
                         InodeLoader& inodes, WriteBack& write_back)
    : core_(core),
      tasks_(tasks),
      upcalls_(upcalls),
      lost_data_(lost_data),
      inodes_(inodes),
      write_back_(write_back),
      ranges_(core.clerk.file_ranges()) {
  ranges_.on_leaving(
      [this](clerk::LeavingRanges leaving) { tasks_.spawn(release(std::move(leaving))); });
}

RangedFiles::~RangedFiles() { ranges_.abandon_calls(); }

std::shared_ptr<RangedFiles::Contended> RangedFiles::find(InodeNumber inode) const {
  const auto found = files_.find(inode);
  return found == files_.end() ? nullptr : found->second;
}

// ---- Reads and writes ----

// A write under a shared lock first has that released, as for an upgrade, and then comes back.
// Handles that write through the kernel's pages need the whole lock to cover those.
bool RangedFiles::applies(InodeNumber inode, Mode mode) const {
  const auto found = files_.find(inode);
  if (found == files_.end()) return false;
  const RangedFile& file = found->second->file;
  const bool has_ranges = static_cast<bool>(file.inode());
  const LockName name = inode_lock(inode);
  const bool lacks_lock =
      core_.clerk.held(name) == Mode::none || (mode == Mode::shared && core_.clerk.revoking(name));
  return lacks_lock && (!has_ranges || file.is_suited()) &&
         found->second->choice.wants_ranges(core_.world.clock.now(), has_ranges) &&
         !upcalls_.caches_writes(inode) && !core_.keeps_delta(inode);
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
      contended->choice.ranges_lost(core_.world.clock.now(), core_.now(), /*was_used=*/true);
    }
    if (!pin) co_return fail(std::move(pin).error());
    RangedFile::Turn turn = co_await file.take_turn(mode);
    if (!file.inode() || (use.with_end && !file.knows_size())) {
      CO_TRY_STATUS(co_await file.load(use.with_end));
    }
    CO_TRY_STATUS(lost_data_.check_lost(file.number()));
    // The path of the whole lock reports a file that is gone.
    if (!file.is_suited() || !core_.check_handles(file.inode()) ||
        !inodes_.has_expected_generation(file.number(), file.inode())) {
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
    auto bytes =
        co_await core_.data_cache->read(inode, offset, length, Destination::application, block);
    // A commit may have moved the size from the FileState into a newer copy of the inode.
    const bool is_outdated = &*block != &*contended->file.inode();
    if (!bytes || bytes->size() == length || !is_outdated) co_return bytes;
  }
}

Task<Status> RangedFiles::write(InodeNumber inode, std::uint64_t offset, SharedBytes data,
                                std::uint64_t request) {
  const std::shared_ptr<Contended> contended = find(inode);
  RangedFile& file = contended->file;
  if (file.is_too_dirty(data.size())) {
    CO_TRY_STATUS(co_await file.write_early());
    write_back_.notify_clean();
    if (!applies(inode, Mode::exclusive)) co_return fail(Errc::again);
  }
  CO_TRY(const Hold held, co_await hold(contended.get(), offset, data.size(), Mode::exclusive));
  if (!upcalls_.may_take_effect(request)) co_return fail(Errc::interrupted);
  rarely<"fs: a file is written under a range">();
  const bool was_dirty = file.has_changes();
  CO_TRY_STATUS(co_await file.write(offset, std::move(data)));
  lost_data_.note_written(inode);
  if (!was_dirty && write_back_.is_half_dirty()) write_back_.wake_flusher();
  if (file.is_much_dirty() && !file.is_sending() && !core_.stopping) {
    tasks_.spawn(write_behind(contended));
  }
  co_return Status();
}

// Data that fail stay dirty, and a later write or commit meets the error.
Task<void> RangedFiles::write_behind(std::shared_ptr<Contended> contended) {
  (void)co_await contended->file.write_early();
  write_back_.notify_clean();
}

// ---- Write-back ----

bool RangedFiles::has_changes(InodeNumber inode) const {
  const auto found = files_.find(inode);
  return found != files_.end() && found->second->file.has_changes();
}

Task<Status> RangedFiles::commit_changes(InodeNumber inode) {
  std::shared_ptr<Contended> contended = find(inode);
  const Status committed = co_await contended->file.commit();
  contended.reset();
  const FileState* state = core_.find_file(inode);
  if (committed && (state == nullptr || state->handles == 0)) ranges_.give_back(inode_lock(inode));
  forget_if_unused(inode);
  co_return committed;
}

Task<void> RangedFiles::commit_closed(InodeNumber inode) { (void)co_await commit(inode); }

Task<void> RangedFiles::release(clerk::LeavingRanges leaving) {
  const InodeNumber inode{leaving.name.number};
  if (const std::shared_ptr<Contended> contended = find(inode)) {
    contended->choice.ranges_lost(core_.world.clock.now(), core_.now(), leaving.was_used);
    for (;;) {
      const Status committed = co_await contended->file.commit_leaving(leaving.ranges);
      if (committed) break;
      if (!core_.lease_lost) co_await sleep_for(core_.world, WriteBack::retry_pause);
      if (core_.lease_lost) co_return;
    }
  }
  for (const lock::Range range : leaving.ranges) {
    core_.data_cache->revoked({raw(inode), range.first, lock::end_of(range)});
  }
  for (const lock::Range range : leaving.ranges) {
    if (planted(Fault::range_clean_data_survive)) break;
    core_.data_cache->invalidate(inode, range.first, lock::end_of(range));
  }
  ranges_.released(leaving.name);
  if (const std::shared_ptr<Contended> contended = find(inode)) contended->file.ranges_released();
  core_.forget_if_idle(inode);
  forget_if_unused(inode);
  write_back_.notify_clean();
}

// ---- Which files are contended ----

void RangedFiles::lock_released(InodeNumber inode) {
  const FileState* state = core_.find_file(inode);
  if (state == nullptr || state->handles == 0 || core_.is_read_only()) return;
  const std::optional<TimePoint> granted_at = core_.clerk.time_of_revoked_grant(inode_lock(inode));
  if (!granted_at) return;
  const BlockRef block = core_.find_inode(inode);
  if (!block) return;
  if (!suits_ranges(format::InodeView(block.bytes()))) {
    if (const std::shared_ptr<Contended> contended = find(inode)) contended->choice = {};
    return;
  }
  std::shared_ptr<Contended>& contended = files_[inode];
  if (!contended) contended = std::make_shared<Contended>(core_, write_back_, inode);
  contended->choice.lock_revoked(core_.world.clock.now(), *granted_at);
}

void RangedFiles::closed(InodeNumber inode) {
  if (!files_.contains(inode)) return;
  if (has_changes(inode) && !core_.stopping) return tasks_.spawn(commit_closed(inode));
  ranges_.give_back(inode_lock(inode));
  forget_if_unused(inode);
}

void RangedFiles::forget_if_unused(InodeNumber inode) {
  const auto found = files_.find(inode);
  if (found == files_.end() || found->second.use_count() > 1) return;
  const FileState* state = core_.find_file(inode);
  const bool is_open = state != nullptr && state->handles > 0;
  if (is_open || ranges_.core().held(inode_lock(inode), lock::all_bytes) != Mode::none) return;
  files_.erase(found);
}

}  // namespace plumeria::fs
