#include "node/fuse/cache/policy/open_handles.h"

#include <fcntl.h>
#include <linux/fuse.h>

#include <algorithm>

#include "node/fuse/timeouts.h"
#include "runtime/base/check.h"
#include "runtime/base/number.h"

namespace plumeria::fuse {
namespace {

bool writes(std::uint32_t flags) { return (flags & O_ACCMODE) != O_RDONLY; }
bool is_mappable(std::uint32_t flags) { return (flags & O_ACCMODE) == O_RDWR; }

}  // namespace

// With O_DIRECT a cached handle bypasses the page cache too, and keeps its offset right.
bool OpenHandles::may_be_direct(std::uint32_t flags) const {
  return !options_.repeats_short_reads || (flags & O_DIRECT) == 0;
}

// A write-only handle is always direct, and a read-only one is not. An O_RDWR handle has to be
// mappable, which a direct handle is only with `direct_may_map`. On a shared store, an O_RDWR
// handle with O_APPEND is direct even without that, at the price that it cannot be mapped shared.
// Through the page cache, one append would become one WRITE for each page, and another mount's
// append could land between them.
bool OpenHandles::is_direct(std::uint32_t flags) const {
  if (!is_mappable(flags)) return writes(flags);
  return may_be_direct(flags) &&
         (options_.direct_may_map || (!options_.is_alone && (flags & O_APPEND) != 0));
}

// A running program's handle stays cached, because each mmap(2) of a direct handle drops all pages.
bool OpenHandles::has_choice(std::uint32_t flags) const {
  return !writes(flags) && !opens_for_execution(flags) && options_.direct_may_map &&
         may_be_direct(flags);
}

std::uint32_t OpenHandles::reply_flags(std::uint32_t flags, bool is_changing) const {
  const bool bypasses = is_direct(flags) || (is_changing && has_choice(flags));
  return FOPEN_KEEP_CACHE | (bypasses ? FOPEN_DIRECT_IO : 0);
}

std::optional<bool> OpenHandles::is_changing(fs::InodeNumber inode) const {
  if (has_writer(inode)) return true;
  return created_.contains(inode) && !logs_.contains(inode) ? std::optional(false) : std::nullopt;
}

// The mtime can be set to any time, and the ctime also rises for a change of attributes.
bool is_recently_written(const fs::Attributes& file, WallTime now) {
  return raw(std::min(file.mtime, file.ctime)) > raw(now) - old_file_age.count();
}

bool OpenHandles::is_being_written(const fs::Attributes& file, WallTime now) const {
  return is_recently_written(file, now) &&
         (file.size == 0 || raw(file.mtime) - old_file_age.count() >= raw(file.btime) ||
          logs_.contains(file.inode));
}

bool OpenHandles::is_followed(fs::InodeNumber inode) const {
  const Counts file = counts(inode);
  return file.was_revoked && file.handles > file.writers;
}

void OpenHandles::revoked(fs::InodeNumber inode) {
  created_.erase(inode);
  if (const auto file = files_.find(inode); file != files_.end()) file->second.was_revoked = true;
}

void OpenHandles::forget(fs::InodeNumber inode) {
  created_.erase(inode);
  logs_.erase(inode);
}

bool OpenHandles::is_writable(fs::HandleId handle) const {
  const auto found = handles_.find(handle);
  return found != handles_.end() && writes(found->second.flags);
}

OpenHandles::Counts OpenHandles::counts(fs::InodeNumber inode) const {
  const auto file = files_.find(inode);
  return file == files_.end() ? Counts() : file->second;
}

void OpenHandles::count(Counts& counts, std::uint32_t flags, int step) const {
  if (writes(flags)) counts.writers += step;
  if (is_mappable(flags)) counts.mappable += step;
  if (opens_for_execution(flags)) counts.executions += step;
  if (writes(flags) && !is_direct(flags)) counts.cached_writers += step;
  if (is_mappable(flags) && is_direct(flags)) counts.had_direct_map = true;
}

void OpenHandles::open_failed(fs::InodeNumber inode) {
  const auto file = files_.find(inode);
  CHECK(file != files_.end());
  if (--file->second.handles == 0) files_.erase(file);
}

void OpenHandles::opened(fs::InodeNumber inode, fs::HandleId handle, std::uint32_t flags,
                         std::uint32_t uid) {
  if (is_mappable(flags)) mappers_[handle] = uid;
  if (writes(flags)) created_.erase(inode);
  if (writes(flags) && (flags & O_APPEND) != 0) logs_.insert(inode);
  CHECK(is_open(inode));
  count(files_[inode], flags, 1);
  handles_[handle] = {handle, inode, flags};
}

void OpenHandles::closed(fs::InodeNumber inode, fs::HandleId handle) {
  const auto closed = handles_.extract(handle);
  mappers_.erase(handle);
  // The kernel has supplied both numbers, so an unknown one is no reason for a CHECK.
  if (closed.empty() || !is_open(inode)) return;
  count(files_.at(inode), closed.mapped().flags, -1);
  if (!may_be_mapped(inode)) with_mapped_pages_.erase(inode);
  open_failed(inode);
}

void OpenHandles::has_pages(fs::InodeNumber inode) {
  if (may_be_mapped(inode)) with_mapped_pages_.insert(inode);
}

std::vector<fs::InodeNumber> OpenHandles::open_files() const {
  std::vector<fs::InodeNumber> all;
  for (const auto& file : files_) all.push_back(file.first);
  return all;
}

std::map<fs::InodeNumber, std::set<std::uint32_t>> OpenHandles::mappers() const {
  std::map<fs::InodeNumber, std::set<std::uint32_t>> all;
  for (const auto& [handle, uid] : mappers_) all[handles_.at(handle).inode].insert(uid);
  return all;
}

std::vector<SavedHandle> OpenHandles::save() const {
  std::vector<SavedHandle> all;
  for (const auto& handle : handles_) all.push_back(handle.second);
  return all;
}

}  // namespace plumeria::fuse
