// System calls that the daemon makes on its own mount. They get the kernel to do things for which
// FUSE has no notification: to take new attributes, to move a directory, or to revalidate a dentry.
//
// Each call sends requests to the daemon, and sleeps until they are answered. So they must run in
// the ThreadPool, and never on the executor's thread. They need no capability, only the permission
// to search the directories on their way. Each returns 0 or an errno.
#pragma once

#include <atomic>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "file_system/fs/operations.h"
#include "node/fuse/connection/device.h"

namespace plumeria::fuse {

struct PathStep {
  std::uint64_t parent = 0, inode = 0;
  std::string name;
  bool is_stale = false;  // The kernel may have cached something else under this name.
};

// Looks up each step of the path, beginning at the mount's root. If the kernel has the last
// directory elsewhere, that makes it move the directory to this path. ESTALE: the kernel cannot
// move it at present, or the path has changed.
int walk_path(const Device& device, const std::vector<PathStep>& path);

// Whether this process may use open_by_handle_at(2), which takes CAP_DAC_READ_SEARCH in the initial
// user namespace. It then reaches every directory of its mount, also one that has lost its path.
// This call sends no request.
bool may_open_by_handle();

// How to reach an inode that the kernel has. The file handle, which consists of `inode` and
// `generation`, is used if may_open_by_handle(). Otherwise the path is walked, if there is one.
struct Route {
  std::uint64_t inode = 0, generation = 0;
  std::optional<std::vector<PathStep>> path;
};

// Opens the inode with O_PATH by its file handle. `mount` is a descriptor of the mount without
// O_PATH. On failure the result is invalid, and errno is set.
os::FileDescriptor open_by_handle(const os::FileDescriptor& mount, const Route& route);

// The request by which a reload (fuse/cache/reloader.h) gives the kernel an inode's attributes.
enum class ReloadBy : std::uint8_t {
  lookup,      // A LOOKUP. Writers are not kept out while the kernel takes its attributes.
  getattr,     // A GETATTR. Writers are not kept out either.
  setattr,     // A SETATTR that changes nothing. The kernel first waits until nobody is writing.
  peek,        // None. The thread only reads the attributes that the kernel has.
  barrier,     // A SETATTR that the daemon refuses. It only shows that the inode could be locked.
  write_back,  // None. The thread opens the file, and has the kernel send its dirty pages.
  sync,        // Like write_back, but the kernel leaves none out, and the thread waits for them.
};

// What the thread of a reload tells the executor's thread.
struct ReloadProgress {
  std::atomic<bool> has_file = false;
  std::atomic<bool> has_result = false;
  // The kernel's size, permissions, link count and ctime after the reload. It may be read only once
  // `has_result` is set.
  fs::Attributes result;
};

// Reloads a file by looking up a name in the private `directory`, which is in the mount's root. The
// daemon answers that LOOKUP with the file that it wants reloaded. At the end the name is looked up
// once more, and the daemon fails that LOOKUP, so that the kernel drops the dentry.
int reload_by_name(const Device& device, const std::string& directory, ReloadBy by,
                   ReloadProgress& progress);
// Reloads an inode that is reached by its route. Requires: `by` is not ReloadBy::lookup.
int reload_by_route(const Device& device, const Route& route, ReloadBy by,
                    ReloadProgress& progress);

// How far revalidate() has come with one name. The thread sets `wants_estale`. The executor sets
// `restarted` when it refuses the first GETATTR, and `looks_up` when the second one arrives.
enum class Revalidation : std::uint8_t { none, wants_estale, restarted, looks_up };

// Makes the kernel send a LOOKUP for each of these names, even if it has a valid dentry and another
// caller has the directory locked. Requires: the directory's attributes are not cached.
//
// The thread opens each name, which begins with a GETATTR of the directory. The daemon fails that
// with ESTALE, so the kernel starts over without trusting its dentries (LOOKUP_REVAL in Linux's
// Documentation/filesystems/path-lookup.rst). It revalidates a positive dentry without locking the
// directory. It drops a negative one, and only then waits for that lock.
//
// `begun` counts the names on which the thread has begun to work.
int revalidate(const Device& device, const Route& route, const std::vector<std::string>& names,
               std::atomic<Revalidation>& progress, std::atomic<std::size_t>& begun);

}  // namespace plumeria::fuse
