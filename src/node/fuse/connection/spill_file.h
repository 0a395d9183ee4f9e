// Keeps the data of unanswered WRITEs for which there is no room in memory (HeldData). The kernel
// has one queue for all users, so the daemon must read such a WRITE to reach the requests behind
// it.
//
// The data go to a file without a name in /var/tmp, or else in /tmp. It exists only while it has
// any, is never synced, and never grows beyond the space that is left free beside it.
//
// Threads    One. Calls block on the host's page cache.
// Errors     Those of the host. The message names the directory.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "runtime/base/bytes.h"
#include "runtime/base/result.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::fuse {

// Where the data of one WRITE lie in the file. A take-over passes it on, so the fields must never
// change.
struct SpilledWrite {
  std::uint64_t unique = 0;  // of the request
  std::uint64_t offset = 0, size = 0;
  void fields(auto& wire) { wire(unique, offset, size); }
};

class SpillFile {
 public:
  // The file is made in the first of these directories that can take it.
  explicit SpillFile(std::vector<std::string> directories = {"/var/tmp", "/tmp"})
      : directories_(std::move(directories)) {}

  // Requires: `data` has at most fs::io_size_max bytes, and the request has none here yet.
  Status put(std::uint64_t unique, ByteView data);
  bool contains(std::uint64_t unique) const { return writes_.contains(unique); }
  Result<SharedBytes> get(std::uint64_t unique) const;  // Requires: contains().
  void erase(std::uint64_t unique);
  // Records that a WRITE which is here appends to that inode. That ends with its erase().
  void mark_as_append(std::uint64_t unique, std::uint64_t inode);
  bool has_append_to(std::uint64_t inode) const { return appended_.contains(inode); }

  // For a take-over. The successor passes the results of these two to inherit(), before any put().
  // fd() is -1 if there are no data.
  std::vector<SpilledWrite> save() const;
  int fd() const { return file_.get(); }
  void inherit(os::FileDescriptor file, const std::vector<SpilledWrite>& writes);

 private:
  bool has_room() const;
  Status grow();

  std::vector<std::string> directories_;
  std::string directory_ = "the directory of temporary files";
  os::FileDescriptor file_;
  // Each WRITE gets a slot of fs::io_size_max bytes. These are offsets.
  std::uint64_t end_ = 0;
  std::vector<std::uint64_t> free_slots_;
  std::map<std::uint64_t, SpilledWrite> writes_;  // by `unique`
  // The inode of each append, by `unique`, and all of those inodes.
  std::map<std::uint64_t, std::multiset<std::uint64_t>::iterator> appends_;
  std::multiset<std::uint64_t> appended_;
};

}  // namespace plumeria::fuse
