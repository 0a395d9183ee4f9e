// The file system of one mount: POSIX over cached blocks under locks (DESIGN of each operation: the
// .cc files, one group of operations each).
//
// Every operation reserves log space, pins its locks in the order of LockName, looks, changes
// blocks in one transaction, and drops the pins. A lock that is found to be needed out of order is
// tried; if it cannot be had at once, everything is dropped, taken in order, and looked at again.
//
// Threads: the executor's. Ownership: borrows what is in Core; outlives its operations.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <vector>

#include "fs/alloc/allocator.h"
#include "fs/core.h"
#include "fs/data/logged_data.h"
#include "fs/data/new_blocks.h"
#include "fs/namespace/directory.h"
#include "fs/namespace/look_ahead.h"
#include "fs/namespace/orphans.h"
#include "fs/operations.h"
#include "fs/xattr/xattr_blocks.h"

namespace plumeria::fs {

struct FileSystemOptions {
  std::uint64_t dirty_data_max = 64ull << 20;  // bytes; writers wait beyond it
  Duration write_back_interval = 1s;
  bool disk_is_remote = false;      // each call that is spared is a round trip
  bool gives_back_at_once = false;  // the space of free small blocks, also on a disk with much room
  // What a request means by this number: the number may have been given to another file since the
  // caller learned it. 0: whatever has it now.
  std::function<std::uint64_t(InodeNumber)> generation_told;
  // Are told of an inode that a request does not name by its number, when its change is committed:
  // that it was renamed; that it has lost a link and has others.
  std::function<void(InodeNumber, Dentry from, Dentry to)> renamed;
  std::function<void(InodeNumber)> lost_link;
  // Of a file whose dirty data the disk has refused for good: the kernel still shows them.
  std::function<void(InodeNumber)> lost_data;
};

// An open file or directory, as it survives the loss of a lease.
struct Handle {
  HandleId id{};
  InodeNumber inode{};
  std::uint64_t generation = 0;
  bool writable = false;
  bool writes_synchronously = false;  // O_DSYNC or O_SYNC
};

// What the end of a lease, or a write that was refused, has taken from a file or a directory.
struct Loss {
  InodeNumber inode{};
  std::uint64_t generation = 0;  // 0: not known
  bool of_changes = true;        // else only of its file locks
};

class FileSystem : public Operations {
 public:
  FileSystem(World world, disk::VirtualDisk& disk, wal::Log& log, cache::BlockCache& cache,
             clerk::Clerk& clerk, format::Superblock superblock, FileSystemOptions options);
  ~FileSystem() override;

  Task<Status> start();
  // Commits everything, gives removed files some seconds to be freed, and ends the background
  // tasks. No operation may be running.
  Task<Status> stop();

