// The authors of the changes that are not durable yet.
//
// A change of names or attributes is in the log when its call returns, so its author is at risk
// until the log is durable up to there. The author of a write first waits for the file's commit,
// and then for the log in the same way.
//
// Invariant  at_risk() has every author of a change that a crash could lose now.
// Threads    The executor's. Nothing here waits.
#pragma once

#include <absl/container/btree_map.h>

#include <utility>
#include <vector>

#include "file_system/fs/author.h"
#include "file_system/fs/lease.h"

namespace plumeria::fs {

class Authors {
 public:
  explicit Authors(const wal::Log& log) : log_(log) {}

  // The author has made a change that the log has by now.
  void logged(const Author& author);
  // The author has made a change that the next commit of the file will log.
  void deferred(InodeNumber inode, const Author& author) {
    of_files_[{inode, author}] = ++deferrals_;
  }
  // The log has the deferred changes of the file, or they no longer matter.
  void committed(InodeNumber inode);
  // A sync of the file has succeeded, which began when deferrals() was `before`. After fdatasync(2)
  // the file may still be dirty, but only by its times.
  void synced(InodeNumber inode, std::uint64_t before);
  std::uint64_t deferrals() const { return deferrals_; }
  // Forgets the authors of the file's deferred changes, which are lost, and returns them.
  std::vector<Author> take(InodeNumber inode);

  std::vector<Author> at_risk() const;  // in ascending order

 private:
  const wal::Log& log_;
  // With the value of `deferrals_` after the last change.
  absl::btree_map<std::pair<InodeNumber, Author>, std::uint64_t> of_files_;
  std::uint64_t deferrals_ = 0;
  absl::btree_map<Author, LogPosition> in_log_;  // with the end of the log at the last change
  std::size_t prune_above_ = 0;                  // the size of `in_log_`
};

}  // namespace plumeria::fs
