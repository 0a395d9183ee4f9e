// A mount's files together with the directory .snapshots (docs/design/kernel.md, "The snapshot
// directory"). Each call goes by its inode number to the live files or to snapdir/directory.h.
//
// A call for a live file is passed on as it is, without a coroutine or an allocation.
//
// Threads    The executor's.
// Ownership  Borrows the live operations and the directory.
// Errors     Theirs, and Errc::read_only for a change to .snapshots or anything below it.
#pragma once

#include <utility>

#include "file_system/fs/operations.h"
#include "node/snapdir/directory.h"

namespace plumeria::snapdir {

class Router final : public fs::Operations {
 public:
  using InodeNumber = fs::InodeNumber;
  using Found = Result<fs::Covered<fs::Attributes>>;

  Router(fs::Operations& live, Directory& directory) : live_(live), directory_(directory) {}

  // Calls that change nothing.
  Task<Result<LookupReply>> lookup(InodeNumber parent, std::string name) override {
    if (is_in_snapshots(parent)) return directory_.lookup(parent, std::move(name));
    if (directory_.is_its_name({parent, name})) return lookup_directory(parent, std::move(name));
    return live_.lookup(parent, std::move(name));
  }
  void forget(InodeNumber inode) override {
    if (!is_in_snapshots(inode)) live_.forget(inode);
  }
  Task<Found> getattr(InodeNumber inode) override {
    if (is_in_snapshots(inode)) return directory_.getattr(inode);
    return live_.getattr(inode);
  }
  Task<Found> getattr_unless_revoked(InodeNumber inode, lock::Mode mode) override {
    if (is_in_snapshots(inode)) return directory_.getattr(inode);
    return live_.getattr_unless_revoked(inode, mode);
  }
  Task<Result<std::optional<fs::Quota>>> quota_of(InodeNumber inode) override {
    return is_in_snapshots(inode) ? Operations::quota_of(inode) : live_.quota_of(inode);
  }
  Task<Result<std::string>> readlink(InodeNumber inode) override {
    if (is_in_snapshots(inode)) return directory_.readlink(inode);
    return live_.readlink(inode);
  }
  Task<Result<fs::HandleId>> open(InodeNumber inode, std::uint32_t flags) override {
    if (is_in_snapshots(inode)) return directory_.open(inode, flags);
    return live_.open(inode, flags);
  }
  Task<Status> flush(fs::HandleId handle) override {
    return Directory::is_its_handle(handle) ? Task<Status>::ready() : live_.flush(handle);
  }
  Task<Status> release(fs::HandleId handle) override {
    return Directory::is_its_handle(handle) ? Task<Status>::ready() : live_.release(handle);
  }
  Task<Result<Bytes>> read(InodeNumber inode, std::uint64_t offset, std::uint32_t size,
                           fs::Access access) override {
    if (is_in_snapshots(inode)) return directory_.read(inode, offset, size);
    return live_.read(inode, offset, size, access);
  }
  Task<Result<Bytes>> read_direct(InodeNumber inode, std::uint64_t offset,
                                  std::uint32_t size) override {
    if (is_in_snapshots(inode)) return directory_.read(inode, offset, size);
    return live_.read_direct(inode, offset, size);
  }
  Task<Result<std::uint64_t>> seek(InodeNumber inode, std::uint64_t offset, bool hole,
                                   fs::Access access) override {
    if (is_in_snapshots(inode)) return directory_.seek(inode, offset, hole);
    return live_.seek(inode, offset, hole, access);
  }
  Task<Status> fsync(InodeNumber inode, bool data_only) override {
    return is_in_snapshots(inode) ? Task<Status>::ready() : live_.fsync(inode, data_only);
  }
  Task<Result<fs::Covered<std::vector<fs::DirectoryEntry>>>> readdir(InodeNumber inode,
                                                                     std::uint64_t cookie,
                                                                     std::size_t max,
                                                                     bool plus) override {
    if (is_in_snapshots(inode)) return directory_.readdir(inode, cookie, max, plus);
    return live_.readdir(inode, cookie, max, plus);
  }
  Task<Result<fs::Covered<std::optional<Bytes>>>> getxattr(InodeNumber inode,
                                                           std::string name) override {
    if (is_in_snapshots(inode)) return without_pins(directory_.getxattr(inode, std::move(name)));
    return live_.getxattr(inode, std::move(name));
  }
  Task<Result<std::optional<Bytes>>> getxattr_unless_revoked(InodeNumber inode, std::string name,
                                                             fs::Access access) override {
    if (is_in_snapshots(inode)) return directory_.getxattr(inode, std::move(name));
    return live_.getxattr_unless_revoked(inode, std::move(name), access);
  }
  Task<Result<std::vector<std::string>>> listxattr(InodeNumber inode) override {
    if (is_in_snapshots(inode)) return directory_.listxattr(inode);
    return live_.listxattr(inode);
  }

