// Tracks which processes have made changes that are not durable yet, so that exactly those
// processes can be told if the changes are lost (fs/author.h). Such an author is *at risk*.
//
// A change reaches the log in one of two ways:
//
// - A change of names or attributes is in the log when its call returns. Its author is at risk
//   until the log is durable up to that point.
// - A write stays in memory until its file is committed. Its author is first noted under the file.
//   The commit puts the change into the log, and from then on the author is at risk until the log
//   is durable up to the commit.
//
// Invariant  at_risk() includes the author of every change that a crash could lose now.
// Ownership  Borrows the log, which outlives it.
// Threads    The executor's. No method waits.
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

  // Notes that `author` has made a change that is in the log already.
  void logged(const Author& author);
  // Notes that `author` has made a change of the file that its next commit will log.
  void wrote(InodeNumber inode, const Author& author) { of_files_[{inode, author}] = ++writes_; }
  // To be called when the file's uncommitted changes have been logged, or no longer matter. Their
  // authors stay at risk until the present end of the log is durable.
  void committed(InodeNumber inode);
  // To be called when a sync of the file has succeeded. `before` is the value that writes() had
  // when the sync began. Forgets the authors who have not changed the file since then. This is
  // needed besides committed(), because fdatasync(2) makes writes durable without a commit if only
  // the file's times are left to log.
  void synced(InodeNumber inode, std::uint64_t before);
  std::uint64_t writes() const { return writes_; }
  // To be called when the file's uncommitted changes are lost. Returns their authors, and forgets
  // them.
  std::vector<Author> take(InodeNumber inode);

  // Whether this process may have made an uncommitted change of the file. The id 0 stands for all
  // hidden processes, and for all processes if the mount knows no authors.
  bool may_have_written(InodeNumber inode, std::uint32_t process) const;

  std::vector<Author> at_risk() const;  // in ascending order

 private:
  const wal::Log& log_;
  // The authors of uncommitted changes, by file. The value is what `writes_` was after the author's
  // last change of that file.
  absl::btree_map<std::pair<InodeNumber, Author>, std::uint64_t> of_files_;
  std::uint64_t writes_ = 0;
  // The authors of logged changes, each with the end of the log at its last change.
  absl::btree_map<Author, LogPosition> in_log_;
  // When `in_log_` grows beyond this size, the authors whose changes are durable are erased.
  std::size_t prune_above_ = 0;
};

}  // namespace plumeria::fs