  Task<Result<LookupReply>> lookup(InodeNumber parent, std::string name) override;
  void forget(InodeNumber inode) override;
  Task<Result<clerk::Pin>> keep(InodeNumber inode) override;
  Task<Result<Covered<Attributes>>> getattr(InodeNumber inode) override;
  Task<Result<Covered<Attributes>>> getattr_under_revoke(InodeNumber inode) override;
  Task<Result<Covered<Attributes>>> getattr_unless_revoked(InodeNumber inode, Mode mode) override;
  Task<Result<Covered<Attributes>>> setattr(InodeNumber inode, Changes changes, Caller caller,
                                            Access access) override;
  Task<Result<std::string>> readlink(InodeNumber inode) override;
  Task<Result<Covered<Attributes>>> mknod(InodeNumber parent, std::string name, std::uint32_t mode,
                                          std::uint32_t rdev, Caller caller) override;
  Task<Result<Covered<Attributes>>> mkdir(InodeNumber parent, std::string name, std::uint32_t mode,
                                          Caller caller) override;
  Task<Result<Covered<Attributes>>> symlink(InodeNumber parent, std::string name,
                                            std::string target, Caller caller) override;
  Task<Result<Covered<Attributes>>> link(InodeNumber inode, InodeNumber parent,
                                         std::string name) override;
  Task<Status> unlink(InodeNumber parent, std::string name, ActsAs acts_as) override;
  Task<Status> rmdir(InodeNumber parent, std::string name, ActsAs acts_as) override;
  Task<Status> rename(InodeNumber parent, std::string name, InodeNumber new_parent,
                      std::string new_name, std::uint32_t flags, ActsAs acts_as,
                      IsMeant is_meant) override;
  Task<Result<CreateReply>> create(InodeNumber parent, std::string name, std::uint32_t mode,
                                   std::uint32_t flags, Caller caller) override;
  Task<Result<HandleId>> open(InodeNumber inode, std::uint32_t flags) override;
  Task<Status> release(HandleId handle) override;
  Task<Result<Bytes>> read(InodeNumber inode, std::uint64_t offset, std::uint32_t size,
                           Access access) override;
  Task<Result<WriteReply>> write(InodeNumber inode, std::uint64_t offset, SharedBytes data,
                                 bool append, const Unprivileged* by, bool durable,
                                 Access access) override;
  Task<Result<WriteReply>> write_mapped(InodeNumber inode, std::uint64_t offset, SharedBytes data,
                                        Access access) override;
  Task<Status> fallocate(InodeNumber inode, std::uint64_t offset, std::uint64_t length,
                         std::uint32_t mode, const Unprivileged* by, Access access) override;
  Task<Result<std::uint64_t>> seek(InodeNumber inode, std::uint64_t offset, bool hole,
                                   Access access) override;
  Task<Status> fsync(InodeNumber inode, bool data_only) override;
  // Needs neither the disk nor the lock server if everything is durable already. Errc::io, once,
  // if changes were lost since the last call; each file still reports its own loss at its fsync.
  Task<Status> sync_everything() override;
  Task<Result<Covered<std::vector<DirectoryEntry>>>> readdir(InodeNumber inode,
                                                             std::uint64_t cookie, std::size_t max,
                                                             bool plus) override;
  Task<Result<FileSystemStatistics>> statfs() override;
  Task<Result<Covered<std::optional<Bytes>>>> getxattr(InodeNumber inode,
                                                       std::string name) override;
  Task<Result<std::optional<Bytes>>> getxattr_unless_revoked(InodeNumber inode, std::string name,
                                                             Access access) override;
  Task<Result<std::vector<std::string>>> listxattr(InodeNumber inode) override;
  Task<Status> setxattr(InodeNumber inode, std::string name, Bytes value, std::uint32_t flags,
                        bool kill_sgid, ActsAs acts_as) override;
  Task<Status> removexattr(InodeNumber inode, std::string name, ActsAs acts_as) override;
  Task<Status> set_file_lock(clerk::FileLock lock, bool wait, std::uint64_t request) override;
  void cancel_file_lock(std::uint64_t request) override;
  Task<Result<clerk::FileLock>> test_file_lock(clerk::FileLock lock) override;
  Task<Status> drop_file_locks(InodeNumber inode, bool is_flock, std::uint64_t owner) override;

  // For the mount, when a lock goes (clerk.h, step 4), after the kernel has forgotten what it must:
  // writes back what `name` covers, forgets it if `keep` is none. Does not return before it is
  // done; if it cannot be, not before the lease is lost.
  Task<void> prepare_release(LockName name, Mode keep);
  // As sync_everything(), but it always syncs the log, and does not report earlier losses.
  Task<Status> commit_everything() { return commit_all_dirty(&FileSystem::commit_or_fail); }
  // A revoke has begun or ended.
  void locks_changed() {
    locks_changed_.notify_all();
    clean_.notify_all();
  }
  bool has_writer(InodeNumber inode) const;
  // For a truncation that is answered before it is done: the file's attributes show this size until
  // end_promise(), and the caller keeps the lock from going and calls on the data from running.
  // Returns them; nothing, and no promise, unless the file has a writer here, its exclusive lock is
  // surely this mount's, and its inode is in the cache. Never waits.
  std::optional<Attributes> promise_size(InodeNumber inode, std::uint64_t size);
  void end_promise(InodeNumber inode);
  bool allocates_from(std::uint64_t alloc_group) const {
    return allocator_.takes_from(alloc_group);
  }
  bool may_reclaim(
      InodeNumber inode);  // nobody has it open here; else the duty to reclaim it is taken

  // For a new lease after a lost one.
  std::vector<Handle> handles() const;
  std::vector<Loss> losses() const;
  void adopt(const std::vector<Handle>& handles, const std::vector<Loss>& losses);
  // Changes of this file were lost: Errc::io until its last handle is closed, and at the next fsync
  // or rename, unless a call has failed so while it was open for writing, or it was emptied.
  void note_lost(InodeNumber inode);
  // Everything that waits on this file system's account ends with Errc::lost.
  void lose();
  // After lose() or in stop(), when no operation is running: waits for the background tasks to end.
  Task<void> wait_for_tasks();

