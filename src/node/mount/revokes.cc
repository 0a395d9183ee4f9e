// What a mount does when the clerk gets or gives up a lock (docs/design/kernel.md).
#include "file_system/fs/locks.h"
#include "lock_service/clerk/changes/change_feed.h"
#include "lock_service/clerk/ranges/ranges.h"
#include "node/mount/mount_state.h"
#include "runtime/base/testing/fault.h"
#include "schema/format/inode.h"

namespace plumeria::mount {

// Whether a lock that looks idle should be kept. The kernel uses the inodes that it caches without
// telling the mount, and the other locks named here would be requested again at once.
bool Mount::State::is_needed(lock::LockName name) const {
  if (name.lock_class == lock::LockClass::snapshot || name.lock_class == lock::LockClass::space)
    return true;
  // If it were released, another mount would begin to use the allocation group too, and the lock
  // would bounce between the two.
  if (name.lock_class == lock::LockClass::alloc_group) {
    return knows_file_system() && scope->file_system->allocates_from(name.number);
  }
  if (name.lock_class == lock::LockClass::open) {
    return knows_file_system() && scope->file_system->is_held(fs::inode_of(name));
  }
  if (name.lock_class != lock::LockClass::inode) return false;
  const fs::InodeNumber inode{name.number};
  return name == fs::presence_lock || inode == fs::root_inode ||
         kernel.cached_generation(inode) != 0;
}

Invalidation Mount::State::what_to_invalidate(fs::InodeNumber inode, lock::Mode keep) const {
  Invalidation what;
  if (!knows_file_system()) return what;
  what.is_exclusive =
      scope->clerk->held({lock::LockClass::inode, raw(inode)}) == lock::Mode::exclusive;
  const cache::BlockRef block = scope->cache->find(format::inode_block(raw(inode)));
  const bool directory = block && format::InodeView(block.bytes()).is_directory();
  if (keep == lock::Mode::none) {
    what.attributes = true;
    what.names = !block || directory;
    // Under a shared lock, a file that may be mapped here has no cached pages: they were
    // invalidated at the downgrade, and reading takes the lock exclusively. Invalidating pages
    // anyway would deadlock: the kernel would wait for a WRITE, which must not be answered before
    // the lock is exclusive.
    const bool has_pages = what.is_exclusive || !scope->file_system->may_be_mapped(inode);
    what.pages = (!block || !directory) && has_pages;
    what.may_retain = what.pages && scope->file_system->has_same_data(inode);
  } else {
    // Under a shared lock pages may stay only if nobody here can store into them. The rest of an
    // append is written during the drop, where it may have to wait for the file's READs.
    what.pages = scope->file_system->may_be_mapped(inode) || kernel.may_be_appending(inode);
  }
  return what;
}

void Mount::State::granted(lock::LockName name, bool is_intact) {
  if (name.lock_class != lock::LockClass::inode) return;
  const fs::InodeNumber inode{name.number};
  kernel.granted(inode, is_intact);
  if (knows_file_system()) scope->file_system->granted(inode, is_intact);
}

void Mount::State::revoke_begins(lock::LockName name, lock::Mode) {
  if (name.lock_class == lock::LockClass::inode) kernel.hold(fs::InodeNumber{name.number});
  if (!knows_file_system()) return;
  // A write that waits for a range is sent back like one that waits for the whole lock.
  scope->clerk->ranges().refuse_writers(name);
  scope->file_system->locks_changed();
}

Task<void> Mount::State::prepare_release(lock::LockName name, lock::Mode keep) {
  if (name.lock_class == lock::LockClass::inode) {
    const fs::InodeNumber inode{name.number};
    if (keep == lock::Mode::none && knows_file_system()) scope->file_system->expect_release(inode);
    const bool has_served = scope != nullptr && scope->has_served;
    const Invalidation what = has_served ? what_to_invalidate(inode, keep) : Invalidation();
    if ((what.attributes || what.names || what.pages) &&
        !planted(Fault::kernel_invalidation_left_out)) {
      proxy.revoke_waits(inode, true);
      co_await kernel.drop(inode, what);
      proxy.revoke_waits(inode, false);
    }
    co_await proxy.mapped_writes().wait_for_late(inode);
  }
  // A mount that has lost the pool could not pause for the snapshot. It is found out here, while
  // the others still write.
  if (name == fs::preparation_lock && disk.traits().is_write_through) {
    (void)co_await disk.read_register(disk::restore_register);
  }
  if (!knows_file_system()) co_return;
  co_await scope->file_system->prepare_release(name, keep);
  scope->file_system->tend_journal(name);
  if (name.lock_class == lock::LockClass::inode) scope->clerk->changes().flush();
  if (name.lock_class == lock::LockClass::inode &&
      kernel.keeps_write(fs::InodeNumber{name.number})) {
    scope->clerk->will_be_missed(name);
  }
}

void Mount::State::revoke_ended(lock::LockName name, lock::Mode) {
  if (name.lock_class == lock::LockClass::inode) kernel.release(fs::InodeNumber{name.number});
  if (knows_file_system()) scope->file_system->locks_changed();
}

bool Mount::State::may_take(lock::LockName name) {
  return !knows_file_system() || scope->file_system->may_take(name);
}

}  // namespace plumeria::mount
