// System calls that the daemon makes on its own mount, to have the kernel do what no notification
// asks for: take attributes, move a directory, or revalidate a dentry.
//
// Each sends requests to the daemon and sleeps until they are answered. So they run on a thread of
// the ThreadPool, never on the executor's. They need no capability, only the permission to search
// the directories on their way. Each returns an errno, or 0.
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

// Looks a directory up from the root on, which makes the kernel move it there. ESTALE: the kernel
// cannot move it at present, or the path has changed.
int walk_path(const Device& device, const std::vector<PathStep>& path);

// Whether this process may use open_by_handle_at(2), which takes CAP_DAC_READ_SEARCH in the initial
// user namespace. It then reaches every directory of its mount, also one that has lost its path.
// This call sends no request.
bool may_open_by_handle();

// The ways to an inode that the kernel has: by its file handle if possible, else by its path.
struct Route {
  std::uint64_t inode = 0, generation = 0;
  std::optional<std::vector<PathStep>> path;
};

enum class ReloadBy : std::uint8_t {
  lookup,   // The kernel takes the attributes of a LOOKUP, and keeps no writer out meanwhile.
  getattr,  // The same with a GETATTR.
  setattr,  // It takes those of an empty SETATTR, for which it waits until nobody writes.
  peek,     // It takes none, and only shows those that it has.
  barrier,  // It locks the inode for an empty SETATTR, which the daemon refuses.
};

// What the thread of a reload tells the executor's thread.
struct ReloadProgress {
  std::atomic<bool> has_file = false;
  std::atomic<bool> has_result = false;
  // What the kernel has afterwards: size, permissions, links and ctime. Requires: `has_result`.
  fs::Attributes result;
};

// Looks a name up in `directory`, which is in the root. The daemon answers with the file that it
// wants the kernel to reload. At the end the name is looked up once more, so that the daemon can
// make the kernel drop the dentry.
int reload_by_name(const Device& device, const std::string& directory, ReloadBy by,
                   ReloadProgress& progress);
// The same for an inode that is reached by its route. Requires: `by` is not `lookup`.
int reload_by_route(const Device& device, const Route& route, ReloadBy by,
                    ReloadProgress& progress);

// How far revalidate() is with a name. The daemon makes each step but the first.
enum class Revalidation : std::uint8_t { none, wants_estale, restarted, looks_up };

// Looks these names up in a directory, whose attributes must not be cached. The daemon
// refuses the GETATTR that begins each lookup with ESTALE, so the kernel starts over without
// trusting its dentry (LOOKUP_REVAL in Documentation/filesystems/path-lookup.rst of Linux). That
// takes no lock of the directory for a positive dentry, and drops a negative one before it does.
// `begun` counts the names that it has turned to.
int revalidate(const Device& device, const Route& route, const std::vector<std::string>& names,
               std::atomic<Revalidation>& progress, std::atomic<std::size_t>& begun);

}  // namespace plumeria::fuse
