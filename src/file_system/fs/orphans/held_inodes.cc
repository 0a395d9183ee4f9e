#include "file_system/fs/orphans/held_inodes.h"

#include <algorithm>
#include <utility>

#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

// How many locks protect_all() requests at once. The kernel may have millions of inodes.
constexpr std::size_t protected_together = 1024;
// No other mount waits this out, because its try of an open lock is answered at once.
constexpr Duration release_delay = 1ms;

}  // namespace

bool HeldInodes::is_held(InodeNumber inode) const {
  return files_[inode].is_open() || (!is_unmounted_ && upcalls_.may_hold(inode));
}

bool HeldInodes::needs_location_lock(InodeNumber inode) const {
  return inode == root_inode ? !is_unmounted_ : is_held(inode) && upcalls_.is_directory(inode);
}

// A lock that is held exclusively counts as missing, because it is to become shared.
std::vector<LockName> HeldInodes::missing_locks(InodeNumber inode) const {
  std::vector<LockName> names;
  if (inode != root_inode && is_held(inode)) names.push_back(open_lock(inode));
  if (needs_location_lock(inode)) names.push_back(location_lock(inode));
  if (listening_.needs_lock(inode)) names.push_back(listener_lock(inode));
  for (const LockName name : {runner_lock(inode), writer_lock(inode)}) {
    if (programs_.needs(name)) names.push_back(name);
  }
  std::erase_if(names, [this](LockName name) {
    return clerk_.held(name) == Mode::shared && !clerk_.revoking(name);
  });
  return names;
}

Task<void> HeldInodes::protect(InodeNumber inode) {
  for (const LockName name : missing_locks(inode)) {
    rarely<"fs: a held inode's lock is revoked">();
    // If this mount died with the lock exclusive, other mounts could not release the inode's lock.
    if (clerk_.held(name) == Mode::exclusive) clerk_.give_back(name);
    (void)co_await clerk_.acquire(name, Mode::shared);
  }
}

void HeldInodes::prepare_to_protect(InodeNumber inode) {
  std::vector<LockName> names = missing_locks(inode);
  if (!names.empty() && !lease_.is_stopping()) tasks_.spawn(fetch(std::move(names)));
}

Task<void> HeldInodes::fetch(std::vector<LockName> names) {
  (void)co_await clerk_.prefetch(std::move(names), Mode::shared, Take::always);
}

// Open files come first, because they are surely in use.
Task<void> HeldInodes::protect_all() {
  std::vector<InodeNumber> inodes = files_.select([](const File&) { return true; });
  for (const InodeNumber inode : upcalls_.cached_inodes()) inodes.push_back(inode);
  inodes.push_back(root_inode);
  for (std::size_t next = 0; next < inodes.size() && !lease_.is_stopping();) {
    const std::size_t first = next;
    std::vector<LockName> names;
    for (; next < inodes.size() && names.size() < protected_together; ++next) {
      for (const LockName name : missing_locks(inodes[next])) names.push_back(name);
    }
    co_await fetch(std::move(names));
    // A prefetch skips a lock that is just being tried or released.
    for (std::size_t i = first; i < next; ++i) co_await protect(inodes[i]);
  }
}

void HeldInodes::release_unless_held(InodeNumber inode) {
  if (inode == root_inode || files_.is_never_shared(inode) || is_held(inode)) return;
  clerk_.give_back(open_lock(inode));
  clerk_.give_back(location_lock(inode));
}

void HeldInodes::release_soon(InodeNumber inode) {
  if (files_.is_never_shared(inode) || is_held(inode)) return;
  if (lease_.is_stopping() || clerk_.held(open_lock(inode)) != Mode::shared) {
    return release_unless_held(inode);
  }
  to_release_.push_back(inode);
  if (to_release_.size() == 1) tasks_.spawn(release_gathered());
}

// An open lock that has become exclusive is left to Orphans, which is about to free the inode.
Task<void> HeldInodes::release_gathered() {
  co_await sleep_for(world_, release_delay);
  const std::vector<InodeNumber> inodes = std::exchange(to_release_, {});
  for (const InodeNumber inode : inodes) {
    if (clerk_.held(open_lock(inode)) != Mode::exclusive) release_unless_held(inode);
  }
}

}  // namespace plumeria::fs