  // Changes.
  Task<Found> setattr(InodeNumber inode, fs::Changes changes, fs::Caller caller,
                      fs::Access access) override {
    if (is_in_snapshots(inode)) return Refused{Errc::read_only};
    return live_.setattr(inode, changes, std::move(caller), access);
  }
  Task<Found> mknod(InodeNumber parent, std::string name, std::uint32_t mode, std::uint32_t rdev,
                    fs::Caller caller) override {
    if (is_in_snapshots(parent)) return Refused{Errc::read_only};
    return live_.mknod(parent, std::move(name), mode, rdev, std::move(caller));
  }
  Task<Found> mkdir(InodeNumber parent, std::string name, std::uint32_t mode,
                    fs::Caller caller) override {
    if (is_in_snapshots(parent)) return Refused{Errc::read_only};
    return live_.mkdir(parent, std::move(name), mode, std::move(caller));
  }
  Task<Found> symlink(InodeNumber parent, std::string name, std::string target,
                      fs::Caller caller) override {
    if (is_in_snapshots(parent)) return Refused{Errc::read_only};
    return live_.symlink(parent, std::move(name), std::move(target), std::move(caller));
  }
  Task<Found> link(InodeNumber inode, InodeNumber parent, std::string name,
                   fs::Caller caller) override {
    if (is_in_snapshots(parent)) return Refused{Errc::read_only};
    // After EXDEV, a program that wanted a hard link to an old file makes a copy.
    if (is_in_snapshots(inode)) return Refused{Errc::cross_device};
    return live_.link(inode, parent, std::move(name), caller);
  }
  Task<Status> unlink(InodeNumber parent, std::string name, fs::Caller caller) override {
    if (is_in_snapshots(parent)) return Refused{Errc::read_only};
    return live_.unlink(parent, std::move(name), std::move(caller));
  }
  Task<Status> rmdir(InodeNumber parent, std::string name, fs::Caller caller) override {
    if (is_in_snapshots(parent)) return Refused{Errc::read_only};
    return live_.rmdir(parent, std::move(name), std::move(caller));
  }
  Task<Status> rename(InodeNumber parent, std::string name, InodeNumber new_parent,
                      std::string new_name, std::uint32_t flags, fs::Caller caller) override {
    if (is_in_snapshots(parent) || is_in_snapshots(new_parent)) return Refused{Errc::read_only};
    return live_.rename(parent, std::move(name), new_parent, std::move(new_name), flags,
                        std::move(caller));
  }
  Task<Result<CreateReply>> create(InodeNumber parent, std::string name, std::uint32_t mode,
                                   std::uint32_t flags, fs::Caller caller) override {
    if (is_in_snapshots(parent)) return Refused{Errc::read_only};
    return live_.create(parent, std::move(name), mode, flags, std::move(caller));
  }
  Task<Result<fs::WriteReply>> write(InodeNumber inode, std::uint64_t offset, SharedBytes data,
                                     bool append, const fs::Unprivileged* by, bool durable,
                                     fs::Access access, std::uint64_t request) override {
    if (is_in_snapshots(inode)) return Refused{Errc::read_only};
    return live_.write(inode, offset, std::move(data), append, by, durable, access, request);
  }
  Task<Result<fs::WriteReply>> write_mapped(InodeNumber inode, std::uint64_t offset,
                                            SharedBytes data, fs::Access access) override {
    if (is_in_snapshots(inode)) return Refused{Errc::read_only};
    return live_.write_mapped(inode, offset, std::move(data), access);
  }
  Task<Status> fallocate(InodeNumber inode, std::uint64_t offset, std::uint64_t length,
                         std::uint32_t mode, const fs::Unprivileged* by, fs::Access access,
                         std::uint64_t request) override {
    if (is_in_snapshots(inode)) return Refused{Errc::read_only};
    return live_.fallocate(inode, offset, length, mode, by, access, request);
  }
  Task<Status> setxattr(InodeNumber inode, std::string name, Bytes value, std::uint32_t flags,
                        bool kill_sgid, fs::Caller caller) override {
    if (is_in_snapshots(inode)) return Refused{Errc::read_only};
    return live_.setxattr(inode, std::move(name), std::move(value), flags, kill_sgid,
                          std::move(caller));
  }
  Task<Status> removexattr(InodeNumber inode, std::string name, fs::Caller caller) override {
    if (is_in_snapshots(inode)) return Refused{Errc::read_only};
    return live_.removexattr(inode, std::move(name), std::move(caller));
  }

