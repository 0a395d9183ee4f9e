#include "node/fuse/cache/policy/inode_names.h"

#include <absl/strings/str_cat.h>

#include "node/fuse/cache/policy/recent_names.h"
#include "node/fuse/timeouts.h"
#include "runtime/base/checksum.h"
#include "runtime/base/number.h"

namespace plumeria::fuse {
namespace {

// Last names were recorded at different times, and may form a cycle. This bound ends path_of()
// then.
constexpr std::size_t logged_path_max = 4096;
// Twice the longest timeout, because the kernel starts a timeout only when the caller takes the
// reply.
constexpr Duration cached_name_lifetime = 2 * cache_timeout_max;

}  // namespace

// The parent's number is hashed as input, and not used as the seed. XXH3 combines a seed and a
// short input by XOR, so short names would collide between directories with nearby numbers.
std::uint64_t InodeNames::hash_of(fs::Dentry dentry) {
  return checksum(std::as_bytes(std::span(&dentry.parent, 1)), checksum(as_bytes(dentry.name)));
}

void InodeNames::set_root(fs::InodeNumber inode, std::string path) {
  root_ = inode;
  root_path_ = std::move(path);
}

void InodeNames::add(TimePoint now, fs::InodeNumber inode, bool is_directory, fs::Dentry dentry,
                     bool is_cached) {
  const std::uint64_t hash = hash_of(dentry);
  const bool is_young = std::exchange(by_name_[hash], inode) != inode;
  if (is_young && is_directory) {
    const auto former = directories_.find(last_parent(inode));
    if (former != directories_.end()) former->second.moved_from = now;
  }
  if (is_young) {
    // The inode has a new name, so this is the time to erase its records that are no longer active.
    // A file may have thousands of links, so the search stops at the first other name that still
    // leads to it. A directory has only one name, so its other names no longer lead to it.
    for (auto at = by_inode_.lower_bound({inode, 0});
         at != by_inode_.end() && at->first.first == inode;) {
      const bool is_current = inode_at(at->second.name.dentry()) == inode;
      if (is_current && at->first.second != hash) {
        if (!is_directory) break;
        by_name_.erase(at->first.second);
      }
      at = is_active(at->second) ? std::next(at) : by_inode_.erase(at);
    }
  }
  const auto [at, is_new] = by_inode_.try_emplace({inode, hash});
  Record& record = at->second;
  if (is_new) record.name = Name(dentry);
  if (is_young) record.serial = ++last_serial_;
  record.is_doubtful = false;
  // One tick is added, because a barrier with the same time may have come before this reply.
  record.given = now + Duration(1);
  record.usable_until =
      std::max(record.usable_until, is_cached ? now + cached_name_lifetime : record.given);
  TimePoint& latest = directories_[dentry.parent].usable_until;
  latest = std::max(latest, record.usable_until);
}

void InodeNames::keep_active(fs::InodeNumber inode, fs::Dentry dentry) {
  const auto found = by_inode_.find({inode, hash_of(dentry)});
  if (found != by_inode_.end()) found->second.is_kept_active = true;
}

void InodeNames::timed_out(TimePoint when, fs::InodeNumber inode, fs::Dentry dentry) {
  const auto found = by_inode_.find({inode, hash_of(dentry)});
  if (found == by_inode_.end() || !std::exchange(found->second.is_kept_active, false)) return;
  found->second.usable_until = std::max(found->second.usable_until, when);
}

void InodeNames::expired(TimePoint when, fs::InodeNumber inode, fs::Dentry dentry) {
  const auto found = by_inode_.find({inode, hash_of(dentry)});
  if (found != by_inode_.end() && found->second.given <= when) found->second.usable_until = {};
}

void InodeNames::remove(TimePoint when, fs::InodeNumber inode, fs::Dentry dentry) {
  const auto found = by_inode_.find({inode, hash_of(dentry)});
  if (found == by_inode_.end() || found->second.given > when) return;
  if (inode_at(dentry) == inode) contradict(dentry);
  found->second.usable_until = {};
  found->second.is_kept_active = false;
  // The record of the name that was given last is kept, because last_name() needs it.
  const auto is_later = [&](const auto& other) { return other.second.given > found->second.given; };
  if (std::ranges::any_of(records_of(inode), is_later)) by_inode_.erase(found);
}

void InodeNames::forget(fs::InodeNumber inode) {
  for (auto at = by_inode_.lower_bound({inode, 0});
       at != by_inode_.end() && at->first.first == inode; at = by_inode_.erase(at)) {
    if (inode_at(at->second.name.dentry()) == inode) by_name_.erase(at->first.second);
  }
  directories_.erase(inode);
}

void InodeNames::passed_barrier(TimePoint when, fs::InodeNumber directory) {
  const auto found = directories_.find(directory);
  if (found != directories_.end()) found->second.barrier = std::max(found->second.barrier, when);
}

// A directory without a record has been forgotten by the kernel, so no name in it can be active.
TimePoint InodeNames::barrier_of(fs::InodeNumber directory) const {
  const auto found = directories_.find(directory);
  return found == directories_.end() ? TimePoint::max() : found->second.barrier;
}

void InodeNames::revoked(fs::InodeNumber inode) {
  for (auto at = by_inode_.lower_bound({inode, 0});
       at != by_inode_.end() && at->first.first == inode; ++at) {
    at->second.is_doubtful = true;
  }
  const auto found = directories_.find(inode);
  if (found == directories_.end()) return;
  found->second.is_revoked = found->second.usable_until > found->second.barrier;
}

void InodeNames::revoke_all() {
  for (auto& [key, record] : by_inode_) record.is_doubtful = true;
  for (auto& [inode, directory] : directories_) revoked(inode);
}

bool InodeNames::wants_barrier(fs::InodeNumber directory) const {
  const auto found = directories_.find(directory);
  return found != directories_.end() && found->second.is_revoked;
}

fs::InodeNumber InodeNames::inode_at(fs::Dentry dentry) const {
  const auto found = by_name_.find(hash_of(dentry));
  return found == by_name_.end() ? no_inode : found->second;
}

std::vector<Name> InodeNames::names_of(fs::InodeNumber inode) const {
  std::vector<Name> names;
  for (const auto& [key, record] : records_of(inode)) {
    if (inode_at(record.name.dentry()) == inode) names.push_back(record.name);
  }
  return names;
}

std::vector<Name> InodeNames::active_names(fs::InodeNumber inode, fs::Dentry but) const {
  std::vector<Name> names;
  for (const auto& [key, record] : records_of(inode)) {
    if (!record.name.is(but) && is_active(record)) names.push_back(record.name);
  }
  return names;
}

std::size_t InodeNames::count_younger(fs::InodeNumber inode, fs::Dentry dentry) const {
  const auto found = by_inode_.find({inode, hash_of(dentry)});
  if (found == by_inode_.end()) return 0;
  return std::ranges::count_if(records_of(inode), [&](const auto& entry) {
    return entry.second.serial > found->second.serial &&
           inode_at(entry.second.name.dentry()) == inode;
  });
}

bool InodeNames::is_given_since(TimePoint when, fs::InodeNumber inode, fs::Dentry but) const {
  return std::ranges::any_of(records_of(inode), [&](const auto& entry) {
    return entry.second.given > when && !entry.second.name.is(but);
  });
}

bool InodeNames::may_be_in_flight(fs::InodeNumber inode, fs::Dentry dentry) const {
  const auto found = by_inode_.find({inode, hash_of(dentry)});
  return found != by_inode_.end() && found->second.given > barrier_of(dentry.parent);
}

std::optional<Name> InodeNames::last_name(fs::InodeNumber inode) const {
  const Record* last = nullptr;
  for (const auto& [key, record] : records_of(inode)) {
    if (last == nullptr || record.given > last->given) last = &record;
  }
  return last == nullptr ? std::nullopt : std::optional(last->name);
}

std::string InodeNames::path_of(fs::InodeNumber inode, const RecentNames* recent) const {
  std::string path;
  while (inode != root_) {
    std::optional<Name> name = last_name(inode);
    if (!name && recent != nullptr && recent->find(inode) != nullptr) name = *recent->find(inode);
    if (!name || path.size() > logged_path_max) return absl::StrCat("inode ", raw(inode), path);
    path = absl::StrCat("/", name->text, path);
    inode = name->parent;
  }
  path.insert(0, root_path_);
  return path.empty() ? "/" : path;
}

std::vector<SavedName> InodeNames::save() const {
  std::vector<SavedName> all;
  all.reserve(by_inode_.size());
  for (auto at = by_inode_.begin(); at != by_inode_.end();) {
    const fs::InodeNumber inode = at->first.first;
    std::pair<TimePoint, std::size_t> last{TimePoint::min(), 0};
    for (; at != by_inode_.end() && at->first.first == inode; ++at) {
      const Record& record = at->second;
      last = std::max(last, {record.given, all.size()});
      all.push_back({{record.name.parent, record.name.text, inode},
                     inode_at(record.name.dentry()) == inode,
                     is_active(record)});
    }
    all[last.second].is_last = true;
  }
  return all;
}

void InodeNames::restore(TimePoint now, const SavedName& saved) {
  const fs::Dentry dentry = saved.link.dentry();
  const std::uint64_t hash = hash_of(dentry);
  const TimePoint usable_until = saved.is_active ? now + cached_name_lifetime : TimePoint();
  by_inode_[{saved.link.inode, hash}] = {Name(dentry), saved.is_last ? now : now - Duration(1),
                                         usable_until};
  if (saved.is_current) by_name_[hash] = saved.link.inode;
  if (!saved.is_current && !saved.is_active) return;
  TimePoint& latest = directories_[dentry.parent].usable_until;
  latest = std::max(latest, usable_until);
  revoked(dentry.parent);
}

}  // namespace plumeria::fuse
