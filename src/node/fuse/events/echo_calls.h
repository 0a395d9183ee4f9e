// The system calls that make the kernel raise events (docs/design/events.md, "Echoes"). Each
// function returns a job for an EchoThread.
//
// Invariant  No job reaches another file system, on which its call would be real. It opens a
//            directory by its file handle, takes one step from there, and neither follows a
//            symbolic link nor enters a mount.
// Requires   Each name is a lock::is_entry_name().
// Ownership  A job borrows the device, and owns the rest.
#pragma once

#include <string>

#include "node/fuse/connection/self_calls.h"
#include "node/fuse/events/echo_thread.h"
#include "schema/lock/change_record.h"

namespace plumeria::fuse::events {

struct Entry {
  Route directory;
  std::string name;
  // Unless this is empty, the entry is in the ghost directory of this name in `directory`.
  std::string outside = {};
};

EchoThread::Job creation_of(const Device& device, Entry entry, bool is_directory);
EchoThread::Job removal_of(const Device& device, Entry entry, bool is_directory);
EchoThread::Job move_between(const Device& device, Entry from, Entry to);
// Raises MODIFY, ATTRIB or CLOSE_WRITE, as `kind` says, for the entry and for its inode. EEXIST:
// the entry leads neither to `inode` nor to a ghost.
EchoThread::Job touch_of(const Device& device, Entry entry, std::uint64_t inode,
                         lock::ChangeKind kind);
// Likewise for an inode that is opened by its handle. For a `kind` that changes a name, the kernel
// first gets the link count. It raises DELETE_SELF when it drops the dentry of an inode without
// links.
EchoThread::Job touch_of(const Device& device, Route inode, lock::ChangeKind kind);
// Returns `job`, which fails with EWOULDBLOCK instead if the file has a lease (F_SETLEASE). Opening
// the file for writing would break that. The look at /proc/locks takes milliseconds.
EchoThread::Job unless_leased(const Device& device, std::uint64_t inode, EchoThread::Job job);

}  // namespace plumeria::fuse::events
