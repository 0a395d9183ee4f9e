#include "node/fuse/cache/read_tracker.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/mount.h>
#include <sys/stat.h>

#include <utility>
#include <vector>

#include "node/fuse/mounting/mount_flags.h"
#include "node/fuse/mounting/mount_table.h"
#include "node/fuse/page_size.h"
#include "node/fuse/timeouts.h"

namespace plumeria::fuse {
namespace {

// An access time may be a day old anyway, and this much comes on top for reads that are unseen.
constexpr Duration read_sweep_interval = 1h;
constexpr std::size_t swept_at_once = 4096;

}  // namespace

ReadTracker::ReadTracker(KernelState& kernel, RequestGates& gates, KernelSizes& sizes)
    : kernel_(kernel), gates_(gates), sizes_(sizes) {
  if (!kernel_.options.notes_reads) return;
  mount_table_ = os::FileDescriptor(::open("/proc/self/mountinfo", O_RDONLY | O_CLOEXEC));
  next_sweep_.set(kernel_.now() + read_sweep_interval);
}

// A remount does not pass through the daemon, and a request does not name its mount. So reads count
// unless all mounts of the connection that the daemon sees say otherwise.
void ReadTracker::follow_mount_flags() {
  pollfd change{.fd = mount_table_.get(), .events = POLLPRI, .revents = 0};
  if (::poll(&change, 1, 0) <= 0 && has_flags_) return;
  has_flags_ = true;
  const std::vector<MountEntry> mounts = mounts_of(kernel_.connection.device().connection());
  if (mounts.empty()) return;
  notes_files_ = notes_directories_ = is_read_only_ = false;
  for (const MountEntry& mount : mounts) {
    unsigned long flags = 0;
    apply_flags(mount.options, flags);
    notes_files_ |= (flags & MS_NOATIME) == 0;
    notes_directories_ |= (flags & (MS_NOATIME | MS_NODIRATIME)) == 0;
    is_read_only_ |= is_read_only(flags);
  }
}

bool ReadTracker::note(fs::InodeNumber inode, std::uint32_t flags) {
  if (!kernel_.options.notes_reads) return false;
  if ((flags & O_NOATIME) != 0 || (flags & O_ACCMODE) == O_WRONLY) return false;
  follow_mount_flags();
  const bool is_wanted = kernel_.inodes.is_directory(inode) ? notes_directories_ : notes_files_;
  return is_wanted && kernel_.operations.note_read(inode);
}

// After such a request the kernel asks for the access time again, unless it is read-only.
void ReadTracker::read(fs::InodeNumber inode, std::uint32_t flags) {
  if (note(inode, flags) && is_read_only_) kernel_.invalidate_attributes(inode);
}

bool ReadTracker::has_pages(fs::InodeNumber inode) {
  const PageGate* const gate = gates_.find(inode);
  return gate != nullptr && gate->may_have_cached();
}

// The read of an empty file needs no page.
void ReadTracker::opened(fs::InodeNumber inode, std::uint32_t flags) {
  const bool is_empty = (flags & O_ACCMODE) == O_RDONLY && sizes_.is_at_most(inode, 0);
  if ((is_empty || has_pages(inode)) && note(inode, flags)) kernel_.invalidate_attributes(inode);
}

Task<void> ReadTracker::uncache_link(fs::InodeNumber inode) {
  if (!S_ISLNK(kernel_.inodes.permissions(inode).mode)) co_return;
  Connection& connection = kernel_.connection;
  const auto call = connection.threads().start([&device = connection.device(), inode] {
    return device.invalidate_pages(raw(inode), 0, page_size);
  });
  const auto is_done = [&call] { return call->is_done(); };
  (void)co_await connection.poll(stuck_timeout, is_done, &call->ended());
}

// A frozen connection must start no thread.
Task<void> ReadTracker::sweep() {
  Connection& connection = kernel_.connection;
  const auto is_serving = [&] { return !connection.has_ended() && !connection.is_frozen(); };
  next_sweep_.set(kernel_.now() + read_sweep_interval);
  if (!is_serving()) co_return;
  for (const SavedHandle& handle : kernel_.handles.save()) {
    if (has_pages(handle.inode)) opened(handle.inode, handle.flags);
  }
  const std::vector<fs::InodeNumber> inodes = kernel_.inodes.all();
  for (std::size_t i = 0; i < inodes.size() && notes_files_ && is_serving(); ++i) {
    co_await uncache_link(inodes[i]);
    if (i % swept_at_once == 0) co_await connection.pause(kernel_.now());
  }
}

}  // namespace plumeria::fuse
