#include "fs/file_system.h"

#include "base/testing/rare.h"

namespace plumeria::fs {
namespace {

// A mount that ends frees removed files for this long. It leaves the rest to other mounts.
constexpr Duration reclaim_at_end_max = 10s;

}  // namespace

FileSystem::FileSystem(World world, disk::VirtualDisk& disk, wal::Log& log,
                       cache::BlockCache& cache, clerk::Clerk& clerk, format::Superblock superblock,
                       Upcalls& upcalls, FileSystemOptions options)
    : core_{world,
            disk,
            log,
            cache,
            clerk,
            std::move(superblock),
            clerk.join_result().lease,
            clerk.join_result().slot},
      allocator_(core_, upcalls),
      held_(core_, tasks_, upcalls),
      directory_renames_(core_, tasks_, upcalls, held_),
      orphans_(core_, upcalls, held_),
      logged_data_(core_),
      new_blocks_(core_),
      data_cache_(core_, tasks_, upcalls, options.cache_size),
      look_ahead_(core_, tasks_),
      lost_data_(core_, upcalls),
      file_locks_(core_, lost_data_),
      inodes_(core_, upcalls, look_ahead_),
      open_files_(core_, orphans_, lost_data_, inodes_),
      holds_(core_, tasks_),
      write_back_(core_, tasks_, upcalls, orphans_, lost_data_, options.dirty_data_max,
                  options.on_loss),
      ranged_files_(core_, tasks_, upcalls, lost_data_, inodes_, write_back_),
      change_gate_(core_, tasks_, write_back_, options.syncs_names),
      inode_count_(core_, allocator_),
      discarder_(core_, tasks_, allocator_, options.discards_eagerly),
      space_search_(core_, tasks_, orphans_, discarder_),
      free_space_(core_, write_back_, space_search_, inode_count_),
      transfers_(core_, tasks_, write_back_, free_space_, options.write_back_interval,
                 options.transfers),
      flusher_(core_, tasks_, allocator_, write_back_, transfers_, discarder_, inode_count_,
               options.write_back_interval),
      revokes_(core_, tasks_, allocator_, held_, logged_data_, holds_, write_back_, change_gate_,
               transfers_),
      attributes_(core_, upcalls, lost_data_, inodes_, open_files_, holds_, write_back_,
                  change_gate_),
      xattrs_(core_, upcalls, allocator_, lost_data_, inodes_, holds_, change_gate_, free_space_),
      file_io_(core_, tasks_, upcalls, lost_data_, inodes_, open_files_, holds_, write_back_,
               change_gate_, free_space_, attributes_, options.disk_is_remote),
      lookup_(core_, look_ahead_, lost_data_, inodes_, attributes_),
      creation_(core_, upcalls, allocator_, orphans_, lost_data_, inodes_, open_files_,
                change_gate_, free_space_, attributes_, lookup_),
      links_(core_, upcalls, allocator_, orphans_, look_ahead_, lost_data_, inodes_, change_gate_,
             free_space_, lookup_),
      rename_(core_, upcalls, allocator_, orphans_, lost_data_, inodes_, change_gate_, free_space_,
              creation_, links_, directory_renames_) {
  core_.allocator = &allocator_;
  core_.data_cache = &data_cache_;
  core_.orphans = &orphans_;
  core_.logged_data = &logged_data_;
  core_.lost_data = &lost_data_;
  core_.new_blocks = &new_blocks_;
  core_.ranged_files = &ranged_files_;
}

FileSystem::~FileSystem() = default;

Task<Status> FileSystem::start() {
  if (core_.is_read_only()) {
    // A mount that takes itself for the only one would not tell this one of renamed directories.
    tasks_.spawn(change_gate_.fetch(presence_lock));
    co_return Status();
  }
  CO_TRY_STATUS(co_await orphans_.start());
  CO_TRY_STATUS(co_await discarder_.broadcast().start());
  CO_TRY_STATUS(co_await space_search_.broadcast().start());
  // Granted in single-mount mode, until another mount joins (docs/protocol.md, "Alone").
  (void)co_await core_.clerk.try_acquire(presence_lock, Mode::exclusive);
  core_.log.on_pressure([this] { write_back_.wake_trimmer(); });
  core_.cache.on_pressure([this] { write_back_.wake_trimmer(); });
  tasks_.spawn(orphans_.run());
  tasks_.spawn(flusher_.background());
  tasks_.spawn(flusher_.log_syncer());
  tasks_.spawn(write_back_.trimmer());
  tasks_.spawn(change_gate_.fetch(preparation_lock));
  tasks_.spawn(change_gate_.fetch(presence_lock));
  co_return Status();
}

Task<Status> FileSystem::stop() {
  orphans_.unmounted();
  Status status = co_await write_back_.commit_everything();
  const TimePoint enough = core_.world.clock.now() + reclaim_at_end_max;
  while (status && !core_.lease_lost && orphans_.is_busy() && core_.world.clock.now() < enough) {
    co_await sleep_for(core_.world, 1ms);
  }
  core_.stopping = true;
  orphans_.stop();
  look_ahead_.stop();
  discarder_.broadcast().stop();
  space_search_.broadcast().stop();
  flusher_.wake_log_syncer();
  // The trimmer may end before it has freed cache space for those that wait.
  write_back_.notify_clean();
  write_back_.wake_flusher();
  write_back_.wake_trimmer();
  while (tasks_.running() > 0) {
    // One of the tasks may be waiting for space in the log.
    if (core_.log.is_scarce()) (void)co_await core_.cache.checkpoint();
    co_await sleep_for(core_.world, 1ms);
  }
  while (status && !core_.is_read_only()) {
    status = co_await write_back_.commit_everything();
    // A revoke after this point must not find anything to log.
    if (status) status = co_await logged_data_.retire();
    if (status) status = co_await core_.cache.checkpoint();
    if (!status || core_.log.trimmed() == core_.log.end()) break;
    // A revoke is under way, and not all that it writes is in place yet.
    rarely<"fs: a lock is revoked while the mount ends">();
    co_await sleep_for(core_.world, 1ms);
  }
  if (!status) write_back_.report_unwritten();
  co_return status;
}

void FileSystem::lose() {
  core_.lease_lost = true;
  core_.stopping = true;
  // Nobody trims the log any more. The error is not Errc::lost, because some of the waiters are in
  // the middle of something that must not be retried.
  core_.log.fail_pending_reservations(Error{Errc::io, "the log is full, and its lease is lost"});
  data_cache_.invalidate_all();
  orphans_.stop();
  discarder_.broadcast().stop();
  space_search_.broadcast().stop();
  write_back_.notify_clean();
  write_back_.wake_flusher();
  write_back_.wake_trimmer();
  flusher_.wake_log_syncer();
  change_gate_.locks_changed();
}

Task<void> FileSystem::prepare_release(LockName name, Mode keep) {
  if (name == trim_lock) return discarder_.broadcast().prepare_release(keep);
  if (name == reclaim_lock) return space_search_.broadcast().prepare_release(keep);
  return revokes_.prepare_release(name, keep);
}

bool FileSystem::may_take(LockName name) {
  const InodeNumber inode = inode_of(name);
  if (name.lock_class == LockClass::inode) return !look_ahead_.is_in_use(inode);
  return name == open_lock(inode) ? orphans_.may_take(inode) : directory_renames_.may_take(inode);
}

// The tasks end by themselves when their current wait ends.
Task<void> FileSystem::wait_for_tasks() {
  while (tasks_.running() > 0) co_await sleep_for(core_.world, 1ms);
}

// The operations forward to the parts. They are no coroutines, so they add no frames.

Task<Result<Operations::LookupReply>> FileSystem::lookup(InodeNumber parent, std::string name) {
  return lookup_.lookup(parent, std::move(name));
}

void FileSystem::forget(InodeNumber inode) {
  lost_data_.forget_report(inode);
  orphans_.use_ended(inode);
}

void FileSystem::postpone_revoke(InodeNumber inode, Duration time) {
  core_.clerk.postpone_revoke(inode_lock(inode), time);
}

Task<Result<Covered<std::vector<InodeNumber>>>> FileSystem::find_names(
    InodeNumber directory, std::vector<std::string> names) {
  return lookup_.find_names(directory, std::move(names));
}

Task<Result<Covered<Attributes>>> FileSystem::getattr(InodeNumber inode) {
  look_ahead_.will_stat(inode);
  return attributes_.getattr(inode);
}

Task<Result<Covered<Attributes>>> FileSystem::getattr_under_revoke(InodeNumber inode) {
  return attributes_.getattr_under_revoke(inode);
}

Task<Result<Covered<Attributes>>> FileSystem::getattr_unless_revoked(InodeNumber inode, Mode mode) {
  look_ahead_.will_stat(inode);
  return attributes_.getattr_unless_revoked(inode, mode);
}

Task<Result<Covered<Attributes>>> FileSystem::setattr(InodeNumber inode, Changes changes,
                                                      Caller caller, Access access) {
  if (!changes.size) look_ahead_.will_change(inode);
  return attributes_.setattr(inode, changes, std::move(caller), access);
}

Task<Result<std::string>> FileSystem::readlink(InodeNumber inode) {
  return attributes_.readlink(inode);
}

Task<Result<Covered<Attributes>>> FileSystem::mknod(InodeNumber parent, std::string name,
                                                    std::uint32_t mode, std::uint32_t rdev,
                                                    Caller caller) {
  return creation_.mknod(parent, std::move(name), mode, rdev, std::move(caller));
}

Task<Result<Covered<Attributes>>> FileSystem::mkdir(InodeNumber parent, std::string name,
                                                    std::uint32_t mode, Caller caller) {
  return creation_.mkdir(parent, std::move(name), mode, std::move(caller));
}

Task<Result<Covered<Attributes>>> FileSystem::symlink(InodeNumber parent, std::string name,
                                                      std::string target, Caller caller) {
  return creation_.symlink(parent, std::move(name), std::move(target), std::move(caller));
}

Task<Result<Covered<Attributes>>> FileSystem::link(InodeNumber inode, InodeNumber parent,
                                                   std::string name, std::uint64_t request) {
  return links_.link(inode, parent, std::move(name), request);
}

Task<Status> FileSystem::unlink(InodeNumber parent, std::string name, Caller caller) {
  return links_.unlink(parent, std::move(name), std::move(caller));
}

Task<Status> FileSystem::rmdir(InodeNumber parent, std::string name, Caller caller) {
  return links_.rmdir(parent, std::move(name), std::move(caller));
}

Task<Status> FileSystem::rename(InodeNumber parent, std::string name, InodeNumber new_parent,
                                std::string new_name, std::uint32_t flags, Caller caller) {
  return rename_.rename(parent, std::move(name), new_parent, std::move(new_name), flags,
                        std::move(caller));
}

Task<Result<Operations::CreateReply>> FileSystem::create(InodeNumber parent, std::string name,
                                                         std::uint32_t mode, std::uint32_t flags,
                                                         Caller caller) {
  return creation_.create(parent, std::move(name), mode, flags, std::move(caller));
}

Task<Result<HandleId>> FileSystem::open(InodeNumber inode, std::uint32_t flags) {
  return open_files_.open(inode, flags);
}

Task<Status> FileSystem::release(HandleId handle) { return open_files_.release(handle); }

Task<Result<Bytes>> FileSystem::read(InodeNumber inode, std::uint64_t offset, std::uint32_t size,
                                     Access access) {
  if (offset == 0 && access == Access::normal) look_ahead_.will_read_start(inode);
  return file_io_.read(inode, offset, size, access);
}

Task<Result<Bytes>> FileSystem::read_direct(InodeNumber inode, std::uint64_t offset,
                                            std::uint32_t size) {
  return file_io_.read_direct(inode, offset, size);
}

Task<Result<WriteReply>> FileSystem::write(InodeNumber inode, std::uint64_t offset,
                                           SharedBytes data, bool append, const Unprivileged* by,
                                           bool durable, Access access, std::uint64_t request) {
  return file_io_.write(inode, offset, std::move(data), append, by, durable, access, request);
}

Task<Result<WriteReply>> FileSystem::write_mapped(InodeNumber inode, std::uint64_t offset,
                                                  SharedBytes data, Access access) {
  return file_io_.write_mapped(inode, offset, std::move(data), access);
}

Task<Status> FileSystem::fallocate(InodeNumber inode, std::uint64_t offset, std::uint64_t length,
                                   std::uint32_t mode, const Unprivileged* by, Access access,
                                   std::uint64_t request) {
  return file_io_.fallocate(inode, offset, length, mode, by, access, request);
}

Task<Result<std::uint64_t>> FileSystem::seek(InodeNumber inode, std::uint64_t offset, bool hole,
                                             Access access) {
  return file_io_.seek(inode, offset, hole, access);
}

Task<Status> FileSystem::fsync(InodeNumber inode, bool data_only) {
  return file_io_.fsync(inode, data_only);
}

Task<Status> FileSystem::sync_everything() { return write_back_.sync_everything(); }

Task<Result<Covered<std::vector<DirectoryEntry>>>> FileSystem::readdir(InodeNumber inode,
                                                                       std::uint64_t cookie,
                                                                       std::size_t max, bool plus) {
  return lookup_.readdir(inode, cookie, max, plus);
}

Task<Result<FileSystemStatistics>> FileSystem::statfs() { return free_space_.statfs(); }

Task<Result<Covered<std::optional<Bytes>>>> FileSystem::getxattr(InodeNumber inode,
                                                                 std::string name) {
  return xattrs_.getxattr(inode, std::move(name));
}

Task<Result<std::optional<Bytes>>> FileSystem::getxattr_unless_revoked(InodeNumber inode,
                                                                       std::string name,
                                                                       Access access) {
  return xattrs_.getxattr_unless_revoked(inode, std::move(name), access);
}

Task<Result<std::vector<std::string>>> FileSystem::listxattr(InodeNumber inode) {
  return xattrs_.listxattr(inode);
}

Task<Status> FileSystem::setxattr(InodeNumber inode, std::string name, Bytes value,
                                  std::uint32_t flags, bool kill_sgid, Caller caller) {
  look_ahead_.will_change(inode);
  return xattrs_.setxattr(inode, std::move(name), std::move(value), flags, kill_sgid,
                          std::move(caller));
}

Task<Status> FileSystem::removexattr(InodeNumber inode, std::string name, Caller caller) {
  return xattrs_.removexattr(inode, std::move(name), std::move(caller));
}

Task<Status> FileSystem::set_file_lock(clerk::FileLock lock, bool wait, std::uint64_t request) {
  return file_locks_.set_file_lock(lock, wait, request);
}

void FileSystem::cancel_file_lock(std::uint64_t request) {
  return file_locks_.cancel_file_lock(request);
}

Task<Result<clerk::FileLock>> FileSystem::test_file_lock(clerk::FileLock lock) {
  return file_locks_.test_file_lock(lock);
}

Task<Status> FileSystem::drop_file_locks(InodeNumber inode, bool is_flock, std::uint64_t owner) {
  return file_locks_.drop_file_locks(inode, is_flock, owner);
}

}  // namespace plumeria::fs
