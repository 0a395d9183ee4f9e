// What is lost with a lease or with a refused write, who is told of it, and what goes on under the
// next lease.
#include <absl/strings/str_cat.h>

#include <algorithm>

#include "fs/file_system.h"

namespace plumeria::fs {

// Of two generations; 0 is not known.
static bool are_of_two_files(std::uint64_t one, std::uint64_t other) {
  return one != 0 && other != 0 && one != other;
}

std::vector<Handle> FileSystem::handles() const {
  std::vector<Handle> all;
  for (const auto& [id, handle] : handles_) all.push_back(handle);
  return all;
}

// Files and directories with data or changes that are not durable, and files whose locks protected
// somebody.
std::vector<Loss> FileSystem::losses() const {
  std::map<InodeNumber, Loss> lost;
  const auto add = [&](InodeNumber inode, bool of_changes) {
    Loss& loss = lost.try_emplace(inode, Loss{inode, known_generation(inode), false}).first->second;
    loss.of_changes |= of_changes;
  };
  for (const auto& [inode, file] : core_.files) {
    const bool has_changes = file->is_dirty() || file->last > core_.log.durable();
    if (has_changes || file->lost) add(inode, has_changes);
  }
  for (const InodeNumber inode : locked_files_) add(inode, false);
  for (const LockName& lock : core_.cache.locks_not_durable()) {
    if (lock.lock_class == LockClass::inode) add(InodeNumber{lock.number}, true);
  }
  for (const auto& [inode, generation] : lost_unsaid_) {
    lost.try_emplace(inode, Loss{inode, generation, true}).first->second.of_changes = true;
  }
  std::vector<Loss> all;
  for (const auto& [inode, loss] : lost) all.push_back(loss);
  return all;
}

void FileSystem::adopt(const std::vector<Handle>& handles, const std::vector<Loss>& losses) {
  for (const Handle& handle : handles) {
    FileState& file = core_.file(handle.inode);
    ++file.handles;
    if (handle.writable) ++file.writers;
    if (handle.writes_synchronously) ++file.synchronous_writers;
    file.generation = handle.generation;
    handles_.emplace(handle.id, handle);
    next_handle_ = std::max(next_handle_, raw(handle.id) + 1);
  }
  for (const Loss& loss : losses) note(loss);
  tasks_.spawn(protect_handles(handles));
}

void FileSystem::note_lost(InodeNumber inode) { note({inode, known_generation(inode), true}); }

void FileSystem::note(const Loss& loss) {
  FileState* file = core_.find_file(loss.inode);
  if (file != nullptr && are_of_two_files(loss.generation, file->generation)) return;
  if (file != nullptr && file->handles > 0) file->lost = true;
  if (!loss.of_changes) return;
  lost_unsaid_[loss.inode] = loss.generation;
  ++losses_noted_;
}

std::uint64_t FileSystem::known_generation(InodeNumber inode) const {
  const auto file = core_.files.find(inode);
  if (file != core_.files.end() && file->second->generation != 0) return file->second->generation;
  if (const BlockRef block = core_.cache.find(format::inode_block(raw(inode)))) {
    return format::InodeView(block.bytes()).generation();
  }
  return generation_told(inode);
}

bool FileSystem::has_lost_data(InodeNumber inode) const {
  const auto file = core_.files.find(inode);
  return file != core_.files.end() && file->second->lost;
}

// Whose call it is, is not known: a write(2) may fail at the GETATTR ahead of it.
Status FileSystem::check_lost(InodeNumber inode) {
  if (!has_lost_data(inode)) return {};
  if (core_.file(inode).writers > 0) lost_unsaid_.erase(inode);
  return fail(Errc::io, absl::StrCat("inode ", raw(inode),
                                     " lost data: writing them failed, or the lease ended"));
}

// A kernel that was told of the later file refuses calls on the earlier one by itself.
Status FileSystem::check_lost_if_meant(InodeNumber inode) {
  if (!has_lost_data(inode)) return {};
  const std::uint64_t meant = generation_told(inode);
  return meant == 0 || meant == known_generation(inode) ? check_lost(inode) : Status();
}

// Once, as Linux does. Another mount may have given the number to a new file since.
Status FileSystem::tell_of_loss(InodeNumber inode) {
  const auto unsaid = lost_unsaid_.extract(inode);
  TRY_STATUS(check_lost(inode));
  if (!unsaid || are_of_two_files(unsaid.mapped(), known_generation(inode))) return {};
  return fail(Errc::io, absl::StrCat("inode ", raw(inode), " lost changes"));
}

// No inode lock protects these handles yet, so their open locks do.
Task<void> FileSystem::protect_handles(std::vector<Handle> handles) {
  for (const Handle& handle : handles) {
    if (stopping_) co_return;
    auto pin = co_await core_.clerk.acquire(open_lock(handle.inode), Mode::shared);
    FileState* file = core_.find_file(handle.inode);
    if (pin && file != nullptr && file->handles > 0) file->open_pin = std::move(*pin);
  }
}

std::size_t FileSystem::lost_files() const {
  std::size_t count = 0;
  for (const auto& [inode, file] : core_.files) count += file->lost ? 1 : 0;
  return count;
}

}  // namespace plumeria::fs
