#include "file_system/fs/data/file/file_table.h"

#include <absl/strings/str_cat.h>

#include <algorithm>

#include "runtime/base/check.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::fs {

FileRef::~FileRef() {
  if (file_ == nullptr) return;
  --file_->references_;
  if (file_->is_idle()) file_->table_.by_inode_.erase(file_->inode());
}

FileRef FileTable::find(InodeNumber inode) {
  const auto entry = by_inode_.find(inode);
  return FileRef(entry == by_inode_.end() ? nullptr : entry->second.get());
}

FileRef FileTable::get(InodeNumber inode) {
  std::unique_ptr<File>& file = by_inode_[inode];
  if (!file) file = std::make_unique<File>(*this, inode);
  return FileRef(file.get());
}

std::vector<InodeNumber> FileTable::select(absl::FunctionRef<bool(const File&)> is_wanted) const {
  std::vector<InodeNumber> inodes;
  for (const auto& [inode, file] : by_inode_) {
    if (is_wanted(*file)) inodes.push_back(inode);
  }
  std::ranges::sort(inodes);
  return inodes;
}

Status FileTable::check_handles(const BlockRef& block) const {
  const InodeView inode(block.bytes());
  const std::uint64_t opened = (*this)[InodeNumber{inode.number()}].handles().generation;
  if (opened == 0 || opened == inode.generation()) return {};
  return fail(Errc::stale, absl::StrCat("inode ", inode.number()));
}

std::vector<InodeNumber> FileTable::dirty_files() const {
  std::vector<InodeNumber> dirty = select(&File::is_dirty);
  for (const auto& [name, copy] : clerk_.deltas().copies()) {
    const InodeNumber inode{name.number};
    if (!(*this)[inode].is_dirty()) dirty.insert(std::ranges::lower_bound(dirty, inode), inode);
  }
  return dirty;
}

Status FileTable::check_refused_bytes() const {
  std::uint64_t bytes = 0, runs = 0;
  for (const InodeNumber inode : refused_) {
    const File& file = (*this)[inode];
    const Error& why = file.refusal()->why;
    bytes += file.data().bytes();
    runs += file.data().runs().size();
    if (DirtyBudget::memory_of(bytes, runs) > budget_.usual_limit())
      return fail(cause_of(why), why.what);
  }
  return {};
}

std::optional<InodeNumber> FileTable::take_oldest(TimePoint latest) {
  while (!queue_.empty() && queue_.front().at <= latest) {
    const Queued entry = queue_.front();
    queue_.pop_front();
    const File& file = (*this)[entry.inode];
    if (file.is_dirty() && file.queued_at_ == entry.at) return entry.inode;
  }
  return std::nullopt;
}

void FileTable::backdate_emptied(TimePoint time) {
  for (const InodeNumber inode : std::exchange(emptied_, {})) {
    const FileRef file = find(inode);
    if (!file || !file->is_dirty() || file->queued_at_ <= time) continue;
    if (planted(Fault::emptied_file_not_due)) continue;
    file->queued_at_ = time;
    queue_.push_front({time, inode});
  }
}

void FileTable::created(InodeNumber inode) {
  data_change(inode);
  never_shared_.insert(inode);
  clean_tails_.insert(inode);
}

void FileTable::freed(InodeNumber inode) {
  data_change(inode);
  never_shared_.erase(inode);
  clean_tails_.erase(inode);
  clerk_.deltas().drop(inode_lock(inode));
  committed(inode);
  if (const FileRef file = find(inode)) file->forget_changes();
}

void FileTable::check_invariants() {
  if (!unchecked_) unchecked_.emplace();
  for (; !unchecked_->empty(); unchecked_->pop_back()) {
    const File& file = (*this)[unchecked_->back()];
    if (&file != &absent_) file.check_invariants();
  }
  if (checks_until_all_-- > 0) return;
  checks_until_all_ = 16 + 4 * by_inode_.size();
  std::uint64_t bytes = 0, runs = 0;
  for (const auto& [inode, file] : by_inode_) {
    file->check_invariants();
    bytes += file->data().bytes();
    runs += file->data().runs().size();
  }
  CHECK(bytes == budget_.bytes());
  CHECK(runs == budget_.runs());
  for (const InodeNumber inode : refused_) CHECK((*this)[inode].refusal());
  for (const InodeNumber inode : sealed_) {
    CHECK(needs_commit(inode) || planted(Fault::transfer_copy_dropped_at_release));
  }
}

}  // namespace plumeria::fs
