// Decides for how long the kernel may cache each dentry, and remembers the dentries that it may
// still be using (docs/design/kernel.md, "Dentries").
//
// After the lock of a directory has been revoked, another mount may change its names. The directory
// is then *unchecked*. A *check* takes the lock again, compares the remembered dentries with the
// directory, and has those invalidated that differ:
//
//   checked ── revoked() ──► unchecked ── begin_check(), compare(), end_check() ──► checked
//
// While a directory is unchecked, this table lets no further dentry in it be cached. Its owner,
// DentryCache, must also keep the kernel from caching the directory's attributes. Every path
// through the directory then begins with a GETATTR, which the daemon holds back until the check is
// done.
//
// A mount that is alone lets the kernel cache dentries for ever. It remembers only the names that
// it has changed itself, at least until those changes are durable. If it loses its lease before
// then, the changes are undone, and the dentries need a check.
//
// Does no I/O and reads no clock. The time `now` must never go back.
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
    // The timeout of a cached dentry: at most cache_timeout_max, or for_ever if the mount is alone.
    Duration timeout{};
    // Whether negative dentries may be cached, which requires that the kernel can invalidate them.
    bool caches_absence = true;
    // When the table has this many entries, further dentries are not cached, or only for
    // cache_timeout_max if the mount is alone.
    std::size_t entries_max = 1u << 18;
  };
  // A counter that grows with each revoke. It tells which revokes came before a check or a request.
  using Stamp = std::uint64_t;

  explicit DentryTable(Options options) : options_(options) {}

  // Records a reply that tells the kernel which inode a name leads to; no_inode means that the name
  // does not exist. Returns the timeout for the dentry, which is zero if it must not be cached.
  // `is_covered`: the reply is sent while the directory's lock is pinned.
  // `is_new`: the request has created the name, and not just looked it up.
  Duration replied(TimePoint now, fs::Dentry dentry, fs::InodeNumber inode, bool is_covered,
                   bool is_new);
  // A reply of the time `sent` has not been taken yet, so the timeouts of the dentries that it has
  // put into the directory begin later than `now`.
  void prolong(TimePoint now, fs::InodeNumber directory, TimePoint sent);
  // Records that this mount has removed the name.
  void removed(TimePoint now, fs::Dentry dentry);
  // Records that this mount has renamed the inode `moved`. For RENAME_EXCHANGE, `exchanged` is the
  // inode that goes the other way; otherwise it is no_inode. The kernel moves a dentry together
  // with its timeout, so the entries move too.
  void renamed(TimePoint now, fs::Dentry from, fs::Dentry to, fs::InodeNumber moved,
               fs::InodeNumber exchanged);
  // The kernel has forgotten the directory, and with it all dentries in it.
  void forgotten(fs::InodeNumber directory);

  // The inode that the kernel has cached under this name, or no_inode for a negative dentry.
  // Returns nothing if the name is not cached, or if its timeout passed cache_timeout_max ago or
  // more.
  std::optional<fs::InodeNumber> cached_at(TimePoint now, fs::Dentry dentry) const;
  // Whether the dentry's timeout may still be running. This allows reply_timeout for the caller to
  // have taken the reply, at which the timeout began.
  bool is_fresh(TimePoint now, fs::Dentry dentry) const;

  // Records that the directory's lock is revoked, which makes it unchecked. A second revoke within
  // cache_timeout_max also has the effect of set_contended(). A mount that is alone ignores this.
  void revoked(TimePoint now, fs::InodeNumber directory);
  // Makes all directories unchecked, even if the mount is alone. It is for the end of a lease.
  void revoke_all();
  // Lets no dentry in the directory be cached for the next cache_timeout_max.
  void set_contended(TimePoint now, fs::InodeNumber directory);

  Stamp stamp() const { return stamp_; }
  // Whether a check has covered every revoke of the directory up to `stamp`. It is also true if the
  // directory has no remembered dentries that could be stale.
  bool is_checked(TimePoint now, fs::InodeNumber directory, Stamp stamp) const;
  // The time at which the last cached dentry in the directory times out.
  TimePoint cached_until(fs::InodeNumber directory) const;

  // A check covers only the revokes that came before begin_check(). Its list of names is fixed
  // then, and while it waits for the lock, a rename by this mount may bring in a further dentry.
  struct Check {
    std::vector<std::string> names;  // to be looked up in the directory, under its lock
    Stamp stamp = 0;
  };
  Check begin_check(TimePoint now, fs::InodeNumber directory) const;
  // `found[i]` is the inode to which `names[i]` leads in the directory now, or no_inode. Marks the
  // dentries that differ as stale, and returns their names, which are to be invalidated.
  std::vector<std::string> compare(fs::InodeNumber directory, std::span<const std::string> names,
                                   std::span<const fs::InodeNumber> found);
  // Whether compare() has marked this dentry as stale, and no reply has replaced it since.
  bool is_stale(fs::Dentry dentry) const;
  // Ends a check after the names in `stale` have been invalidated. `stamp` is Check::stamp. Forgets
  // and returns those of the names that no reply has given to the kernel again in the meantime.
  std::vector<std::string> end_check(fs::InodeNumber directory, std::vector<std::string> stale,
                                     Stamp stamp);

  std::size_t size() const { return size_; }

  // Records that the changes of names which were answered before `until` are durable.
  void names_are_durable(TimePoint until) { durable_until_ = until; }

  // For a take-over. restore() makes the dentry's directory unchecked.
  std::vector<SavedDentry> save(TimePoint now) const;
  void restore(TimePoint now, const SavedDentry& saved);

 private:
  struct Entry {
    fs::InodeNumber inode{};
    // Until when the entry is remembered. That is cache_timeout_max later than the dentry's nominal
    // timeout, because the kernel starts the timeout only when the caller takes the reply.
    TimePoint kept_until{};
    // False if a later reply gave the name a timeout of zero. The entry is remembered all the same,
    // because the kernel may take the two replies in the opposite order.
    bool is_cached = true;
    bool is_stale = false;  // A check has found it wrong, and is invalidating it.
  };
  struct Directory {
    absl::flat_hash_map<std::string, Entry> entries;
    TimePoint cached_until{}, kept_until{};  // the latest values among its entries
    // A revoke before `revoke_counts_until` is the second one within cache_timeout_max.
    TimePoint revoke_counts_until{}, contended_until{};
    Stamp revoked = 0, checked = 0;  // of the last revoke, and of the last completed check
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
  std::optional<TimePoint> durable_until_;  // empty until names_are_durable() is first called
};

}  // namespace plumeria::fuse
