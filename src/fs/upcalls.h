// The calls from the file system up into the kernel layer: src/fuse, or the simulator's model of a
// kernel. `fs` asks what only that layer knows, and reports changes that no reply will show.
// (What a mount asks of the kernel during a revoke is in mount/kernel_cache.h.)
//
// Invariant  A call may come while locks are pinned or a transaction is open. So no method but
//            follow_rename() may suspend, or call back into the file system.
// Ownership  FileSystem borrows the object, which outlives it.
// Threads    The executor's.
// Errors     None. The defaults suit a kernel that caches nothing. No check has a default.
#pragma once

#include <cstdint>
#include <vector>

#include "fs/operations.h"

namespace plumeria::fs {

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
  // The inode has no link left. The kernel is to drop its dentries in the background, so that it
  // forgets the inode as soon as no process holds it.
  virtual void prune(InodeNumber) {}
  // Another mount has renamed a directory that the kernel has. Makes the kernel move it, for which
  // it uses Operations. Returns when that is done, or after 100 ms; it then goes on in the
  // background. The caller has no pins.
  virtual Task<void> follow_rename(InodeNumber /*directory*/) { co_return; }

  // Whether write(2) puts the file's data into the kernel's page cache. The file system then keeps
  // no copy of its own after write-back.
  virtual bool caches_writes(InodeNumber) const { return false; }
  // Whether the kernel may have valid pages of the file.
  virtual bool may_have_pages(InodeNumber) const { return false; }

  // The kernel has checked permissions against the file as it had cached it, but another mount may
  // have changed the file since. These two repeat the check under the lock. They may be slow, so
  // they are called only when the answer matters.
  //
  // Whether the caller is this user, or has the privilege to act as the owner of that user's files.
  virtual bool acts_as_owner(const Caller&, std::uint32_t uid) const = 0;
  // Whether the caller is in this group, or has the privilege to act as if it were.
  virtual bool acts_in_group(const Caller&, std::uint32_t gid) const = 0;

  // An operation is about to make its first change. False if its caller has been killed, and then
  // it changes nothing. After true, the caller stays until the operation has ended.
  virtual bool may_take_effect(std::uint64_t request) = 0;

  // Whether a rename may move `file` away from the dentry. False if the kernel has cached another
  // file there and would move that one in its cache; the rename then fails with Errc::stale.
  virtual bool is_rename_source(Dentry, InodeNumber file) const = 0;

  // These two report a committed change to an inode that the request does not name by number,
  // before the request is answered. `exchanged` is 0 unless the rename was an exchange.
  virtual void renamed(Dentry /*from*/, Dentry /*to*/, InodeNumber /*moved*/,
                       InodeNumber /*exchanged*/) {}
  virtual void lost_link(Dentry, InodeNumber, bool /*has_links*/) {}

  // The disk has refused the file's dirty data for good, and the kernel still shows them. Its pages
  // and attributes are to be invalidated in the background. That must not depend on a revoke, which
  // a full disk may prevent.
  virtual void lost_data(InodeNumber inode) = 0;
};

}  // namespace plumeria::fs
