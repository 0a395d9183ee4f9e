// Shows a directory of a Plumeria mount at a further place, as a part of the same file system.
//
// Threads  Any. The calls wait for the mount's daemon.
#pragma once

#include <cstdint>
#include <string>

#include "node/fuse/mounting/mount_table.h"
#include "runtime/base/result.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::fuse {

// An O_PATH descriptor of the directory at `path`, which is empty or begins with a slash, below the
// mount point. It follows no symbolic link. Errc::no_entry and Errc::not_directory: the store has
// no such directory. Errc::busy: another mount is in the way, or this one has gone.
Result<os::FileDescriptor> open_in_mount(const MountEntry& mount, const std::string& path);

enum class BindFlags : std::uint8_t {
  added,  // to those of the source, whose flags on access times stay
  exact,
};
// The mount appears with all its `flags`, which are those of mount(2), or not at all.
Status bind_mount(int directory, const std::string& target, unsigned long flags, BindFlags how);

// The option among `flags` that no bind mount of `source` can have, or null.
const char* flag_beyond(const MountEntry& source, unsigned long flags);

}  // namespace plumeria::fuse
