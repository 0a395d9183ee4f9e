#include "fs/data/file/lost_data.h"

#include <absl/strings/str_cat.h>

#include "fs/data/blocks/refusals.h"

namespace plumeria::fs {
namespace {

// A generation of 0 is unknown, and differs from no other.
bool are_of_two_files(std::uint64_t one, std::uint64_t other) {
  return one != 0 && other != 0 && one != other;
}

tl::unexpected<Error> lacks_changes(const format::InodeView& view) {
  return fail(cause_of(view),
              absl::StrCat("inode ", view.number(), " lacks changes that the disk has refused"));
}

}  // namespace

std::vector<Loss> LostData::losses(const std::set<InodeNumber>& locked_files) const {
  std::map<InodeNumber, Loss> lost;
  const auto add = [&](InodeNumber inode, bool of_changes) {
    Loss& loss = lost.try_emplace(inode, Loss{inode, known_generation(inode), false}).first->second;
    loss.of_changes |= of_changes;
  };
  for (const auto& [inode, file] : core_.files) {
    const bool has_changes = file->is_dirty() || file->last > core_.log.durable();
    if (has_changes || file->lost) add(inode, has_changes);
  }
  for (const InodeNumber inode : locked_files) add(inode, false);
  for (const LockName& lock : core_.cache.locks_not_durable()) {
    if (lock.lock_class == LockClass::inode) add(InodeNumber{lock.number}, true);
  }
  // The number of these files may belong to another one by now, which has lost nothing of theirs.
  const auto add_earlier = [&](InodeNumber inode, std::uint64_t generation) {
    Loss& loss = lost.try_emplace(inode, Loss{inode, generation}).first->second;
    loss.of_changes |= !are_of_two_files(loss.generation, generation);
  };
  for (const auto& [name, copy] : core_.clerk.deltas().copies()) {
    add_earlier(InodeNumber{name.number}, copy.delta.generation);
  }
  for (const auto& [inode, generation] : unreported_) add_earlier(inode, generation);
  std::vector<Loss> all;
  for (auto& [inode, loss] : lost) {
    const FileState* file = core_.find_file(inode);
    if (has_lost_data(inode) || unreported_.contains(inode)) loss.cause = error_of(inode);
    if (file != nullptr && file->refusal) loss.cause = cause_of(file->refusal->why);
    all.push_back(loss);
  }
  return all;
}

void LostData::note_lost(InodeNumber inode, Errc cause) {
  note({inode, known_generation(inode), true, cause});
}

void LostData::count_loss(Errc cause) {
  ++losses_noted_;
  last_cause_ = cause;
}

void LostData::note(const Loss& loss) {
  without_space_.erase(loss.inode);
  if (loss.cause == Errc::no_space) without_space_.insert(loss.inode);
  FileState* file = core_.find_file(loss.inode);
  if (file != nullptr && are_of_two_files(loss.generation, file->generation)) return;
  if (file != nullptr && file->handles > 0) file->lost = true;
  if (!loss.of_changes) return;
  unreported_[loss.inode] = loss.generation;
  count_loss(loss.cause);
}

std::uint64_t LostData::known_generation(InodeNumber inode) const {
  const auto file = core_.files.find(inode);
  if (file != core_.files.end() && file->second->generation != 0) return file->second->generation;
  if (const BlockRef block = core_.cache.find(format::inode_block(raw(inode)))) {
    return format::InodeView(block.bytes()).generation();
  }
  return upcalls_.cached_generation(inode);
}

bool LostData::has_lost_data(InodeNumber inode) const {
  const auto file = core_.files.find(inode);
  return file != core_.files.end() && file->second->lost;
}

// The caller is unknown, and a write(2) may fail at the GETATTR that precedes it. So any failure
// while the file has a writer counts as the report.
Status LostData::check_lost(InodeNumber inode) {
  if (!has_lost_data(inode)) return {};
  if (core_.file(inode).writers > 0) unreported_.erase(inode);
  return fail(error_of(inode), absl::StrCat("inode ", raw(inode),
                                            " lost data: writing them failed, or the lease ended"));
}

// A kernel that has cached the later file refuses calls on the earlier one by itself.
Status LostData::check_lost_if_same_file(InodeNumber inode) {
  if (!has_lost_data(inode)) return {};
  const std::uint64_t meant = upcalls_.cached_generation(inode);
  return meant == 0 || meant == known_generation(inode) ? check_lost(inode) : Status();
}

// A loss is reported once, as on Linux. Another mount may have given the number to a new file
// since, and that file has lost nothing.
Status LostData::report_loss(InodeNumber inode) {
  const auto unreported = unreported_.extract(inode);
  TRY_STATUS(check_lost(inode));
  if (!unreported || are_of_two_files(unreported.mapped(), known_generation(inode))) return {};
  return fail(error_of(inode), absl::StrCat("inode ", raw(inode), " lost changes"));
}

LostData::Report LostData::report_of(const BlockRef& block, bool is_written_since) const {
  const format::InodeView view(block.bytes());
  const FileState* file = core_.find_file(InodeNumber{view.number()});
  return {view.generation(), view.loss_epoch(), lost_changes(view, file), is_written_since};
}

Status LostData::check_whole(const BlockRef& block) {
  const format::InodeView view(block.bytes());
  if (lost_changes(view, core_.find_file(InodeNumber{view.number()})) == 0) return {};
  note_reported(block);
  return lacks_changes(view);
}

Result<bool> LostData::report_marked(const BlockRef& block) {
  const format::InodeView view(block.bytes());
  if (!view.is_regular() || !core_.check_handles(block)) return false;
  const InodeNumber inode{view.number()};
  const auto report = reports_.find(inode);
  if (report != reports_.end() && report->second == report_of(block, /*is_written_since=*/true)) {
    return true;
  }
  TRY_STATUS(check_whole(block));
  FileState* file = core_.find_file(inode);
  if (file == nullptr || file->handles == 0) return false;
  if (std::exchange(file->loss_epoch, view.loss_epoch()) == view.loss_epoch()) return false;
  return lacks_changes(view);
}

void LostData::note_reported(const BlockRef& block) {
  const format::InodeView view(block.bytes());
  const InodeNumber inode{view.number()};
  reports_[inode] = report_of(block, /*is_written_since=*/false);
  if (FileState* file = core_.find_file(inode)) file->loss_epoch = view.loss_epoch() + 1;
}

void LostData::note_written(InodeNumber inode) {
  const auto report = reports_.find(inode);
  if (report != reports_.end()) report->second.is_written_since = !unreported_.contains(inode);
}

Status LostData::report_to_sync(std::uint64_t synced) {
  losses_synced_ = losses_noted_;
  if (losses_noted_ == synced) return {};
  return fail(last_cause_, absl::StrCat(losses_noted_ - synced, " inodes lost changes"));
}

std::optional<Errc> LostData::unsynced_loss() const {
  return losses_noted_ > losses_synced_ ? std::optional(last_cause_) : std::nullopt;
}

std::size_t LostData::lost_files() const {
  std::size_t count = 0;
  for (const auto& [inode, file] : core_.files) count += file->lost ? 1 : 0;
  return count;
}

}  // namespace plumeria::fs
