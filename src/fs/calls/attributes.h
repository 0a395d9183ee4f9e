// Operations on an inode's own fields: getattr, setattr (including truncation), and readlink.
//
// Threads    The executor's.
// Errors     As the methods of the same names in fs/operations.h.
#pragma once

#include <optional>
#include <string>

#include "fs/calls/open_files.h"
#include "fs/core.h"
#include "fs/data/commit/change_gate.h"
#include "fs/data/commit/write_back.h"
#include "fs/data/file/data_holds.h"
#include "fs/data/file/lost_data.h"
#include "fs/directory/inode_loader.h"
#include "fs/upcalls.h"

namespace plumeria::fs {

class InodeAttributes {
 public:
  InodeAttributes(Core& core, Upcalls& upcalls, LostData& lost_data, InodeLoader& inodes,
                  OpenFiles& open_files, DataHolds& holds, WriteBack& write_back,
                  ChangeGate& change_gate)
      : core_(core),
        upcalls_(upcalls),
        lost_data_(lost_data),
        inodes_(inodes),
        open_files_(open_files),
        holds_(holds),
        write_back_(write_back),
        change_gate_(change_gate) {}

  Task<Result<Covered<Attributes>>> getattr(InodeNumber inode);
  Task<Result<Covered<Attributes>>> getattr_under_revoke(InodeNumber inode);
  Task<Result<Covered<Attributes>>> getattr_unless_revoked(InodeNumber inode, Mode mode);
  Task<Result<Covered<Attributes>>> setattr(InodeNumber inode, Changes changes, Caller caller,
                                            Access access);
  Task<Result<std::string>> readlink(InodeNumber inode);
  // See FileSystem::promise_size().
  std::optional<Attributes> promise_size(InodeNumber inode, std::uint64_t size,
                                         std::uint64_t request);
  void end_promise(InodeNumber inode);

  // Sets the size after kill_privileges(). `unprivileged` is null for a caller that may keep set-id
  // bits. Requires: the inode is held exclusively.
  Task<Status> truncate(InodeNumber inode, BlockRef block, std::uint64_t size,
                        const Caller* unprivileged);
  // Durably removes what a file loses when its data change: always its capabilities, and its set-id
  // bits unless `by` is null. Requires: the inode is held exclusively.
  Task<Status> kill_privileges(InodeNumber inode, BlockRef block, const Unprivileged* by);

 private:
  Task<void> make_sure_of_space(InodeNumber inode);
  Task<Result<Covered<Attributes>>> attributes(InodeNumber inode);  // Requires: its lock is held.
  Task<Status> set_attributes(InodeNumber inode, const Changes& changes,
                              wal::Reservation& reservation);

  Core& core_;
  Upcalls& upcalls_;
  LostData& lost_data_;
  InodeLoader& inodes_;
  OpenFiles& open_files_;
  DataHolds& holds_;
  WriteBack& write_back_;
  ChangeGate& change_gate_;
};

}  // namespace plumeria::fs
