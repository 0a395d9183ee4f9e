// Decides which files the kernel may cache for as long as their lock is held, and when their names
// must be expired afterwards (docs/design/kernel.md, "Old files"). Does no I/O and reads no clock.
//
// No mount can remove or rename a file without its lock. So that lock alone covers a long timeout
// of its name, and nothing is compared with the directory.
//
//   covered ── revoked() ──► uncovered ── expired() ──► expired, and due again a few times
//
// The caller lets no path through a directory while a name in it is due. Expiry is repeated because
// a reply in flight can give the name its timeout back.
//
// The names of other files are expired at a revoke too, so that a call by path learns the file's
// new owner from a LOOKUP. They soon time out anyway, so they are expired only once.
//
// Ownership  Borrows the InodeNames, in which it keeps uncovered names active.
// Memory     A few bits for a file whose lock is held, and about 150 bytes for a name to expire.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>
#include <absl/container/flat_hash_map.h>

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "node/fuse/cache/policy/inode_names.h"
#include "runtime/base/containers/number_set.h"

namespace plumeria::fuse {

class OldFiles {
 public:
  struct Options {
    Duration timeout{};           // of all other files
    std::optional<Duration> age;  // of an old file's ctime; nothing: no file is old
  };
  // Orders revokes and expiries.
  using Stamp = std::uint64_t;

  OldFiles(Options options, InodeNames& names) : options_(options), names_(names) {}

  // A wrong clock makes this wrong, which only costs requests.
  bool is_old(WallTime now, const fs::Attributes& file) const;
  // A reply gives the name a long timeout. Requires: the file's lock is pinned.
  void name_cached(TimePoint now, fs::Dentry dentry, fs::InodeNumber file);

  // The file's lock is revoked. Returns the directories whose attributes must be invalidated.
  // `with_lease`: all locks may be lost.
  std::vector<fs::InodeNumber> revoked(TimePoint now, fs::InodeNumber file, bool with_lease);
  // Makes those names of the inode due whose short timeout may still be running. Returns the
  // directories whose attributes must be invalidated.
  std::vector<fs::InodeNumber> expire_short_names(TimePoint now, fs::InodeNumber inode);
  // Forgets the names of the directory that are due, but have timed out by themselves.
  void drop_timed_out(TimePoint now, fs::InodeNumber directory);
  // This mount has renamed, and InodeNames knows. The kernel moves dentries with their timeouts.
  // Returns whether a name to expire has moved, so that both directories must be invalidated.
  bool renamed(TimePoint now, fs::Dentry from, fs::Dentry to, bool is_exchange);
  // To be called before InodeNames::forget().
  void forgotten(fs::InodeNumber inode);

  // When the next name of the directory is due; TimePoint::max() if none ever is.
  TimePoint due_at(fs::InodeNumber directory) const;
  // Whether it has names to expire even for a request that arrived before they became uncovered.
  // A daemon that was stopped may read a request before it notices that its lease has ended.
  bool is_overdue(fs::InodeNumber directory) const { return due_at(directory) == TimePoint::min(); }
  // Shortens a timeout of the inode's attributes, so that it ends when a name in it is due.
  Duration limit(TimePoint now, fs::InodeNumber inode, Duration timeout) const;
  std::vector<Name> due(TimePoint now, fs::InodeNumber directory, std::size_t max) const;
  // The file for which the name is yet to be expired, or no_inode.
  fs::InodeNumber expiring_at(fs::Dentry dentry) const;
  // The same, but only until its first expiry.
  fs::InodeNumber uncovered_at(fs::Dentry dentry) const;

  // To be taken when an expiry or a removal begins. Neither counts for later revokes.
  Stamp stamp() const { return stamp_; }
  // No call that locks the directory after `when` can get the name without a LOOKUP.
  void expired(TimePoint when, fs::Dentry dentry, Stamp stamp);
  // The same, and the kernel has dropped the dentry.
  void removed(TimePoint when, fs::Dentry dentry, Stamp stamp);

  // For a take-over: the names that may have a long timeout. `names` are those of InodeNames, which
  // is restored first. A restored name is overdue, as after the loss of a lease.
  std::vector<SavedLink> save(const std::vector<SavedName>& names) const;
  void restore(TimePoint now, const SavedLink& saved);

 private:
  struct Entry {
    fs::InodeNumber file{};
    TimePoint since{};  // the last reply that may be in flight
    TimePoint due{};
    Stamp stamp = 0;
    bool is_uncovered = true;
    TimePoint times_out = TimePoint::max();  // for a name with a short timeout
  };
  struct Directory {
    absl::btree_map<std::string, Entry> entries;
    absl::btree_set<std::pair<TimePoint, std::string>> by_due;
  };

  const Entry* find(fs::Dentry dentry) const;
  void put(fs::Dentry dentry, Entry entry);  // Requires: there is none.
  std::optional<Entry> take(TimePoint when, fs::Dentry dentry, Stamp stamp);

  const Options options_;
  InodeNames& names_;
  NumberSet<fs::InodeNumber> covered_;  // Any name of these files may have a long timeout.
  absl::flat_hash_map<fs::InodeNumber, Directory> directories_;  // none of them empty
  Stamp stamp_ = 0;
};

}  // namespace plumeria::fuse
