// The names under which the kernel may hold each inode, whether or not their timeouts have passed
// (docs/design/kernel.md, "Two renames"). Does no I/O and reads no clock.
//
// A name is *active* while a rename(2) may have it, or could get it without a LOOKUP. A rename
// keeps its directories locked. So a name stays active until somebody else has locked its directory
// after the name's timeout, whatever later LOOKUPs of it were told.
//
// Invariant  Every positive dentry of the kernel is among names_of() its inode. The reverse does
//            not hold: the kernel drops dentries without notice.
// Memory     About 120 bytes for each name.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/flat_hash_map.h>

#include <cstdint>
#include <optional>
#include <ranges>
#include <string>
#include <vector>

#include "file_system/fs/operations.h"
#include "node/fuse/cache/policy/saved_records.h"
#include "runtime/base/time.h"

namespace plumeria::fuse {

// The inode of a name that does not exist.
constexpr fs::InodeNumber no_inode{0};

// An fs::Dentry that owns its text.
struct Name {
  fs::InodeNumber parent{};
  std::string text;

  Name() = default;
  explicit Name(fs::Dentry dentry) : parent(dentry.parent), text(dentry.name) {}
  fs::Dentry dentry() const { return {parent, text}; }
  bool is(fs::Dentry other) const { return parent == other.parent && text == other.name; }
};

class RecentNames;

class InodeNames {
 public:
  // The mount shows this directory of the store, and the kernel has no name for it.
  void set_root(fs::InodeNumber inode, std::string path);
  // A reply gives the kernel this inode under the name. A directory leaves its former name.
  void add(TimePoint now, fs::InodeNumber inode, bool is_directory, fs::Dentry dentry,
           bool is_cached);
  // A reply says that the name no longer leads to its inode. It stays active.
  void contradict(fs::Dentry dentry) { by_name_.erase(hash_of(dentry)); }
  // The name has a long timeout, so no barrier counts for it until timed_out() or remove().
  void keep_active(fs::InodeNumber inode, fs::Dentry dentry);
  void timed_out(TimePoint when, fs::InodeNumber inode, fs::Dentry dentry);
  // The kernel has ended the dentry's timeout under its directory's lock, at `when` or later. Does
  // nothing if a reply has given it since.
  void expired(TimePoint when, fs::InodeNumber inode, fs::Dentry dentry);
  // The kernel has dropped or moved the dentry under its directory's lock, at `when` or later. Does
  // nothing if a reply has given it since.
  void remove(TimePoint when, fs::InodeNumber inode, fs::Dentry dentry);
  void forget(fs::InodeNumber inode);
  // Every call that had the directory locked at `when` has ended, or has sent its last request.
  void passed_barrier(TimePoint when, fs::InodeNumber directory);
  // Another mount may change the directory, or any, from now on.
  void revoked(fs::InodeNumber directory);
  void revoke_all();

  fs::InodeNumber inode_at(fs::Dentry dentry) const;
  std::vector<Name> names_of(fs::InodeNumber inode) const;
  // The active names of the inode other than `but`.
  std::vector<Name> active_names(fs::InodeNumber inode, fs::Dentry but) const;
  bool is_active(fs::InodeNumber inode, fs::Dentry dentry) const {
    const auto found = by_inode_.find({inode, hash_of(dentry)});
    return found != by_inode_.end() && is_active(found->second);
  }
  // When a reply last gave this name. Requires: it is among names_of().
  TimePoint given_at(fs::InodeNumber inode, fs::Dentry dentry) const {
    return by_inode_.at({inode, hash_of(dentry)}).given;
  }
  // Until when the kernel may use this name without a LOOKUP, unless it has a long timeout.
  // Requires: it is among names_of().
  TimePoint usable_until(fs::InodeNumber inode, fs::Dentry dentry) const {
    return by_inode_.at({inode, hash_of(dentry)}).usable_until;
  }
  // How many of the inode's names the kernel has got later than this one.
  std::size_t count_younger(fs::InodeNumber inode, fs::Dentry dentry) const;
  // Whether the inode was given under another name than `but` after `when`.
  bool is_given_since(TimePoint when, fs::InodeNumber inode, fs::Dentry but) const;
  // Whether a reply that gave this name may not have been taken by a caller that locks its parent.
  bool may_be_in_flight(fs::InodeNumber inode, fs::Dentry dentry) const;
  // Whether the directory has been revoked with active names in it since barrier_tried().
  bool wants_barrier(fs::InodeNumber directory) const;
  void barrier_tried(fs::InodeNumber directory) { directories_[directory].is_revoked = false; }
  // The name that was added last, even if it has been removed since. That is where the kernel has a
  // directory which is still in use.
  std::optional<Name> last_name(fs::InodeNumber inode) const;
  fs::InodeNumber last_parent(fs::InodeNumber inode) const {
    return last_name(inode).value_or(Name()).parent;
  }
  // For messages: the path in the store by last names, or from the nearest inode without a name.
  // `recent`, if given, is asked for the names that are missing here.
  std::string path_of(fs::InodeNumber inode, const RecentNames* recent = nullptr) const;

  // For a take-over. An active name counts as just cached, and its directory as revoked.
  std::vector<SavedName> save() const;
  void restore(TimePoint now, const SavedName& saved);

 private:
  struct Record {
    Name name;
    TimePoint given{}, usable_until{};
    bool is_kept_active = false;
    std::uint32_t serial = 0;  // orders the names by when they began to lead to their inodes
  };
  struct Directory {
    TimePoint barrier{}, usable_until{};  // the latest of each
    bool is_revoked = false;
  };
  using Key = std::pair<fs::InodeNumber, std::uint64_t>;  // with hash_of() the name

  static std::uint64_t hash_of(fs::Dentry dentry);
  auto records_of(fs::InodeNumber inode) const {
    return std::ranges::subrange(by_inode_.lower_bound({inode, 0}),
                                 by_inode_.upper_bound({inode, UINT64_MAX}));
  }
  TimePoint barrier_of(fs::InodeNumber directory) const;
  bool is_active(const Record& record) const {
    return record.is_kept_active || record.usable_until > barrier_of(record.name.parent);
  }

  absl::btree_map<Key, Record> by_inode_;
  absl::btree_map<std::uint64_t, fs::InodeNumber> by_name_;  // by hash_of()
  absl::flat_hash_map<fs::InodeNumber, Directory> directories_;
  fs::InodeNumber root_ = fs::root_inode;
  std::string root_path_;
  std::uint32_t last_serial_ = 0;
};

}  // namespace plumeria::fuse
