// One call in a mount's journal, as it is stored (docs/reference/format.md, "Journal").
#pragma once

#include <absl/container/inlined_vector.h>

#include <cstdint>
#include <string>

#include "file_system/fs/author.h"
#include "file_system/fs/operations.h"
#include "schema/lock/lease.h"

namespace plumeria::fs {

// An inode that a call has changed. Its ctime serves as its version, because each change on any
// mount gives it another one.
struct InodeState {
  InodeNumber inode{};
  std::uint64_t generation = 0;
  bool is_new = false;  // The call has made it.
  // Otherwise: the ctime before the call, in the inode's block and with the uncommitted changes.
  std::int64_t logged = 0, before = 0;
  // The rest is from after the call.
  std::int64_t ctime = 0, mtime = 0, atime = 0;
  std::uint64_t size = 0;
  std::uint32_t mode = 0, uid = 0, gid = 0, links = 0;

  void fields(auto& wire) {
    wire(inode, generation, is_new, logged, before, ctime, mtime, atime, size, mode, uid, gid,
         links);
  }
};

enum class CallKind : std::uint8_t {
  // These are in the log when they return. The first inode is the file, and the second, if there is
  // a name, its directory.
  make,        // `name`, empty with O_TMPFILE. `flags`: the device. `data`: a symlink's target.
  link,        // `name`
  remove,      // `name`
  rename,      // `name`, `new_name`, `flags`. Then: the new directory, the target, the whiteout.
  attributes,  // `flags`: 1 if the capabilities were removed
  xattr,       // `name` has the value `data`, or is removed if `flags` is 1
  // These wait for a commit of their file.
  write,  // `offset`, `data`; `flags`: 1 for an append
  resize,
  allocate,  // `offset`, `length`, and the mode of fallocate(2) in `flags`
  gap,       // changes that were not copied; `offset` and `length` of the first
  barrier,   // a close has not waited for a gap, so no later call may be made without it
};
constexpr bool is_known(CallKind kind) { return kind <= CallKind::barrier; }

struct JournalEntry {
  static constexpr std::size_t inodes_max = 5;

  CallKind kind{};
  std::uint32_t flags = 0;
  std::uint64_t request = 0;  // as in Caller
  Author author;
  lock::LeaseNumber lease{};
  std::uint64_t lock_mark = 0;  // Clerk::file_lock_mark()
  std::int64_t time = 0;        // Lease::store_time()
  std::uint64_t offset = 0, length = 0;
  absl::InlinedVector<InodeState, 2> inodes;
  std::string name, new_name;
  std::string path;  // For people: that of the last name's directory, or else the file's, or none.
  SharedBytes data;
  // These are stored apart, because they change. The change may have travelled with its lock.
  bool is_durable = false, has_travelled = false;

  bool is_of_data() const { return kind >= CallKind::write; }
  bool is_of_names() const { return kind <= CallKind::rename; }
  const InodeState& file() const { return inodes.front(); }

  void fields(auto& wire) {
    auto count = static_cast<std::uint8_t>(inodes.size());
    wire(kind, count, flags, request, author, lease, lock_mark, time, offset, length);
    const std::size_t least = kind == CallKind::rename ? 3 : is_of_names() ? 2 : 1;
    wire.require(count >= least && count <= inodes_max);
    if (wire.is_decoding) inodes.resize(count);
    for (InodeState& one : inodes) wire(one);
    wire(name, new_name, path);
    wire.blob(data);
  }
};

}  // namespace plumeria::fs
