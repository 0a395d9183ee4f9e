// Records the names under which the kernel may have each inode, whether or not their timeouts have
// passed (docs/design/kernel.md, "Two renames"). Does no I/O and reads no clock.
//
// If both arguments of rename(2) lead to the same inode, the kernel reports success without asking
// the daemon. So the daemon must not give the kernel a file under its new name while a rename could
// still reach that file by a former name. This class tells when that danger is over.
//
// A name is *active* while a rename(2) may have resolved it already, or could resolve it without a
// LOOKUP. A rename keeps its directories locked in the kernel from its lookups to its end. So a
// name stops being active at the first *barrier* after its timeout, which is a moment at which
// somebody else is known to have locked its directory. It also stops when the kernel drops or
// expires the dentry under that lock. A later LOOKUP with another result does not end it.
//
// Invariant  Every positive dentry of the kernel is among names_of() its inode. The reverse does
//            not hold, because the kernel drops dentries without telling the daemon.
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
  // Sets the directory that is the root of the mount, and its path in the store. path_of() needs
  // them, because the kernel has no name for its root.
  void set_root(fs::InodeNumber inode, std::string path);
  // Records that a reply gives the kernel the inode under this name. `is_cached`: the name gets a
  // timeout. A directory has only one name, so its former name no longer leads to it.
  void add(TimePoint now, fs::InodeNumber inode, bool is_directory, fs::Dentry dentry,
           bool is_cached);
  // Records that a reply tells the kernel that the name no longer leads to its former inode. The
  // name stays active for that inode, because a rename may have resolved it before.
  void contradict(fs::Dentry dentry) { by_name_.erase(hash_of(dentry)); }
  // Keeps the name active, whatever barriers pass, until timed_out() or remove(). It is for a name
  // that the kernel has cached with long_timeout.
  void keep_active(fs::InodeNumber inode, fs::Dentry dentry);
  // Ends keep_active(). The name then stays active until a barrier at `when` or later.
  void timed_out(TimePoint when, fs::InodeNumber inode, fs::Dentry dentry);
  // Records that the kernel has expired the dentry under its directory's lock, at `when` or later.
  // That makes the name inactive, unless keep_active() holds. The call does nothing if a reply has
  // given the name again since `when`.
  void expired(TimePoint when, fs::InodeNumber inode, fs::Dentry dentry);
  // Records that the kernel has dropped or moved the dentry under its directory's lock, at `when`
  // or later. That makes the name inactive. The call does nothing if a reply has given the name
  // again since `when`.
  void remove(TimePoint when, fs::InodeNumber inode, fs::Dentry dentry);
  // Records that the kernel has forgotten the inode.
  void forget(fs::InodeNumber inode);
  // Records a barrier: every call that had the directory locked at `when` has ended, or has sent
  // its last request.
  void passed_barrier(TimePoint when, fs::InodeNumber directory);
  // Record that another mount may change this inode, or all inodes, from now on.
  void revoked(fs::InodeNumber inode);
  void revoke_all();

  // The inode that the kernel was last given under this name, or no_inode.
  fs::InodeNumber inode_at(fs::Dentry dentry) const;
  // All names for which inode_at() returns this inode.
  std::vector<Name> names_of(fs::InodeNumber inode) const;
  // The active names of the inode, except for the name `but`. They include contradicted ones.
  std::vector<Name> active_names(fs::InodeNumber inode, fs::Dentry but) const;
  bool is_active(fs::InodeNumber inode, fs::Dentry dentry) const {
    const auto found = by_inode_.find({inode, hash_of(dentry)});
    return found != by_inode_.end() && is_active(found->second);
  }
  // When a reply last gave the inode under this name. Requires: the name is among names_of().
  TimePoint given_at(fs::InodeNumber inode, fs::Dentry dentry) const {
    return by_inode_.at({inode, hash_of(dentry)}).given;
  }
  // Until when the kernel may use this name without a LOOKUP. The result does not allow for
  // long_timeout. Requires: the name is among names_of().
  TimePoint usable_until(fs::InodeNumber inode, fs::Dentry dentry) const {
    return by_inode_.at({inode, hash_of(dentry)}).usable_until;
  }
  // How many of names_of() the inode began to lead to it later than this name did.
  std::size_t count_younger(fs::InodeNumber inode, fs::Dentry dentry) const;
  // Whether a reply after `when` has given the inode under any name except `but`.
  bool is_given_since(TimePoint when, fs::InodeNumber inode, fs::Dentry but) const;
  // Whether a reply has given this name since the last barrier of its directory. The caller of that
  // request may still have the directory locked, and may not have taken the reply yet.
  bool may_be_in_flight(fs::InodeNumber inode, fs::Dentry dentry) const;
  // Whether the directory had active names at its last revoke, and no barrier has been tried since.
  // The daemon then passes one early, so that those names are inactive when a LOOKUP needs that.
  bool wants_barrier(fs::InodeNumber directory) const;
  void barrier_tried(fs::InodeNumber directory) { directories_[directory].is_revoked = false; }
  // The name under which the inode was given last, even if that name has been removed since. For a
  // directory that is still in use, this is its place in the kernel's tree.
  std::optional<Name> last_name(fs::InodeNumber inode) const;
  fs::InodeNumber last_parent(fs::InodeNumber inode) const {
    return last_name(inode).value_or(Name()).parent;
  }
  // Whether another mount may have renamed the inode since it was given under this name.
  bool is_doubtful(fs::InodeNumber inode, fs::Dentry dentry) const {
    const auto found = by_inode_.find({inode, hash_of(dentry)});
    return found == by_inode_.end() || found->second.is_doubtful;
  }
  // Whether a subdirectory of `parent` has been given another name at `when` or later.
  bool has_moved_from_since(fs::InodeNumber parent, TimePoint when) const {
    const auto found = directories_.find(parent);
    return found != directories_.end() && found->second.moved_from >= when;
  }
  // The inode's path in the store, put together from last names, for messages. If an ancestor has
  // no known name, the path begins with "inode N". `recent`, unless null, supplies missing names.
  std::string path_of(fs::InodeNumber inode, const RecentNames* recent = nullptr) const;

  // For a take-over. restore() treats an active name as if it had just been cached, and its
  // directory as revoked.
  std::vector<SavedName> save() const;
  void restore(TimePoint now, const SavedName& saved);

 private:
  struct Record {
    Name name;
    TimePoint given{}, usable_until{};  // see given_at() and usable_until()
    bool is_kept_active = false, is_doubtful = true;
    std::uint32_t serial = 0;  // Grows in the order in which names began to lead to their inodes.
  };
  struct Directory {
    // The time of the last barrier, and the latest `usable_until` of any name in the directory.
    TimePoint barrier{}, usable_until{};
    TimePoint moved_from{};  // see has_moved_from_since()
    bool is_revoked = false;
  };
  using Key =
      std::pair<fs::InodeNumber, std::uint64_t>;  // an inode, and hash_of() one of its names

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
