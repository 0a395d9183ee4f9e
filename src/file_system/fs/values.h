// The values that FileSystem exchanges with its mount, beyond those of fs/operations.h.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "file_system/fs/author.h"
#include "file_system/fs/operations.h"

namespace plumeria::fs {

// What tells whether a program's file has been written to.
struct ProgramVersion {
  WallTime mtime{};
  std::uint64_t size = 0;
  friend bool operator==(const ProgramVersion&, const ProgramVersion&) = default;
};

// An open file or directory. A mount that gets a new lease makes a new FileSystem, and passes the
// open files on to it in this form.
struct Handle {
  HandleId id{};
  InodeNumber inode{};
  std::uint64_t generation = 0;  // of the inode; tells a reused number apart
  bool writable = false;
  bool mappable = false;              // O_RDWR
  bool writes_synchronously = false;  // O_DSYNC or O_SYNC
  // The next two fields are common to all handles of the file (Handles in fs/data/file/file.h).
  bool may_be_linked = false;    // The file never had a name, and may get one.
  std::uint16_t loss_epoch = 0;  // Losses of earlier epochs need not be reported to it.
  // The last two are not encoded. A successor learns `runs` from the kernel layer's records.
  bool runs = false;                      // opened by execve(2)
  std::optional<ProgramVersion> program;  // as this mount has last seen it

  void fields(auto& wire) {
    wire(id, inode, generation, writable, mappable, writes_synchronously, may_be_linked,
         loss_epoch);
  }
  friend bool operator==(const Handle&, const Handle&) = default;
};

// What the end of a lease, or a refused write, has taken from a file or a directory.
struct Loss {
  InodeNumber inode{};
  std::uint64_t generation = 0;  // 0: unknown
  bool of_changes = true;        // false: the file had lost changes before, and is still open
  Errc cause = Errc::io;

  void fields(auto& wire) { wire(inode, generation, of_changes, cause); }
  friend bool operator==(const Loss&, const Loss&) = default;
};

// Returns the author of a change of the inode. The request 0 is the write-back of a mapped page.
using AuthorOf = std::function<Author(std::uint64_t request, InodeNumber inode)>;

// A call in the journal that a redo could not make again.
struct LostCall {
  Author author;
  bool is_page = false;   // All who map the file may be its authors.
  std::string path, why;  // for people. The path is empty if an earlier call of the file has it.
  std::vector<Loss> files;
  std::string saved_as;  // the path of its file in lost+found, if any
};

// Called when the disk has refused a file's dirty data for good, so that people can be told.
using OnLoss = std::function<void(InodeNumber inode, const Error& why)>;

// Called when changes are lost while the lease lasts. `authors` lists the processes that made them,
// as far as they are known, and may be empty.
using OnAuthorsLoss = std::function<void(const std::vector<Author>& authors)>;

// Has the kernel write back the pages that mappings of the file have made dirty, and calls `done`
// when the file system has got them all. The call may come after the file system has ended.
using WritePagesBack = std::function<void(InodeNumber inode, std::function<void()> done)>;

// What a directory entry leads to.
struct FoundName {
  InodeNumber inode{};
  std::uint8_t type = 0;  // S_IFMT >> 12
  std::uint64_t cookie = 0;
};

}  // namespace plumeria::fs
