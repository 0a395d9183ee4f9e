// The operations of a mount, whatever session it is in: calls go to the file system of the current
// lease, wait while the mount joins again, and are repeated if the lease was lost before they did
// anything.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "base/async.h"
#include "fs/file_system.h"
#include "fs/operations.h"
#include "mount/kernel_cache.h"
#include "mount/mapped_writes.h"

namespace plumeria::mount {

class ReconnectingProxy : public fs::Operations {
 public:
  ReconnectingProxy(Executor& executor, KernelCache& kernel);  // which outlives it
  ~ReconnectingProxy() override;

  // The file system that serves from now on; null: none, calls wait. Ended: they fail with
  // Errc::shut_down.
  void serve_from(fs::FileSystem* file_system);
  // Until something serves, calls fail with this instead of waiting.
  void refuse_all(Error error);
  void end();
  // Waits until no call is in the file system that served last.
  Task<void> drained();

  // Whether the giving up of this inode's lock waits for the kernel, and so for its requests.
  void revoke_waits(fs::InodeNumber inode, bool waits);

  // Pages that mappings made dirty belong to the lease under which they were stored into. From
  // refuse_mapped() on, when a lease is lost, write_mapped() fails with Errc::io and the file has
  // lost changes, until accept_mapped(): when the kernel has forgotten every page of that time.
  void refuse_mapped() { refusing_mapped_ = true; }
  void accept_mapped() { refusing_mapped_ = false; }
  MappedWrites& mapped_writes() { return mapped_writes_; }
  // The files that were refused since this was last asked.
  std::vector<fs::InodeNumber> take_refused();
  // The handles that were released while nothing served.
  std::set<fs::HandleId> take_released() { return std::exchange(released_, {}); }

  Task<Status> commit_everything();  // as fs::FileSystem's