  std::uint64_t dirty_bytes() const { return core_.dirty_bytes; }
  std::size_t open_files() const { return handles_.size(); }
  std::size_t lost_files() const;
  std::uint64_t losses_noted() const { return losses_noted_; }  // of changes, also adopted ones

 private:
  enum class WriteKind { at_offset, append, mapped };
  Task<Result<WriteReply>> write_as(WriteKind kind, InodeNumber inode, std::uint64_t offset,
                                    SharedBytes data, const Unprivileged* by, bool durable,
                                    Access access);
  Task<Status> commit_written(InodeNumber inode);
  void file_locks_dropped(InodeNumber inode);
  struct NewInode {
    std::uint32_t mode = 0;
    std::uint32_t rdev = 0;
    std::string target;  // of a symlink
    Caller caller;
    bool has_name = true;
  };
  Task<Result<Covered<Attributes>>> make(InodeNumber parent, std::string name, NewInode kind);
  // Adds the owners' lock, if it is here. Without it the kernel asks again for the name.
  void cover_owners(std::vector<Pin>& pins);
  Attributes format_new(Transaction& transaction, const BlockRef& block, std::uint64_t version,
                        InodeNumber number, const format::InodeView& parent, const NewInode& kind);
  void make_whiteout(Transaction& transaction, const PinnedAllocGroup& alloc_group,
                     InodeNumber number, ByteView parent);
  // What a new inode gets from the directory's default list, or the umask.
  struct Inheritance {
    std::uint32_t mode = 0;
    format::Xattrs xattrs;
  };
  Task<Result<std::optional<Bytes>>> find_xattr(InodeNumber inode, std::string name);
  // What a change of a file's data takes away: its capabilities always, its set-id bits if
  // `by`.
  Task<Status> truncate(InodeNumber inode, BlockRef block, std::uint64_t size,
                        const Caller* unprivileged);
  Task<Status> kill_privileges(InodeNumber inode, BlockRef block, const Unprivileged* by);
  Task<Result<Inheritance>> inheritance(BlockRef parent, NewInode kind);
  // In one transaction. The edit may change attributes and mode, or fail, and then nothing changes.
  using XattrEdit =
      std::function<Status(format::Xattrs&, std::uint32_t& mode, std::uint32_t owner)>;
  Task<Status> change_xattrs(InodeNumber inode, XattrEdit edit);
  // 0 if it is done, else how many new blocks it needs: more than there is space promised for.
  Task<Result<std::uint32_t>> try_change_xattrs(InodeNumber inode, const XattrEdit* edit,
                                                std::uint32_t blocks_promised);
  // The extended attributes as they are to be after a setattr.
  Task<Result<XattrBlocks>> follow_attributes(BlockRef block, Changes changes);
  // By the permission bits or the access list, as Linux looks at them.
  Task<Result<bool>> may_open(BlockRef inode, Caller caller, bool read, bool write);
  struct PinnedChild {
    Pin directory_pin, child_pin;
    NamePath name;
    BlockRef directory, child;
    bool was_asked_for = false;  // the child's lock was not here
  };
  Task<Result<LookupReply>> lookup_by_number(InodeNumber inode, bool parent);
  Task<Result<PinnedChild>> pin_child(InodeNumber parent, const std::string& name, Mode mode);
  Task<Status> remove(InodeNumber parent, std::string name, bool directory, ActsAs acts_as);
  static Status check_sticky(const BlockRef& directory, const BlockRef& child,
                             const ActsAs& acts_as);
  // What taking one link away does, decided before and finished after the transaction.
  struct LinkDrop {
    BlockRef child;
    bool last = false;                            // no link is left
    std::optional<PinnedAllocGroup> alloc_group;  // the inode can be freed at once
    FreedInode freed;
  };
  LinkDrop plan_link_drop(const BlockRef& child, std::uint32_t links);
  void drop_link(Transaction& transaction, LinkDrop& drop, std::uint32_t links, std::int64_t now);
  void after_link_drop(LinkDrop& drop, LogPosition position);
  struct RenameRequest {
    InodeNumber parent, new_parent;
    std::string name, new_name;
    std::uint32_t flags = 0;
    ActsAs acts_as;
    IsMeant is_meant;
  };
  struct RenamePeek;
  Task<Result<RenamePeek>> peek_rename(const RenameRequest& request);
  Task<Result<bool>> try_rename(const RenameRequest& request, const RenamePeek& peek,
                                wal::Reservation& reservation);
  Task<Result<bool>> is_below(InodeNumber directory, InodeNumber ancestor);
  HandleId add_handle(InodeNumber inode, std::uint64_t generation, std::uint32_t flags);
  Task<Result<Covered<Attributes>>> attributes(InodeNumber inode);  // with its lock held
  Task<Status> set_attributes(InodeNumber inode, const Changes& changes,
                              wal::Reservation& reservation);
  // Whether the disk has room for so many more bytes; if so they count as promised.
  enum class Fit : std::uint8_t { surely, perhaps, not_at_all };
  enum class Reserve : std::uint8_t { kept, half_used };  // what is not for files
  Task<Result<Fit>> fit(std::uint64_t bytes, Reserve reserve);
  bool fits_without_asking(std::uint64_t bytes);
  Task<Status> take_space(std::uint64_t bytes);  // for who cannot wait: perhaps will do
  // Both require: no lock is pinned.
  Task<Status> wait_for_space(std::uint64_t bytes, Reserve reserve = Reserve::kept);
  Task<Status> wait_for_space_in_reserve();  // for a block of a directory
  Task<Status> ask_until_it_fits(std::uint64_t bytes, Reserve reserve);
  // Gives back what is free; to end doubts, first writes back all that is dirty. One at a time.
  Task<Status> find_space(bool ends_doubts);
  Task<Status> write_and_give_back(bool ends_doubts);
  Task<void> mind_freed_space();
  Task<bool> has_snapshots();
  Task<void> add_attributes(std::vector<DirectoryEntry>& entries, std::vector<Pin>& pins);
  Task<void> write_behind(InodeNumber inode, Pin exclusive);
  bool may_join_write_behind(InodeNumber inode, std::uint64_t offset, std::uint64_t length);
  Task<void> make_sure_of_space(InodeNumber inode);
  Task<Status> commit_or_lose(InodeNumber inode);
  Task<Status> write_back_inode(InodeNumber inode, Mode keep);
  Task<Status> settle_data(InodeNumber inode);
  // Room in the log, under the barrier of snapshots.
  struct Change : wal::Reservation {
    Pin barrier;
  };
  Task<Result<Change>> begin_change();
  Task<void> wait_for_cache();
  Task<Result<wal::Reservation>> wait_for_log_space();
  Task<Status> wait_while_too_dirty(InodeNumber inode, Access access);
  // The barrier for an operation that a revoke may have to wait for, like hold_data().
  Task<Result<Pin>> hold_freeze_lock(InodeNumber inode, Access access);
  Task<void> fetch(LockName name);
  using Commit = Task<Status> (FileSystem::*)(InodeNumber);
  Task<Status> commit_all_dirty(Commit commit = &FileSystem::commit_dirty);
  Task<Status> commit_dirty(InodeNumber inode);
  Task<Status> commit_or_fail(InodeNumber inode);
  Task<Status> prepare_for_snapshot();
  std::uint64_t dirty_data_max() const;
  bool is_half_dirty() const { return core_.dirty_bytes > dirty_data_max() / 2; }
  bool awaits_snapshot() const;  // It has been prepared for, and not been made yet.
  Task<void> background();
  Task<bool> commit_oldest(TimePoint begun);
  Task<void> log_syncer();
  Task<void> trimmer();
  Task<Status> commit_one(InodeNumber inode);
  Task<void> commit_when_alloc_group_is_back();
  Task<void> count_commit(Task<Status> commit, std::shared_ptr<std::size_t> left);
  Task<void> commit_overdue(InodeNumber inode);
  // The inode that a request names; `if_gone` if that is gone. Requires: its lock is held.
  Task<Result<BlockRef>> load_named(InodeNumber inode, Errc if_gone = Errc::stale);
  Task<Result<BlockRef>> fetch_named(InodeNumber inode, Errc if_gone);
  bool is_meant(InodeNumber inode, const BlockRef& block) const;
  std::uint64_t generation_told(InodeNumber inode) const {  // 0: none
    return options_.generation_told ? options_.generation_told(inode) : 0;
  }
  // For the log: an inode that is open here is gone.
  Task<void> report_stale(InodeNumber inode, std::uint64_t meant);
  // As load_named(), for a directory in which something is looked for or made: Errc::no_entry.
  Task<Result<BlockRef>> load_parent(InodeNumber inode) {
    return load_named(inode, Errc::no_entry);
  }
  Task<void> protect_handles(std::vector<Handle> handles);
  void note(const Loss& loss);
  std::uint64_t known_generation(InodeNumber inode) const;  // 0: none
  bool has_lost_data(InodeNumber inode) const;
  // The caller is to pass the error on. To be asked again after a wait for the lock.
  Status check_lost(InodeNumber inode);
  Status tell_of_loss(InodeNumber inode);  // as check_lost(), and once of one before the last open
  // As check_lost(), unless the kernel knows a later file by the number. Not for data.
  Status check_lost_if_meant(InodeNumber inode);
  // While it lives, the lock of the inode is not given up: an operation runs under it without a
  // pin.
  class UnderRevoke {
   public:
    UnderRevoke(FileSystem& file_system, InodeNumber inode, Mode mode)
        : fs_(&file_system), inode_(inode), mode_(mode) {
      Unpinned& running = fs_->under_revoke_[inode_];
      ++(mode_ == Mode::exclusive ? running.exclusive : running.shared);
    }
    UnderRevoke(UnderRevoke&& other) noexcept
        : fs_(std::exchange(other.fs_, nullptr)), inode_(other.inode_), mode_(other.mode_) {}
    UnderRevoke& operator=(UnderRevoke&&) = delete;
    ~UnderRevoke() {
      if (fs_ == nullptr) return;
      const auto running = fs_->under_revoke_.find(inode_);
      --(mode_ == Mode::exclusive ? running->second.exclusive : running->second.shared);
      if (running->second.shared + running->second.exclusive == 0)
        fs_->under_revoke_.erase(running);
      fs_->under_revoke_changed_.notify_all();
    }