  // Calls that only the live file system answers. Nothing in a snapshot is revoked or revalidated,
  // and a file lock needs no more of its file than the number.
  bool has_lock(InodeNumber inode) const override { return live_.has_lock(inode); }
  bool note_read(InodeNumber inode) override {
    return !is_in_snapshots(inode) && live_.note_read(inode);
  }
  std::shared_ptr<clerk::Announcement> pending_notice(InodeNumber inode) const override {
    return live_.pending_notice(inode);
  }
  void postpone_revoke(InodeNumber inode, Duration time) override {
    live_.postpone_revoke(inode, time);
  }
  Task<Result<fs::Covered<std::vector<InodeNumber>>>> find_names(
      InodeNumber directory, std::vector<std::string> names) override {
    return live_.find_names(directory, std::move(names));
  }
  Task<Found> getattr_under_revoke(InodeNumber inode) override {
    return live_.getattr_under_revoke(inode);
  }
  Task<Status> sync_everything() override { return live_.sync_everything(); }
  std::uint64_t losses_synced() const override { return live_.losses_synced(); }
  Task<Result<fs::FileSystemStatistics>> statfs() override { return live_.statfs(); }
  Task<Status> set_file_lock(clerk::FileLock lock, bool wait, std::uint64_t request) override {
    return live_.set_file_lock(lock, wait, request);
  }
  void cancel_file_lock(std::uint64_t request) override { live_.cancel_file_lock(request); }
  Task<Result<clerk::FileLock>> test_file_lock(clerk::FileLock lock) override {
    return live_.test_file_lock(lock);
  }
  Task<Status> drop_file_locks(InodeNumber inode, bool is_flock, std::uint64_t owner) override {
    return live_.drop_file_locks(inode, is_flock, owner);
  }

 private:
  // Converts to a failed task of any result.
  struct Refused {
    Errc code;
    template <class T>
    operator Task<Result<T>>() const {
      return Task<Result<T>>::ready(fail(code));
    }
  };

  // A real entry of that name wins. Its absence must not be cached, so the pins are dropped.
  Task<Result<LookupReply>> lookup_directory(InodeNumber parent, std::string name) {
    CO_TRY(LookupReply real, co_await live_.lookup(parent, std::move(name)));
    if (real.attributes) co_return real;
    real.pins.clear();
    co_return co_await directory_.lookup_self();
  }
  template <class T>
  static Task<Result<fs::Covered<T>>> without_pins(Task<Result<T>> call) {
    CO_TRY(T value, co_await call);
    co_return fs::Covered<T>{std::move(value)};
  }

  fs::Operations& live_;
  Directory& directory_;
};

}  // namespace plumeria::snapdir
