// Checks and conversions that the operations on directory entries share.
#pragma once

#include <sys/stat.h>

#include <string>

#include "file_system/fs/lease.h"
#include "schema/format/alloc_group.h"

namespace plumeria::fs {

// The most links of a directory, which has one for each of its subdirectories.
constexpr std::uint32_t links_max = 1u << 31;
// The most links of any other file, as on ext4. It bounds the work of a revoke, which has to deal
// with each name of the file that the kernel has cached.
constexpr std::uint32_t file_links_max = 65'000;

// The most ancestors of a directory that one call follows. A path of PATH_MAX bytes can name only
// half as many.
constexpr std::size_t directory_depth_max = 4096;

// Whether an inode can have this number. To be checked for numbers from outside, as in a file
// handle.
inline bool is_inode_number(InodeNumber inode) {
  return raw(inode) != 0 && raw(inode) < format::alloc_group_limit *
                                             format::units_per_alloc_group(format::Unit::inode);
}

// Whether a new directory entry may have this name.
inline Status check_name(const std::string& name) {
  if (name.size() > name_max) return fail(Errc::name_too_long);
  if (name.empty() || name == "." || name == ".." || name.contains('/') || name.contains('\0')) {
    return fail(Errc::invalid);
  }
  return {};
}

// The type that a directory entry records for an inode of this mode.
inline std::uint8_t entry_type(std::uint32_t mode) {
  return static_cast<std::uint8_t>((mode & S_IFMT) >> 12);
}

// Whether the inode is a directory that can have entries. A removed one cannot, although it may
// still be the working directory of a process.
inline Status check_parent(ByteView block) {
  const InodeView view(block);
  if (!view.is_directory()) return fail(Errc::not_directory);
  if (view.links() == 0) return fail(Errc::no_entry);
  return {};
}

// Sets the times of a directory whose entries change at `now`, and adds to its links. A directory
// has no uncommitted changes.
inline void touch_directory(MutableByteView block, std::int64_t now, int more_links = 0) {
  const InodeView view(block);
  InodeEditor editor(block);
  editor.mtime(next_time_stamp(view.mtime_floor(), now));
  editor.ctime(next_time_stamp(view.ctime(), now));
  editor.links(view.links() + static_cast<std::uint32_t>(more_links));
}

}  // namespace plumeria::fs
