#include "file_system/fs/data/file/lost_data.h"

#include <absl/strings/str_cat.h>

namespace plumeria::fs {
namespace {

// A generation of 0 is unknown, and differs from no other.
bool are_of_two_files(std::uint64_t one, std::uint64_t other) {
  return one != 0 && other != 0 && one != other;
}

std::unexpected<Error> lacks_changes(const InodeView& view) {
  return fail(cause_of(view),
              absl::StrCat("inode ", view.number(), " lacks changes that the disk has refused"));
}

}  // namespace

std::vector<Loss> LostData::losses() const {
  std::map<InodeNumber, Loss> lost;
  const auto add = [&](InodeNumber inode, bool of_changes) {
    Loss& loss = lost.try_emplace(inode, Loss{inode, known_generation(inode), false}).first->second;
    loss.of_changes |= of_changes;
  };
  const auto has_changes = [this](const File& file) {
    return (file.is_dirty() && !file.changes().is_only_space) ||
           file.last_record() > log_.durable();
  };
  for (const InodeNumber inode : files_.select(has_changes)) add(inode, true);
  for (const InodeNumber inode : files_.select(&File::is_lost)) add(inode, false);
  for (const LockName& lock : cache_.locks_not_durable()) {
    if (lock.lock_class == LockClass::inode) add(InodeNumber{lock.number}, true);
  }
  // The number of these files may belong to another one by now, which has lost nothing of theirs.
  const auto add_earlier = [&](InodeNumber inode, std::uint64_t generation) {
    Loss& loss = lost.try_emplace(inode, Loss{inode, generation}).first->second;
    loss.of_changes |= !are_of_two_files(loss.generation, generation);
  };
  for (const auto& [name, copy] : clerk_.deltas().copies()) {
    add_earlier(InodeNumber{name.number}, copy.delta.generation);
  }
  for (const auto& [inode, generation] : unreported_) add_earlier(inode, generation);
  std::vector<Loss> all;
  for (auto& [inode, loss] : lost) {
    const File& file = files_[inode];
    if (has_lost_data(inode) || unreported_.contains(inode)) loss.cause = error_of(inode);
    if (file.refusal()) loss.cause = cause_of(file.refusal()->why);
    all.push_back(loss);
  }
  return all;
}

std::vector<Loss> LostData::earlier_losses() const {
  std::vector<Loss> all;
  for (const InodeNumber inode : files_.select(&File::is_lost)) {
    all.push_back({inode, known_generation(inode), false, error_of(inode)});
  }
  for (const auto& [inode, generation] : unreported_) {
    all.push_back({inode, generation, true, error_of(inode)});
  }
  return all;
}

// A file that was opened only after its loss is not lost, and merely fails its next fsync.
void LostData::inherit(const std::vector<Loss>& losses, std::optional<Errc> unsynced) {
  for (const Loss& loss : losses) {
    if (loss.cause == Errc::no_space) without_space_.insert(loss.inode);
    if (loss.of_changes) {
      unreported_[loss.inode] = loss.generation;
    } else {
      files_.get(loss.inode)->lose();
    }
  }
  if (unsynced) count_loss(*unsynced);
}

void LostData::note_lost(InodeNumber inode, Errc cause) {
  note({inode, known_generation(inode), true, cause});
}

void LostData::count_loss(Errc cause) {
  ++losses_noted_;
  last_cause_ = cause;
}

void LostData::tell_authors(InodeNumber inode) {
  const std::vector<Author> authors = files_.authors().take(inode);
  if (on_authors_loss_) on_authors_loss_(authors);
}

void LostData::note(const Loss& loss) {
  if (const FileRef file = files_.find(loss.inode)) {
    if (are_of_two_files(loss.generation, file->handles().generation)) return;
    file->lose();
  }
  without_space_.erase(loss.inode);
  if (loss.cause == Errc::no_space) without_space_.insert(loss.inode);
  if (!loss.of_changes) return;
  unreported_[loss.inode] = loss.generation;
  count_loss(loss.cause);
}

std::uint64_t LostData::known_generation(InodeNumber inode) const {
  if (const std::uint64_t opened = files_[inode].handles().generation) return opened;
  if (const BlockRef block = inodes_.cached(inode)) return InodeView(block.bytes()).generation();
  return upcalls_.cached_generation(inode);
}

// The calls in the journal came before the loss.
Status LostData::check_lost(InodeNumber inode) const {
  if (!has_lost_data(inode) || files_.is_redoing()) return {};
  return fail(error_of(inode), absl::StrCat("inode ", raw(inode),
                                            " lost data: writing them failed, or the lease ended"));
}

// A kernel that has cached the later file refuses calls on the earlier one by itself.
Status LostData::check_lost_if_same_file(InodeNumber inode) const {
  if (!has_lost_data(inode)) return {};
  const std::uint64_t meant = upcalls_.cached_generation(inode);
  return meant == 0 || meant == known_generation(inode) ? check_lost(inode) : Status();
}

// A loss is reported once, as on Linux. Another mount may have given the number to a new file
// since, and that file has lost nothing.
Status LostData::report_loss(InodeNumber inode) {
  if (files_.is_redoing()) return {};
  const auto unreported = unreported_.extract(inode);
  TRY_STATUS(check_lost(inode));
  if (!unreported || are_of_two_files(unreported.mapped(), known_generation(inode))) return {};
  return fail(error_of(inode), absl::StrCat("inode ", raw(inode), " lost changes"));
}

LostData::Report LostData::report_of(const BlockRef& block, bool is_written_since) const {
  const InodeView view(block.bytes());
  const std::uint32_t losses = files_.view(block.bytes()).lost_changes();
  return {view.generation(), view.loss_epoch(), losses, is_written_since};
}

Status LostData::check_whole(const BlockRef& block) {
  const InodeView view(block.bytes());
  if (files_.view(block.bytes()).lost_changes() == 0) return {};
  note_reported(block);
  return lacks_changes(view);
}

Result<bool> LostData::report_marked(const BlockRef& block) {
  const InodeView view(block.bytes());
  if (!view.is_regular() || !files_.check_handles(block)) return false;
  const InodeNumber inode{view.number()};
  const auto report = reports_.find(inode);
  if (report != reports_.end() && report->second == report_of(block, /*is_written_since=*/true)) {
    return true;
  }
  TRY_STATUS(check_whole(block));
  const FileRef file = files_.find(inode);
  if (!file || !file->is_open() || file->handles().loss_epoch == view.loss_epoch()) return false;
  file->losses_reported(view.loss_epoch());
  return lacks_changes(view);
}

void LostData::note_reported(const BlockRef& block) {
  const InodeView view(block.bytes());
  const InodeNumber inode{view.number()};
  reports_[inode] = report_of(block, /*is_written_since=*/false);
  if (const FileRef file = files_.find(inode)) file->losses_reported(view.loss_epoch() + 1);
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

}  // namespace plumeria::fs
