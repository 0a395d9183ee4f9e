// The data path: read, write, fallocate, seek and fsync. This class takes the locks, the space and
// the throttling into account; DataCache, DataWriter and Extents move the bytes. The public
// methods implement those of the same names in fs/operations.h, which explains their arguments.
//
// Invariant  A write waits for its quota, for space, for the dirty limit and for the freeze lock
//            before it holds the inode's lock.
// Threads    The executor's.
// Errors     As the methods of the same names in fs/operations.h.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <optional>

#include "file_system/fs/calls/attributes.h"
#include "file_system/fs/calls/open_files.h"
#include "file_system/fs/data/file/journal_writer.h"
#include "file_system/fs/orphans/orphans.h"
#include "file_system/fs/space/free_space.h"

namespace plumeria::fs {

// The arguments of Operations::write() or write_mapped().
struct Write {
  enum class Kind : std::uint8_t { at_offset, append, mapped };
  Kind kind = Kind::at_offset;
  InodeNumber inode{};
  std::uint64_t offset = 0;
  SharedBytes data;
  Access access = Access::normal;
  const Unprivileged* by = nullptr;
  bool durable = false;
  std::uint64_t request = 0;
};

struct FileIoUses {
  World world_;
  disk::VirtualDisk& disk_;
  wal::Log& log_;
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  Lease& lease_;
  TaskScope& tasks_;
  DirtyBudget& budget_;
  FileTable& files_;
  Inodes& inodes_;
  LostData& lost_data_;
  DataHolds& holds_;
  DataCache& data_cache_;
  Adoption& adoption_;
  InodeLoader& loader_;
  Refusals& refusals_;
  Expectations& expectations_;
  DataWriter& writer_;
  WriteBehind& write_behind_;
  Extents& extents_;
  RangedFiles& ranged_files_;
  ChangeGate& change_gate_;
  Committer& committer_;
  FreeSpace& free_space_;
  OpenFiles& open_files_;
  InodeAttributes& attributes_;
  Shares& shares_;
  Orphans& orphans_;
  JournalWriter& journal_;
};

class FileIo : private FileIoUses {
 public:
  explicit FileIo(FileIoUses uses) : FileIoUses(uses) {}

  Task<Result<Bytes>> read(InodeNumber inode, std::uint64_t offset, std::uint32_t size,
                           Access access);
  Task<Result<Bytes>> read_direct(InodeNumber inode, std::uint64_t offset, std::uint32_t size);
  Task<Result<WriteReply>> write(Write call);
  // Like write(), but a page that the disk refuses counts as lost.
  Task<Result<WriteReply>> write_mapped(Write call);
  // After the loss of the lease: puts a page that was changed under it into the journal. Errc::lost
  // if that cannot be done.
  Result<WriteReply> keep_page(Write call);
  Task<Status> fallocate(InodeNumber inode, std::uint64_t offset, std::uint64_t length,
                         std::uint32_t mode, const Unprivileged* by, Access access,
                         std::uint64_t request);
  Task<Result<std::uint64_t>> seek(InodeNumber inode, std::uint64_t offset, bool hole,
                                   Access access);
  Task<Status> fsync(InodeNumber inode, bool data_only);

 private:
  Task<Result<Bytes>> read_held(InodeNumber inode, std::uint64_t offset, std::uint32_t size,
                                Destination destination);
  void cut_to_anticipated_size(InodeNumber inode, std::uint64_t offset, Bytes& bytes) const;
  Task<Status> reserve_space(const Write& call, std::uint64_t bytes, bool searches);
  Task<Status> reserve_host_inode(const Write& call, BlockRef block, std::uint64_t offset);
  bool goes_under_ranges(const Write& call) const;
  Result<std::uint64_t> place_in_file(Write& call, const BlockRef& block) const;
  Task<Result<bool>> needs_new_space(InodeNumber inode, std::uint64_t offset, std::uint64_t length);
  Task<Result<WriteReply>> take_bytes(Write& call, const BlockRef& block, std::uint64_t offset,
                                      std::optional<DataHolds::Hold>& hold, QuotaDemand& demand);
  Task<Status> try_fallocate(InodeNumber inode, std::uint64_t offset, std::uint64_t length,
                             std::uint32_t mode, const Unprivileged* by, Access access,
                             std::uint64_t request, QuotaDemand& demand);
  Status cover_preallocation(const BlockRef& block, std::uint64_t offset, std::uint64_t length,
                             bool keeps_size, QuotaDemand& demand) const;
  Status check_regular(const BlockRef& block) const;
  bool is_too_big(std::uint64_t offset, std::uint64_t length) const;
  Task<void> write_behind(InodeNumber inode, Pin exclusive, bool may_be_joined);
  bool may_join_write_behind(const Write& call);
  Task<Status> make_write_durable(InodeNumber inode);
  Task<Status> lose_mapped_page(InodeNumber inode, Errc cause, Access access);
  Task<Result<bool>> report_marked(InodeNumber inode);
  Task<Result<bool>> commit_for_fsync(InodeNumber inode);
  Task<Result<bool>> write_for_fsync(InodeNumber inode, bool data_only);
  Task<Status> flush_for_fsync(bool data_only);

  absl::flat_hash_set<InodeNumber> writing_behind_;  // files whose write_behind() may be joined
};

}  // namespace plumeria::fs