   private:
    FileSystem* fs_;
    InodeNumber inode_;
    Mode mode_;
  };
  struct ChangeHold {
    Change change;
    Pin owners, inode;
  };
  Task<Result<ChangeHold>> hold_for_change(InodeNumber inode, const Changes& changes);
  // What an operation on a file's data has while it runs: a pin, or the lock that is given up.
  struct DataHold {
    Pin pin;
    std::optional<UnderRevoke> under_revoke;
    std::shared_ptr<ReadersPin> with_readers;
  };
  Task<Result<DataHold>> hold_data(InodeNumber inode, Mode mode, Access access);
  Task<Result<DataHold>> hold_with_readers(InodeNumber inode);
  Task<void> pin_for_readers(InodeNumber inode, std::shared_ptr<ReadersPin> readers);
  bool may_run_unpinned(InodeNumber inode, Mode mode) const;

  FileSystemOptions options_;
  Core core_;
  Allocator allocator_;
  Orphans orphans_;
  LoggedData logged_data_;
  NewBlocks new_blocks_;
  LookAhead look_ahead_;
  std::map<HandleId, Handle> handles_;
  std::uint64_t next_handle_ = 1;
  std::set<InodeNumber> locked_files_;  // those on which somebody here has flock or fcntl locks
  std::uint64_t space_ = 0;  // bytes that may still be written before the disk is asked again
  std::uint64_t space_under_way_ = 0;  // bytes promised to writes that have not ended
  std::uint64_t bytes_minded_ = 0;     // Allocator::idle_bytes() at the last look
  TimePoint minds_again_{};            // although they have not grown
  std::uint64_t space_searches_ = 0;   // calls of find_space() that have ended
  bool finding_space_ = false;
  Event space_search_ended_{core_.world.executor};
  std::uint64_t segment_max_ = disk::segment_limit;
  TimePoint space_asked_{};
  Event clean_;                 // dirty data were written back
  Event wake_;                  // work for the background task
  std::size_t committing_ = 0;  // files, for the background task
  Event committed_{core_.world.executor};
  std::deque<InodeNumber>
      without_alloc_group_;          // due, and left to commit_when_alloc_group_is_back()
  bool awaits_alloc_group_ = false;  // That runs.
  Event wake_trimmer_;
  Event wake_syncer_{core_.world.executor};
  Event locks_changed_;
  struct Unpinned {
    std::uint32_t shared = 0, exclusive = 0;
  };
  std::map<InodeNumber, Unpinned> under_revoke_;   // operations that run without a pin
  absl::flat_hash_set<InodeNumber> writing_back_;  // while their locks are given up
  Event under_revoke_changed_;                     // one of these two
  absl::flat_hash_set<InodeNumber> writing_behind_;
  // Lost changes that no writer has been told of, with the generation of their inode (0: any).
  std::map<InodeNumber, std::uint64_t> lost_unsaid_;
  std::uint64_t losses_noted_ = 0;
  std::uint64_t losses_reported_ = 0;  // how many of them sync_everything() has reported
  bool fetching_freeze_lock_ = false;
  TimePoint careful_until_{};  // a snapshot is about to be made
  bool stopping_ = false, is_lost_ = false;
  TaskScope tasks_;
};

}  // namespace plumeria::fs