  Task<Result<LookupReply>> lookup(fs::InodeNumber parent, std::string name) override;
  void forget(fs::InodeNumber inode) override;
  Task<Result<fs::Covered<fs::Attributes>>> getattr(fs::InodeNumber inode) override;
  Task<Result<clerk::Pin>> keep(fs::InodeNumber inode) override;
  Task<Result<fs::Covered<fs::Attributes>>> getattr_under_revoke(fs::InodeNumber inode) override;
  Task<Result<fs::Covered<fs::Attributes>>> getattr_unless_revoked(fs::InodeNumber inode,
                                                                   lock::Mode mode) override;
  Task<Result<fs::Covered<fs::Attributes>>> setattr(fs::InodeNumber inode, fs::Changes changes,
                                                    fs::Caller caller, fs::Access access) override;
  Task<Result<std::string>> readlink(fs::InodeNumber inode) override;
  Task<Result<fs::Covered<fs::Attributes>>> mknod(fs::InodeNumber parent, std::string name,
                                                  std::uint32_t mode, std::uint32_t rdev,
                                                  fs::Caller caller) override;
  Task<Result<fs::Covered<fs::Attributes>>> mkdir(fs::InodeNumber parent, std::string name,
                                                  std::uint32_t mode, fs::Caller caller) override;
  Task<Result<fs::Covered<fs::Attributes>>> symlink(fs::InodeNumber parent, std::string name,
                                                    std::string target, fs::Caller caller) override;
  Task<Result<fs::Covered<fs::Attributes>>> link(fs::InodeNumber inode, fs::InodeNumber parent,
                                                 std::string name) override;
  Task<Status> unlink(fs::InodeNumber parent, std::string name, fs::Caller caller) override;
  Task<Status> rmdir(fs::InodeNumber parent, std::string name, fs::Caller caller) override;
  Task<Status> rename(fs::InodeNumber parent, std::string name, fs::InodeNumber new_parent,
                      std::string new_name, std::uint32_t flags, fs::Caller caller) override;
  Task<Result<CreateReply>> create(fs::InodeNumber parent, std::string name, std::uint32_t mode,
                                   std::uint32_t flags, fs::Caller caller) override;
  Task<Result<fs::HandleId>> open(fs::InodeNumber inode, std::uint32_t flags) override;
  Task<Status> release(fs::HandleId handle) override;
  Task<Result<Bytes>> read(fs::InodeNumber inode, std::uint64_t offset, std::uint32_t size,
                           fs::Access access) override;
  Task<Result<fs::WriteReply>> write(fs::InodeNumber inode, std::uint64_t offset, SharedBytes data,
                                     bool append, const fs::Unprivileged* by, bool durable,
                                     fs::Access access) override;
  Task<Result<fs::WriteReply>> write_mapped(fs::InodeNumber inode, std::uint64_t offset,
                                            SharedBytes data, fs::Access access) override;
  Task<Status> fallocate(fs::InodeNumber inode, std::uint64_t offset, std::uint64_t length,
                         std::uint32_t mode, const fs::Unprivileged* by,
                         fs::Access access) override;
  Task<Result<std::uint64_t>> seek(fs::InodeNumber inode, std::uint64_t offset, bool hole,
                                   fs::Access access) override;
  Task<Status> fsync(fs::InodeNumber inode, bool data_only) override;
  // Never waits for the next lease: what was not durable under the last one is lost, which it
  // reports.
  Task<Status> sync_everything() override;
  Task<Result<fs::Covered<std::vector<fs::DirectoryEntry>>>> readdir(fs::InodeNumber inode,
                                                                     std::uint64_t cookie,
                                                                     std::size_t max,
                                                                     bool plus) override;
  Task<Result<fs::FileSystemStatistics>> statfs() override;
  Task<Result<fs::Covered<std::optional<Bytes>>>> getxattr(fs::InodeNumber inode,
                                                           std::string name) override;
  Task<Result<std::optional<Bytes>>> getxattr_unless_revoked(fs::InodeNumber inode,
                                                             std::string name,
                                                             fs::Access access) override;
  Task<Result<std::vector<std::string>>> listxattr(fs::InodeNumber inode) override;
  Task<Status> setxattr(fs::InodeNumber inode, std::string name, Bytes value, std::uint32_t flags,
                        bool kill_sgid, fs::Caller caller) override;
  Task<Status> removexattr(fs::InodeNumber inode, std::string name, fs::Caller caller) override;
  Task<Status> set_file_lock(clerk::FileLock lock, bool wait, std::uint64_t request) override;
  void cancel_file_lock(std::uint64_t request) override;
  Task<Result<clerk::FileLock>> test_file_lock(clerk::FileLock lock) override;
  Task<Status> drop_file_locks(fs::InodeNumber inode, bool is_flock, std::uint64_t owner) override;

 private:
  // Of a request that the kernel may wait for before it forgets the inode.
  struct InTheWay {
    fs::InodeNumber inode{};
    fs::Access access = fs::Access::normal;
  };
  template <class R, class Call>
  Task<R> run(Call call, std::optional<InTheWay> request = {},
              const bool* is_interrupted = nullptr);
  // After the late writes of mappings, of this file or of all.
  template <class R>
  Task<R> after_late_writes(std::optional<fs::InodeNumber> inode, Task<R> call);
  Result<fs::WriteReply> refuse(fs::InodeNumber inode);

  KernelCache& kernel_;
  fs::FileSystem* file_system_ = nullptr;
  // While nothing serves: the file system that did, until drained(); then whether it lost changes.
  fs::FileSystem* previous_ = nullptr;
  bool previous_lost_changes_ = false;
  std::uint64_t running_ = 0;
  bool ended_ = false;
  std::optional<Error> refusal_;  // of all calls, while nothing serves
  std::set<fs::HandleId> released_;
  std::set<fs::InodeNumber> revokes_;         // see revoke_waits()
  std::map<std::uint64_t, bool> lock_calls_;  // under way, by request: whether it was cancelled
  bool refusing_mapped_ = false;
  std::set<fs::InodeNumber> refused_;
  Event changed_;
  MappedWrites mapped_writes_;
};

}  // namespace plumeria::mount
