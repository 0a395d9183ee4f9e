// Where access control lists meet permission bits: chmod(2), the creation of a file, and open(2).
//
// Locks      Every function requires that the lock of the inode that it is given is held.
// Threads    The executor's.
#pragma once

#include "file_system/fs/xattr/xattr_blocks.h"

namespace plumeria::fs {

// Returns the extended attributes that the inode in `block` is to have after a setattr with
// `changes`: the access list follows a new mode, and the file's capabilities are removed if
// `changes` has kill_suid or kill_capabilities. Nothing is saved. Requires: the inode is held
// exclusively.
Task<Result<XattrBlocks>> follow_attributes(XattrStore& store, BlockRef block, Changes changes);

// What a new inode of `mode` gets from the default list of its directory, or else from the umask.
struct Inheritance {
  std::uint32_t mode = 0;
  format::Xattrs xattrs;
};
Task<Result<Inheritance>> inheritance(XattrStore& store, BlockRef parent, std::uint32_t mode,
                                      std::uint32_t umask);

// Whether the access list, or else the permission bits, let `caller` open the inode, as on Linux.
// Root is treated like any other user here, so its privileges must be checked separately.
Task<Result<bool>> is_granted(XattrStore& store, BlockRef inode, Caller caller, bool read,
                              bool write);

}  // namespace plumeria::fs
