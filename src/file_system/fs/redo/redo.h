// Makes the calls in the journal of an ended lease again, before the file system serves
// (docs/design/journal.md). Files get the numbers, generations and times that they had, so open
// handles go on, and a redo that is cut short can be repeated.
//
// Invariant  A call is made only while the locks of its inodes have stayed here since their ctimes
//            were compared, and since the coordinator was asked about the file locks.
// Threads    The executor's.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <span>
#include <string>
#include <vector>

#include "file_system/fs/calls/xattrs.h"
#include "file_system/fs/data/commit/write_back.h"
#include "file_system/fs/data/commit/write_order.h"
#include "file_system/fs/redo/plan.h"

namespace plumeria::fs {

struct RedoUses {
  World world_;
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  Lease& lease_;
  FileTable& files_;
  Adoption& adoption_;
  JournalWriter& writer_;
  Allocator& allocator_;
  WriteOrder& order_;
  WriteBack& write_back_;
  ExtendedAttributes& xattrs_;
  Operations& file_system_;
};

class Redo : private RedoUses {
 public:
  explicit Redo(RedoUses uses) : RedoUses(uses) {}

  // As FileSystem::redo().
  Task<Result<std::vector<LostCall>>> run(Journal& journal, std::string host);
  // To be called when the lock of the inode is about to be released or downgraded.
  void lock_leaves(InodeNumber inode) { kept_.erase(inode); }

  // These give the reply to a call that has taken effect under an earlier lease.
  Task<Result<Covered<Attributes>>> reply_with_entry(JournalEntry made);
  Task<Result<Operations::CreateReply>> reply_with_handle(JournalEntry made, std::uint32_t flags);
  Task<Status> reply_with_success(JournalEntry made);

 private:
  Task<Result<std::vector<Step>>> plan(std::span<const JournalEntry> entries);
  Task<Result<std::size_t>> make_calls(std::span<const Step> steps);
  Task<Status> look_at(InodeNumber inode, Versions* found);
  Task<Result<std::uint64_t>> ask_for_locks_taken();
  Task<Result<bool>> is_in_store(const JournalEntry& write);
  Task<Status> make_again(JournalEntry entry);
  Task<Status> check_unchanged(const JournalEntry& entry);
  Task<Status> call(const JournalEntry& entry);
  Task<Status> make_inode(const JournalEntry& entry);
  Task<Status> set_attributes(const JournalEntry& entry);

  lock::LeaseNumber locking_lease_{};  // none if no call was made under a file lock
  std::uint64_t locks_taken_ = 0;
  Versions expected_;
  absl::flat_hash_set<FileId> removed_;             // by a call in the journal
  absl::flat_hash_map<FileId, InodeState> stored_;  // from the entry whose ctime the store had
  absl::flat_hash_set<InodeNumber> kept_;           // see the invariant
  absl::flat_hash_map<FileId, FileId> renumbered_;  // where another mount has taken a number
  std::vector<HandleId> handles_;                   // of files that have no name yet
};

}  // namespace plumeria::fs
