// Decides for how long the kernel may cache each dentry, and remembers those that it may use
// without asking, so that they can be compared with their directory after a revoke
// (docs/design/kernel.md, "Dentries"). Does no I/O and reads no clock; `now` never goes back.
//
//   checked ── revoked() ──► unchecked ── begin_check(), compare(), end_check() ──► checked
//
// An unchecked directory gets no further cached dentries, and the caller must keep the kernel from
// caching its attributes. Every path through it then begins with a GETATTR.
//
// A mount that is alone has its dentries cached for ever. It remembers only those that it has
// changed, and until the changes are durable, because a loss of its lease would undo them.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "file_system/fs/operations.h"
#include "node/fuse/cache/policy/inode_names.h"
#include "runtime/base/time.h"

namespace plumeria::fuse {

class DentryTable {
 public:
  struct Options {
    Duration timeout{};          // at most cache_timeout_max, or for_ever if the mount is alone
    bool caches_absence = true;  // The kernel can invalidate negative dentries.
    std::size_t entries_max = 1u << 18;
  };
  // Orders revokes and checks.
  using Stamp = std::uint64_t;

  explicit DentryTable(Options options) : options_(options) {}

  // A reply tells the kernel what a name leads to (no_inode: nothing). Returns its timeout.
  // `is_covered`: the directory's lock is pinned. `is_new`: the request has made the name.
  Duration replied(TimePoint now, fs::Dentry dentry, fs::InodeNumber inode, bool is_covered,
                   bool is_new);
  // This mount has removed the name.
  void removed(TimePoint now, fs::Dentry dentry);
  // This mount has renamed `moved`, in exchange for `exchanged` unless that is no_inode. The kernel
  // moves dentries with their timeouts.
  void renamed(TimePoint now, fs::Dentry from, fs::Dentry to, fs::InodeNumber moved,
               fs::InodeNumber exchanged);
  // The kernel has forgotten the directory, and with it all dentries in it.
  void forgotten(fs::InodeNumber directory);

  // What the kernel has under this name if it may use that without asking, or did so lately.
  std::optional<fs::InodeNumber> cached_at(TimePoint now, fs::Dentry dentry) const;
  // Whether its timeout may not have passed.
  bool is_fresh(TimePoint now, fs::Dentry dentry) const;

  // Another mount may change the directory from now on. If that happens twice within
  // cache_timeout_max, the directory is contended. A mount that is alone ignores this.
  void revoked(TimePoint now, fs::InodeNumber directory);
  void revoke_all();
  // No dentry of the directory is cached for the next cache_timeout_max.
  void set_contended(TimePoint now, fs::InodeNumber directory);

  Stamp stamp() const { return stamp_; }
  // Whether the directory was checked after each revoke up to `stamp`, or has nothing to check.
  bool is_checked(TimePoint now, fs::InodeNumber directory, Stamp stamp) const;
  // When the last of its dentries times out.
  TimePoint cached_until(fs::InodeNumber directory) const;

  // A check covers only the revokes before its beginning: while it waits for the lock, a rename of
  // this mount may bring in a dentry that is not among its names.
  struct Check {
    std::vector<std::string> names;  // to look up
    Stamp stamp = 0;
  };
  Check begin_check(TimePoint now, fs::InodeNumber directory) const;
  // `found` is what they lead to, under the lock. Returns the names to invalidate.
  std::vector<std::string> compare(fs::InodeNumber directory, std::span<const std::string> names,
                                   std::span<const fs::InodeNumber> found);
  // Whether a name that compare() has returned is still to be invalidated.
  bool is_stale(fs::Dentry dentry) const;
  // They are invalidated. `stamp` is that of the Check. Returns those of them that the kernel has
  // not been given again since.
  std::vector<std::string> end_check(fs::InodeNumber directory, std::vector<std::string> stale,
                                     Stamp stamp);

  std::size_t size() const { return size_; }

  // As fs::Upcalls::names_are_durable().
  void names_are_durable(TimePoint until) { durable_until_ = until; }

  // For a take-over. The directory of a restored dentry is unchecked.
  std::vector<SavedDentry> save(TimePoint now) const;
  void restore(TimePoint now, const SavedDentry& saved);

 private:
  struct Entry {
    fs::InodeNumber inode{};
    // Later than the timeout, because that begins only when the caller takes the reply.
    TimePoint kept_until{};
    bool is_cached = true;  // False if a later reply had no timeout, and may have been taken first.
    bool is_stale = false;  // It is being invalidated.
  };
  struct Directory {
    absl::flat_hash_map<std::string, Entry> entries;
    TimePoint cached_until{}, kept_until{};  // the latest of its entries
    TimePoint revoke_counts_until{}, contended_until{};
    Stamp revoked = 0, checked = 0;
  };

  bool is_alone() const;
  bool is_kept(TimePoint now, TimePoint kept_until) const { return is_alone() || now < kept_until; }
  const Entry* find(fs::Dentry dentry) const;
  Entry new_entry(TimePoint now, fs::InodeNumber inode) const;
  bool put(TimePoint now, fs::Dentry dentry, Entry entry);  // false: the table is full
  void erase(fs::Dentry dentry);
  void sweep(TimePoint now);

  const Options options_;
  absl::flat_hash_map<fs::InodeNumber, Directory> directories_;
  std::size_t size_ = 0;
  Stamp stamp_ = 0;
  TimePoint next_sweep_{};
  std::optional<TimePoint> durable_until_;  // none before the first report
};

}  // namespace plumeria::fuse
