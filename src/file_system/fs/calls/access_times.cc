#include "file_system/fs/calls/access_times.h"

#include <algorithm>

namespace plumeria::fs {
namespace {

// As with relatime, a read counts if the access time is older than this.
constexpr Duration access_time_age_max = 24h;

}  // namespace

AccessTimes::AccessTimes(AccessTimesUses uses) : AccessTimesUses(uses) {
  pages_.set_listener(
      [this](std::uint64_t inode) { upcalls_.access_time_changed(InodeNumber{inode}); });
}

// An entry is void if it is of an earlier file of this number, or if the time has been set since.
// A setting changes the ctime, so it cannot have followed a read that is clearly later than that.
WallTime AccessTimes::time_of(const Attributes& file, const lock::AccessTime& entry) {
  if (entry.time <= file.atime || entry.empty()) return file.atime;
  const WallTime now{lease_.store_time()};
  // A birth time from a wrong clock would hide all reads until the right one has caught up.
  const bool is_born_wrongly = lock::AccessTime{file.btime}.is_far_ahead_of(now);
  if (entry.time <= file.btime && !is_born_wrongly) return file.atime;
  const bool counts = entry.is_lost() ||
                      static_cast<std::int16_t>(entry.sets - file.atime_sets) >= 0 ||
                      (entry.is_far_ahead_of(file.ctime) && !entry.is_far_ahead_of(now));
  return counts ? entry.time : file.atime;
}

std::optional<InodeNumber> AccessTimes::add_to(Attributes& file) {
  const bool has_page = pages_.request(raw(file.inode));
  file.atime = time_of(file, pages_.find(raw(file.inode)));
  return has_page ? std::nullopt : std::optional(file.inode);
}

std::optional<InodeNumber> AccessTimes::add_to(Operations::LookupReply& reply) {
  return reply.attributes ? add_to(*reply.attributes) : std::nullopt;
}

std::optional<InodeNumber> AccessTimes::add_to(Covered<std::vector<DirectoryEntry>>& reply) {
  std::optional<InodeNumber> unknown;
  for (DirectoryEntry& entry : reply.value) {
    if (entry.attributes && add_to(*entry.attributes)) unknown = entry.inode;
  }
  return unknown;
}

// Under byte ranges, or long after the open, the inode is not in the cache. The read then counts
// once a day, with the count of settings that the last read or open has seen.
bool AccessTimes::note_read(InodeNumber inode) {
  if (lease_.is_stopping()) return false;
  const lock::AccessTime entry = pages_.find(raw(inode));
  Attributes file{.atime = entry.time, .atime_sets = static_cast<std::uint16_t>(entry.sets)};
  const bool has_lock = clerk_.held(inode_lock(inode)) != Mode::none;
  if (const BlockRef block = has_lock ? inodes_.find(inode) : BlockRef()) {
    const UncommittedChanges& changes = files_[inode].changes();
    file = logged_attributes(InodeView(block.bytes()));
    file.mtime = WallTime{changes.mtime.value_or(raw(file.mtime))};
    file.ctime = WallTime{changes.ctime.value_or(raw(file.ctime))};
    file.atime = time_of(file, entry);
  } else if (!pages_.request(raw(inode)) || entry.is_lost()) {
    return false;
  } else if (const Handles& open = files_[inode].handles();
             open.count > 0 && static_cast<std::int16_t>(open.atime_sets - file.atime_sets) > 0) {
    file = {.atime_sets = open.atime_sets};
  }
  const std::int64_t now = lease_.store_time();
  const WallTime long_ago{now - access_time_age_max.count()};
  if (file.atime > std::max({file.mtime, file.ctime, long_ago}) && !entry.is_lost()) return false;
  const WallTime time{next_time_stamp(raw(std::max(file.ctime, entry.time)), now)};
  return pages_.note({raw(inode), {time, file.atime_sets}});
}

}  // namespace plumeria::fs
