// The data path: read, write, fallocate, seek and fsync. This class takes the locks, the space and
// the throttling into account; data_cache.h, data.h and fallocate.h move the bytes.
//
// Invariant  A write waits for space, for the dirty limit and for the freeze lock before it holds
//            the inode's lock.
// Threads    The executor's.
// Errors     As the methods of the same names in fs/operations.h.
#pragma once

#include <absl/container/flat_hash_set.h>

#include "fs/calls/attributes.h"
#include "fs/calls/open_files.h"
#include "fs/core.h"
#include "fs/data/commit/change_gate.h"
#include "fs/data/commit/write_back.h"
#include "fs/data/file/data_cache.h"
#include "fs/data/file/data_holds.h"
#include "fs/data/file/lost_data.h"
#include "fs/directory/inode_loader.h"
#include "fs/space/free_space.h"

namespace plumeria::fs {

class FileIo {
 public:
  FileIo(Core& core, TaskScope& tasks, Upcalls& upcalls, LostData& lost_data, InodeLoader& inodes,
         OpenFiles& open_files, DataHolds& holds, WriteBack& write_back, ChangeGate& change_gate,
         FreeSpace& free_space, InodeAttributes& attributes, bool disk_is_remote)
      : core_(core),
        tasks_(tasks),
        upcalls_(upcalls),
        lost_data_(lost_data),
        inodes_(inodes),
        open_files_(open_files),
        holds_(holds),
        write_back_(write_back),
        change_gate_(change_gate),
        free_space_(free_space),
        attributes_(attributes),
        disk_is_remote_(disk_is_remote) {}

  Task<Result<Bytes>> read(InodeNumber inode, std::uint64_t offset, std::uint32_t size,
                           Access access);
  Task<Result<Bytes>> read_direct(InodeNumber inode, std::uint64_t offset, std::uint32_t size);
  Task<Result<WriteReply>> write(InodeNumber inode, std::uint64_t offset, SharedBytes data,
                                 bool append, const Unprivileged* by, bool durable, Access access,
                                 std::uint64_t request);
  Task<Result<WriteReply>> write_mapped(InodeNumber inode, std::uint64_t offset, SharedBytes data,
                                        Access access);
  Task<Status> fallocate(InodeNumber inode, std::uint64_t offset, std::uint64_t length,
                         std::uint32_t mode, const Unprivileged* by, Access access,
                         std::uint64_t request);
  Task<Result<std::uint64_t>> seek(InodeNumber inode, std::uint64_t offset, bool hole,
                                   Access access);
  Task<Status> fsync(InodeNumber inode, bool data_only);

 private:
  Task<Result<Bytes>> read_held(InodeNumber inode, std::uint64_t offset, std::uint32_t size,
                                Destination destination);
  void cut_to_promised_size(InodeNumber inode, std::uint64_t offset, Bytes& bytes) const;
  enum class WriteKind { at_offset, append, mapped };
  Task<Result<WriteReply>> write_as(WriteKind kind, InodeNumber inode, std::uint64_t offset,
                                    SharedBytes data, const Unprivileged* by, bool durable,
                                    Access access, std::uint64_t request,
                                    bool needs_new_space = false);
  bool is_too_big(std::uint64_t offset, std::uint64_t length) const;
  Task<void> write_behind(InodeNumber inode, Pin exclusive);
  bool may_join_write_behind(InodeNumber inode, std::uint64_t offset, std::uint64_t length);
  Task<Status> commit_written(InodeNumber inode);
  Task<Status> lose_mapped_page(InodeNumber inode, Errc cause, Access access);
  Task<Result<bool>> report_marked(InodeNumber inode);
  Task<Status> commit_for_fsync(InodeNumber inode, bool data_only);

  Core& core_;
  TaskScope& tasks_;
  Upcalls& upcalls_;
  LostData& lost_data_;
  InodeLoader& inodes_;
  OpenFiles& open_files_;
  DataHolds& holds_;
  WriteBack& write_back_;
  ChangeGate& change_gate_;
  FreeSpace& free_space_;
  InodeAttributes& attributes_;
  const bool disk_is_remote_;
  absl::flat_hash_set<InodeNumber> writing_behind_;  // files for which write_behind() runs
};

}  // namespace plumeria::fs
