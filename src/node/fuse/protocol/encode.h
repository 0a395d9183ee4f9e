// Converts between the values of `fs` and the structures of the FUSE protocol. Does no I/O.
#pragma once

#include <string_view>

#include "file_system/fs/operations.h"
#include "node/fuse/protocol/wire.h"
#include "runtime/base/bytes.h"

namespace plumeria::fuse {

// The reply to INIT, which chooses among the features that the kernel offers. With
// `kernel_keeps_locks` the kernel decides file locks itself, and does not send them to the daemon.
fuse_init_out encode_init(const fuse_init_in& in, bool kernel_keeps_locks, bool asks_for_syncfs,
                          bool asks_for_idmap = false);

fuse_attr encode(const fs::Attributes& attributes);

// How long the kernel may use the parts of a reply without asking again.
struct Timeouts {
  Duration name{}, attributes{};
};
fuse_entry_out encode_entry(const fs::Attributes& attributes, Timeouts timeouts);
fuse_attr_out encode_attributes(const fs::Attributes& attributes, Duration timeout);
StatxOut encode_statx(const fs::Attributes& attributes, Duration timeout);
// A negative dentry.
fuse_entry_out encode_absence(Duration timeout);
fuse_statfs_out encode_statfs(const fs::FileSystemStatistics& statistics);

// The bytes that an entry with a name of this length takes in the reply to READDIR or READDIRPLUS.
std::size_t entry_size(std::size_t name_length, bool is_plus);
void append_entry(Bytes& to, const fs::DirectoryEntry& entry);
void append_entry_plus(Bytes& to, const fs::DirectoryEntry& entry, const fuse_entry_out& out);

// The changes that a SETATTR asks for.
fs::Changes decode_changes(const fuse_setattr_in& in);

// A file lock that reaches to the end of the file ends at INT64_MAX in the kernel, and at
// UINT64_MAX in the lock service.
clerk::FileLock decode_lock(std::uint64_t inode, const fuse_lk_in& in);
fuse_lk_out encode_lock(const clerk::FileLock& lock);

}  // namespace plumeria::fuse
