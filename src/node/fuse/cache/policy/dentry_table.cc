#include "node/fuse/cache/policy/dentry_table.h"

#include <algorithm>

#include "node/fuse/timeouts.h"
#include "runtime/base/check.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::fuse {
namespace {

// Abseil 20220623 has a string_view of its own.
absl::string_view key_of(fs::Dentry dentry) { return {dentry.name.data(), dentry.name.size()}; }

}  // namespace

bool DentryTable::is_alone() const { return options_.timeout == for_ever; }

const DentryTable::Entry* DentryTable::find(fs::Dentry dentry) const {
  const auto directory = directories_.find(dentry.parent);
  if (directory == directories_.end()) return nullptr;
  const auto entry = directory->second.entries.find(key_of(dentry));
  return entry == directory->second.entries.end() ? nullptr : &entry->second;
}

DentryTable::Entry DentryTable::new_entry(TimePoint now, fs::InodeNumber inode) const {
  return {inode, now + (is_alone() ? history_timeout : options_.timeout + cache_timeout_max)};
}

bool DentryTable::put(TimePoint now, fs::Dentry dentry, Entry entry) {
  if (size_ >= options_.entries_max && find(dentry) == nullptr) return false;
  Directory& directory = directories_[dentry.parent];
  if (is_checked(now, dentry.parent, stamp_)) directory.checked = stamp_;
  if (directory.entries.insert_or_assign(key_of(dentry), entry).second) ++size_;
  directory.kept_until = std::max(directory.kept_until, entry.kept_until);
  if (entry.is_cached) {
    const TimePoint ends = is_alone() ? TimePoint::max() : entry.kept_until - cache_timeout_max;
    directory.cached_until = std::max(directory.cached_until, ends);
  }
  return true;
}

void DentryTable::erase(fs::Dentry dentry) {
  const auto directory = directories_.find(dentry.parent);
  if (directory != directories_.end()) size_ -= directory->second.entries.erase(key_of(dentry));
}

Duration DentryTable::replied(TimePoint now, fs::Dentry dentry, fs::InodeNumber inode,
                              bool is_covered, bool is_new) {
  if (is_alone() && !is_new) return is_covered ? for_ever : Duration();
  sweep(now);
  const auto directory = directories_.find(dentry.parent);
  const bool is_calm =
      is_alone() || directory == directories_.end() ||
      (now >= directory->second.contended_until && is_checked(now, dentry.parent, stamp_));
  if (is_covered && is_calm && (inode != no_inode || options_.caches_absence)) {
    if (put(now, dentry, new_entry(now, inode))) return options_.timeout;
    if (is_alone()) return cache_timeout_max;
  }
  const Entry* earlier = find(dentry);
  if (earlier == nullptr) return {};
  // If a LOOKUP contradicts a cached positive dentry, the kernel goes on using that dentry until
  // the caller has taken the reply. So the old entry stays in the table. The caller will drop the
  // dentry and send a second LOOKUP.
  const bool is_still_used = !is_new && earlier->inode != no_inode && earlier->is_cached;
  if (earlier->inode == inode || is_still_used) {
    const bool stays_stale = earlier->is_stale && earlier->inode != inode;
    put(now, dentry, {earlier->inode, earlier->kept_until, /*is_cached=*/false, stays_stale});
  } else {
    erase(dentry);
  }
  return {};
}

// Which names the reply had is not known, so it covers all that were given since.
void DentryTable::prolong(TimePoint now, fs::InodeNumber directory, TimePoint sent) {
  const auto found = directories_.find(directory);
  if (found == directories_.end()) return;
  const TimePoint from = new_entry(sent - reply_timeout, no_inode).kept_until;
  const TimePoint until = new_entry(now, no_inode).kept_until;
  for (auto& [name, entry] : found->second.entries) {
    if (entry.kept_until >= from) entry.kept_until = until;
  }
  found->second.kept_until = until;
  found->second.cached_until = until - cache_timeout_max;
}

void DentryTable::removed(TimePoint now, fs::Dentry dentry) {
  if (!is_alone()) return erase(dentry);
  sweep(now);
  put(now, dentry, new_entry(now, no_inode));
}

void DentryTable::renamed(TimePoint now, fs::Dentry from, fs::Dentry to, fs::InodeNumber moved,
                          fs::InodeNumber exchanged) {
  const auto take = [&](fs::Dentry dentry, fs::InodeNumber inode) -> std::optional<Entry> {
    std::optional<Entry> taken;
    if (const Entry* entry = find(dentry)) {
      taken = Entry{entry->inode, entry->kept_until, entry->is_cached};
    }
    erase(dentry);
    return is_alone() ? new_entry(now, inode) : taken;
  };
  sweep(now);
  const std::optional<Entry> source = take(from, moved), target = take(to, exchanged);
  if (source) put(now, to, *source);
  if (target && (exchanged != no_inode || is_alone())) put(now, from, *target);
}

void DentryTable::forgotten(fs::InodeNumber directory) {
  const auto found = directories_.find(directory);
  if (found == directories_.end()) return;
  size_ -= found->second.entries.size();
  directories_.erase(found);
}

