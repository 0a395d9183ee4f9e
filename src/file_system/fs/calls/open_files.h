// The handles of the files and directories that are open on this mount.
//
// Invariant  Each File counts its handles in this table. Handles outlive a lease: the next
//            FileSystem adopts them under the same ids.
// Threads    The executor's.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "file_system/fs/data/file/running_programs.h"
#include "file_system/fs/data/ranges/ranged_files.h"

namespace plumeria::fs {

struct OpenFilesUses {
  clerk::Clerk& clerk_;
  const Lease& lease_;
  FileTable& files_;
  Inodes& inodes_;
  LostData& lost_data_;
  InodeLoader& loader_;
  Orphans& orphans_;
  RangedFiles& ranged_files_;
  RunningPrograms& programs_;
};

class OpenFiles : private OpenFilesUses {
 public:
  explicit OpenFiles(OpenFilesUses uses) : OpenFilesUses(uses) {}

  // See fs/operations.h.
  Task<Result<HandleId>> open(InodeNumber inode, std::uint32_t flags);
  Task<Status> release(HandleId handle);
  // Opens an inode that the caller has pinned and checked. `flags` are those of open(2).
  // `may_be_linked`: the file was made by O_TMPFILE without O_EXCL, and may still get a name.
  HandleId add_handle(InodeNumber inode, std::uint64_t generation, std::uint32_t flags,
                      bool may_be_linked = false);

  bool may_be_mapped(InodeNumber inode) const;  // whether it is open for reading and writing

  std::size_t size() const { return handles_.size(); }
  // Null if there is no such handle. The result is valid until the next call.
  const Handle* find(HandleId id) const {
    const auto entry = handles_.find(id);
    return entry == handles_.end() ? nullptr : &entry->second;
  }
  std::vector<Handle> handles() const;
  void adopt(const std::vector<Handle>& handles);  // of another lease

  // No lock protects a program between two leases. These two limit the harm, by making the file
  // lost (fs/data/file/lost_data.h).
  //
  // Fails if a program that runs here may have been overwritten meanwhile. To be called before
  // its pages are read, under the inode's lock.
  Task<Status> check_program(InodeNumber inode);
  // Checks the executable files that are open for writing, as if they were opened now.
  Task<void> readmit_writers();

 private:
  struct Program {
    std::optional<ProgramVersion> version;
    bool is_of_earlier_lease = false;
  };
  Task<Result<HandleId>> try_open(InodeNumber inode, std::uint32_t flags);
  Status check_program(const BlockRef& block);

  std::map<InodeNumber, Program> running_;  // the files that have runners
  std::map<HandleId, Handle> handles_;
  std::uint64_t next_handle_ = 1;
};

}  // namespace plumeria::fs
