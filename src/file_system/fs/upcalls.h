// The calls from the file system up into the kernel layer: node/fuse, or the simulator's model of a
// kernel. `fs` asks what only that layer knows, and reports changes that no reply will show.
// (What a mount asks of the kernel during a revoke is in mount/kernel_cache.h.)
//
// Invariant  A call may come while locks are pinned or a transaction is open. So no method but
//            follow_directory(), follow_file() and after_closes() may suspend, or call back into
//            the file system.
// Ownership  FileSystem borrows the object, which outlives it.
// Threads    The executor's.
// Errors     None. The default implementations suit a kernel that caches nothing. Methods on
//            which a check depends have none, so that the check cannot be left out by mistake.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "file_system/fs/operations.h"
#include "runtime/base/number.h"
#include "schema/lock/file_change.h"

namespace plumeria::fs {

// A caller's supplementary groups, and its privileges over one file (capabilities(7)).
struct Credentials {
  // False if the caller could not be identified. It may then have more groups and privileges than
  // are listed here.
  bool is_complete = true;
  bool acts_as_owner = false;   // CAP_FOWNER
  bool changes_owners = false;  // CAP_CHOWN
  bool keeps_set_id = false;    // CAP_FSETID
  bool overrides_mode = false;  // CAP_DAC_OVERRIDE
  bool links_any_file = false;  // CAP_FOWNER, or the sysctl fs.protected_hardlinks is off
  bool reads_any_file = false;  // CAP_DAC_OVERRIDE or CAP_DAC_READ_SEARCH
  std::vector<std::uint32_t> groups;

  static Credentials of_root() { return {true, true, true, true, true, true, true}; }
};

class Upcalls {
 public:
  virtual ~Upcalls() = default;

  // The generation of the file that the kernel has cached under this number, which is the file that
  // its requests mean: the number may have been reused since. 0 if it has none or cannot tell; then
  // a request means whichever file has the number now.
  virtual std::uint64_t cached_generation(InodeNumber) const = 0;

  // Whether a process may hold the inode without a handle: by O_PATH, as its working directory, or
  // by a bind mount. Such an inode is not freed before Operations::forget().
  virtual bool may_hold(InodeNumber) const { return false; }
  // All inodes that the kernel has, in an order that depends only on earlier calls.
  virtual std::vector<InodeNumber> cached_inodes() const { return {}; }
  // Whether the kernel has the inode, and it is a directory.
  virtual bool is_directory(InodeNumber) const { return false; }
  // The directory in which the kernel has last found the inode, or 0. It guides prefetches.
  virtual InodeNumber directory_of(InodeNumber) const { return {}; }
  // Whether the kernel probably has this name and its file's attributes cached for a long time. A
  // listing then leaves the attributes out. A wrong answer costs one request.
  virtual bool has_old_file(Dentry, InodeNumber) const { return false; }
  // The inode has no link left. The kernel is to drop its dentries in the background, so that it
  // forgets the inode as soon as no process holds it.
  virtual void prune(InodeNumber) {}
  // Called when another mount has renamed a directory that the kernel has cached, or has changed
  // its owner. Makes the kernel move the directory to its new path and reload its permissions, for
  // which the kernel layer calls Operations. A move that takes more than 100 ms goes on in the
  // background. Requires: the caller has no pins.
  virtual Task<void> follow_directory(InodeNumber /*directory*/) { co_return; }
  // Called when another mount has changed the size or the owner of a file that is open here. Gives
  // the kernel the new ones, for which the kernel layer may call Operations, and then calls `done`.
  // That may be after the file system has ended. Requires: the caller has no pins.
  virtual void follow_file(const lock::FileChange&, Callback done) { done(); }
  // Calls `done` when the file's handles that processes have closed by now are released. That may
  // be after the file system has ended. It is not called if the handles are no longer this mount's.
  virtual void after_closes(InodeNumber, Callback done) { done(); }

  // Another mount may have read the inode. The kernel is to show the new access time in a second.
  virtual void access_time_changed(InodeNumber) {}

  // Whether write(2) puts the file's data into the kernel's page cache. The file system then keeps
  // no copy of its own after write-back.
  virtual bool caches_writes(InodeNumber) const { return false; }
  // Whether the kernel may have valid pages of the file.
  virtual bool may_have_pages(InodeNumber) const { return false; }
  // Whether a mapping may have stored into such a page.
  virtual bool may_have_dirty_pages(InodeNumber) const { return false; }

  // Returns the caller's groups, and its privileges over `file`, so that the file system can repeat
  // a permission check of the kernel (fs/xattr/owner_checks.h). The call may be slow, so it is made
  // only when the result depends on it.
  virtual Credentials credentials_of(const Caller&, const Permissions& file) const = 0;
  // Whether the kernel's cache maps this name to this inode, and has `uid` as the inode's owner.
  virtual bool has_cached_owner(Dentry, InodeNumber, std::uint32_t /*uid*/) const { return false; }

  // An operation is about to make its first change. Returns false if the process that made
  // `request` has been killed, and then the operation changes nothing. After true, that process
  // stays in its system call until the operation has ended.
  virtual bool may_take_effect(std::uint64_t request) = 0;
  // Whether the caller of `request` may lack its reply, and so may have the call made once more.
  virtual bool is_unanswered(std::uint64_t /*request*/) const { return false; }
  // For people: the path in the store under which the kernel has last had the inode. Where a name
  // is unknown, it begins with "inode N" instead of a slash.
  virtual std::string path_of(InodeNumber inode) const {
    return "inode " + std::to_string(raw(inode));
  }

  // Whether a rename may move `file` away from the dentry. False if the kernel has cached another
  // file there and would move that one in its cache; the rename then fails with Errc::stale.
  virtual bool is_rename_source(Dentry, InodeNumber file) const = 0;

  // These two report a committed change to an inode that the request does not name by number,
  // before the request is answered. `exchanged` is 0 unless the rename was an exchange.
  virtual void renamed(Dentry /*from*/, Dentry /*to*/, InodeNumber /*moved*/,
                       InodeNumber /*exchanged*/) {}
  virtual void lost_link(Dentry, InodeNumber, bool /*has_links*/) {}

  // Reports that all changes of names that were answered before `until` are durable, so that a loss
  // of the lease can no longer undo them.
  virtual void names_are_durable(TimePoint /*until*/) {}

  // The disk has refused the file's dirty data for good, and the kernel still shows them. Its pages
  // and attributes are to be invalidated in the background. That must not depend on a revoke, which
  // a full disk may prevent.
  virtual void lost_data(InodeNumber inode) = 0;
};

}  // namespace plumeria::fs