std::optional<fs::InodeNumber> DentryTable::cached_at(TimePoint now, fs::Dentry dentry) const {
  const Entry* entry = find(dentry);
  if (entry == nullptr || !entry->is_cached || !is_kept(now, entry->kept_until)) return {};
  return entry->inode;
}

bool DentryTable::is_fresh(TimePoint now, fs::Dentry dentry) const {
  const Entry* entry = find(dentry);
  return entry != nullptr && is_kept(now + cache_timeout_max - reply_timeout, entry->kept_until);
}

void DentryTable::revoked(TimePoint now, fs::InodeNumber directory) {
  if (is_alone() || planted(Fault::fuse_dentries_not_checked)) return;
  const auto found = directories_.find(directory);
  if (found == directories_.end()) return;
  Directory& state = found->second;
  state.revoked = ++stamp_;
  if (now < state.revoke_counts_until) state.contended_until = now + cache_timeout_max;
  state.revoke_counts_until = now + cache_timeout_max;
}

void DentryTable::revoke_all() {
  ++stamp_;
  for (auto& [inode, directory] : directories_) directory.revoked = stamp_;
}

void DentryTable::set_contended(TimePoint now, fs::InodeNumber directory) {
  Directory& state = directories_[directory];
  state.contended_until = state.revoke_counts_until = now + cache_timeout_max;
}

bool DentryTable::is_checked(TimePoint now, fs::InodeNumber directory, Stamp stamp) const {
  const auto found = directories_.find(directory);
  if (found == directories_.end()) return true;
  const Directory& state = found->second;
  return state.checked >= std::min(state.revoked, stamp) || state.entries.empty() ||
         !is_kept(now, state.kept_until);
}

TimePoint DentryTable::cached_until(fs::InodeNumber directory) const {
  const auto found = directories_.find(directory);
  return found == directories_.end() ? TimePoint() : found->second.cached_until;
}

DentryTable::Check DentryTable::begin_check(TimePoint now, fs::InodeNumber directory) const {
  Check check{.stamp = stamp_};
  const auto found = directories_.find(directory);
  if (found == directories_.end()) return check;
  for (const auto& [name, entry] : found->second.entries) {
    if (is_kept(now, entry.kept_until)) check.names.push_back(name);
  }
  std::ranges::sort(check.names);  // The result must not depend on the order of a hash map.
  return check;
}

std::vector<std::string> DentryTable::compare(fs::InodeNumber directory,
                                              std::span<const std::string> names,
                                              std::span<const fs::InodeNumber> found) {
  CHECK(names.size() == found.size());
  std::vector<std::string> stale;
  for (std::size_t i = 0; i < names.size(); ++i) {
    const Entry* entry = find({directory, names[i]});
    if (entry == nullptr || entry->inode == found[i]) continue;
    directories_.at(directory).entries.at(names[i]).is_stale = true;
    stale.push_back(names[i]);
  }
  return stale;
}

bool DentryTable::is_stale(fs::Dentry dentry) const {
  const Entry* entry = find(dentry);
  return entry != nullptr && entry->is_stale;
}

std::vector<std::string> DentryTable::end_check(fs::InodeNumber directory,
                                                std::vector<std::string> stale, Stamp stamp) {
  std::erase_if(stale, [&](const std::string& name) { return !is_stale({directory, name}); });
  for (const std::string& name : stale) erase({directory, name});
  const auto found = directories_.find(directory);
  if (found != directories_.end()) found->second.checked = std::max(found->second.checked, stamp);
  return stale;
}

// Removes the entries that need not be remembered any longer, at most once in cache_timeout_max. A
// mount that is alone keeps those whose change is not durable yet, or whose directory is unchecked.
void DentryTable::sweep(TimePoint now) {
  if (now < next_sweep_) return;
  next_sweep_ = now + cache_timeout_max;
  const TimePoint obsolete =
      is_alone() ? std::min(now, durable_until_.value_or(now) + history_timeout) : now;
  for (auto at = directories_.begin(); at != directories_.end();) {
    Directory& directory = at->second;
    if (!is_alone() || directory.checked >= directory.revoked) {
      size_ -= absl::erase_if(directory.entries, [obsolete](const auto& entry) {
        return entry.second.kept_until <= obsolete;
      });
    }
    const auto swept = at++;
    if (directory.entries.empty() && directory.revoke_counts_until <= now) {
      directories_.erase(swept);
    }
  }
}

std::vector<SavedDentry> DentryTable::save(TimePoint now) const {
  std::vector<SavedDentry> all;
  for (const auto& [parent, directory] : directories_) {
    for (const auto& [name, entry] : directory.entries) {
      if (entry.kept_until <= now) continue;
      all.push_back({{parent, name, entry.inode}, entry.kept_until - now, entry.is_cached});
    }
  }
  return all;
}

void DentryTable::restore(TimePoint now, const SavedDentry& saved) {
  put(now, saved.link.dentry(), {saved.link.inode, now + saved.kept_for, saved.is_cached});
  directories_[saved.link.parent].revoked = ++stamp_;
}

}  // namespace plumeria::fuse
