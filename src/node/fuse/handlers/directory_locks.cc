#include "node/fuse/handlers/directory_locks.h"

#include <sys/file.h>

#include "runtime/os/process/pidfd.h"

namespace plumeria::fuse {

// The kernel never repeats the number of a request, so no two daemons give out the same handle.
// Without a handle the locks stay the kernel's, which is enough for what never changes.
void DirectoryLocks::open(const Request& request) {
  const std::uint64_t handle = first_handle + request.unique % first_handle;
  replies_.with(request, fuse_open_out{.fh = is_in_snapshots(request.inode) ? 0 : handle});
}

Task<void> DirectoryLocks::release(Request request, fuse_release_in in) {
  if (holders_.find({raw(request.inode), true, in.fh}) != nullptr) {
    in.release_flags |= FUSE_RELEASE_FLOCK_UNLOCK;
    co_await locks_.released(request.inode, in);
  }
  replies_.done(request);
}

Task<void> DirectoryLocks::set(Request request, fuse_lk_in in) {
  // It is that of weaken_kernel_lock().
  if (kernel_.connection.threads().has_thread(request.thread)) co_return replies_.done(request);
  const clerk::FileLock lock = decode_lock(raw(request.inode), in);
  const mount::LockHolder* const holder = holders_.find(lock);
  if (holder != nullptr && holder->is_lost) {
    co_await weaken_kernel_lock(in, LOCK_UN);
  } else if (holder != nullptr && !holder->held.empty() && holder->held.front().mode != lock.mode) {
    co_await weaken_kernel_lock(in, lock.mode == lock::Mode::shared ? LOCK_SH | LOCK_NB : LOCK_UN);
  }
  co_await locks_.set(request, in, request.opcode == FUSE_SETLKW);
}

// The kernel would change its lock only after the reply, and not at all after an error. Two callers
// who convert a shared lock would then wait for each other. So a thread changes it now, through a
// copy of the caller's descriptor. A failure can only make others wait.
Task<void> DirectoryLocks::weaken_kernel_lock(fuse_lk_in in, int operation) {
  Connection& connection = kernel_.connection;
  const auto call = connection.threads().start([&device = connection.device(), in, operation] {
    const os::FileDescriptor caller = os::open_pidfd(static_cast<pid_t>(in.lk.pid));
    const os::FileDescriptor copy(::pidfd_getfd(caller.get(), static_cast<int>(in.owner), 0));
    if (copy && device.inode_at(copy.get(), "")) (void)::flock(copy.get(), operation);
    return 0;
  });
  (void)co_await ThreadPool::finish(call);
}

}  // namespace plumeria::fuse
