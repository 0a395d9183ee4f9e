// The files that are open or dirty on this mount, the order in which they became dirty, and what is
// known of inodes for as long as their locks stay here.
//
// Invariant  A File exists exactly while it is open, is not clean, or has a FileRef.
// Threads    The executor's. Nothing here waits.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/functional/function_ref.h>

#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "file_system/fs/data/file/authors.h"
#include "file_system/fs/data/file/dirty_budget.h"
#include "file_system/fs/data/file/file_view.h"
#include "runtime/base/containers/number_set.h"

namespace plumeria::fs {

// Allows the transitions of a file, and keeps it in the table, also across waits. May be empty.
class FileRef {
 public:
  FileRef(const FileRef&) = delete;
  FileRef& operator=(const FileRef&) = delete;
  ~FileRef();
  explicit operator bool() const { return file_ != nullptr; }
  File& operator*() const { return *file_; }
  File* operator->() const { return file_; }

 private:
  friend class FileTable;
  explicit FileRef(File* file) : file_(file) {
    if (file_ != nullptr) ++file_->references_;
  }
  File* const file_;
};

struct FileTableUses {
  World world_;
  wal::Log& log_;
  clerk::Clerk& clerk_;
  Lease& lease_;
  DirtyBudget& budget_;
};

class FileTable : private FileTableUses {
 public:
  explicit FileTable(FileTableUses uses) : FileTableUses(uses) {}

  // A file that is not in the table appears clean and closed. What these two return is valid until
  // the next wait or transition, or else while the file has a FileRef.
  const File& operator[](InodeNumber inode) const {
    const auto entry = by_inode_.find(inode);
    return entry == by_inode_.end() ? absent_ : *entry->second;
  }
  FileView view(ByteView block) const { return {block, (*this)[number_of(block)]}; }
  FileRef find(InodeNumber inode);  // empty if the file is not in the table
  FileRef get(InodeNumber inode);   // enters it if necessary
  // In ascending order.
  std::vector<InodeNumber> select(absl::FunctionRef<bool(const File&)> is_wanted) const;

  // Errc::stale if an earlier file of this number is still open here, as can happen after a lost
  // lease. Call it before touching data or adding a handle: requests come by number, and may mean
  // the earlier file.
  Status check_handles(const BlockRef& block) const;
  // Whether this mount has a copy of a delta of the file. Another mount may have the lock.
  bool keeps_delta(InodeNumber inode) const {
    return clerk_.deltas().find(inode_lock(inode)) != nullptr;
  }
  // Whether changes of the file that were made or seen here may not have been committed.
  bool needs_commit(InodeNumber inode) const {
    return (*this)[inode].is_dirty() || keeps_delta(inode);
  }
  std::vector<InodeNumber> dirty_files() const;  // all that need a commit, in ascending order
  // Fails with the disk's error, Errc::no_space or Errc::io, if the data that it keeps refusing
  // exceed the dirty limit by themselves. A writer that waited for room might then wait forever.
  Status check_refused_bytes() const;

  // Takes the oldest dirty file out of the flusher's queue, unless it entered after `latest`.
  std::optional<InodeNumber> take_oldest(TimePoint latest);
  // Moves the files that were truncated to nothing since the last call to the front of the
  // flusher's queue, as if they had entered it at `time`.
  void backdate_emptied(TimePoint time);

  bool is_redoing() const { return lease_.is_redoing(); }
  Authors& authors() { return authors_; }
  const Authors& authors() const { return authors_; }

  // A file is *sealed* from its close or unlock until the changes that it had then are committed,
  // on whichever mount, or are refused (fs/data/commit/write_order.h). seal() requires
  // needs_commit().
  void seal(InodeNumber inode) { sealed_.insert(inode); }
  void unseal(InodeNumber inode) { sealed_.erase(inode); }
  bool is_sealed(InodeNumber inode) const { return sealed_.contains(inode); }
  const std::set<InodeNumber>& sealed() const { return sealed_; }
  // To be called when the changes of the file that were made here are logged, or no longer matter.
  void committed(InodeNumber inode) {
    authors_.committed(inode);
    unseal(inode);
    if (on_committed_) on_committed_(inode);
  }
  void on_committed(std::function<void(InodeNumber)> callback) {
    on_committed_ = std::move(callback);
  }

  // To be called when this mount has allocated the inode, or has freed it. freed() drops its
  // uncommitted changes and its delta.
  void created(InodeNumber inode);
  void freed(InodeNumber inode);
  // Whether the inode was made here and its lock was never released. No other mount can hold it.
  bool is_never_shared(InodeNumber inode) const { return never_shared_.contains(inode); }
  void shared(InodeNumber inode) { never_shared_.erase(inode); }
  // Whether the disk is known to hold zeros past the file's end (docs/design/log.md, "The tail").
  bool has_clean_tail(InodeNumber inode) const { return clean_tails_.contains(inode); }
  void tail_cleared(InodeNumber inode) { clean_tails_.insert(inode); }
  void forget_tail(InodeNumber inode) { clean_tails_.erase(inode); }
  // Whether the file's bytes and size are surely the same as when its lock was last granted or
  // downgraded. Whoever may change them without making the File dirty calls data_change() first.
  bool has_same_data(InodeNumber inode) const {
    return !changed_.contains(inode) && !needs_commit(inode);
  }
  void data_change(InodeNumber inode) { changed_.insert(inode); }
  // To be called when the lock is released or downgraded. Makes the table forget earlier changes.
  void lock_lowered(InodeNumber inode) { changed_.erase(inode); }

  // Checks the files whose state, data or handles have changed since the last call. It checks all
  // files and the sums only so often that a call takes constant time on average.
  void check_invariants();

 private:
  friend class EditableInode;
  friend class File;
  friend class FileRef;
  struct Queued {
    TimePoint at;  // The entry counts only while this is the file's own time.
    InodeNumber inode;
  };

  absl::flat_hash_map<InodeNumber, std::unique_ptr<File>> by_inode_;
  const File absent_{*this, InodeNumber{}};
  Authors authors_{log_};
  std::function<void(InodeNumber)> on_committed_;
  std::deque<Queued> queue_;
  std::vector<InodeNumber> emptied_;
  std::set<InodeNumber> refused_;  // files that stayed refused after their turn in the queue
  std::set<InodeNumber> sealed_;
  NumberSet<InodeNumber> never_shared_, clean_tails_, changed_;
  std::optional<std::vector<InodeNumber>> unchecked_;  // kept from the first check on
  std::size_t checks_until_all_ = 0;
};

}  // namespace plumeria::fs
