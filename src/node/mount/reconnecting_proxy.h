// The operations of a mount, across its leases. Calls go to the file system of the current lease,
// wait while the mount joins again, and are retried if the lease was lost before they changed
// anything, or if the journal tells what they have changed.
//
// Invariant  At most one file system serves. The next one begins only after the previous one has
//            been withdrawn and all calls in it have returned.
// Ownership  Borrows the kernel cache, which outlives it, and each file system until it has been
//            withdrawn and drained() has returned.
// Threads    The executor's.
// Errors     Those of the file system; that of refuse_all(); that of Callers::begin_change();
//            Errc::io for a change by a process that shares a lost file lock; Errc::shut_down after
//            end().
#pragma once

#include <map>
#include <optional>
#include <set>
#include <type_traits>
#include <utility>
#include <vector>

#include "file_system/fs/file_system.h"
#include "file_system/fs/operations.h"
#include "node/mount/callers.h"
#include "node/mount/changes/change_recorder.h"
#include "node/mount/kernel_cache.h"
#include "node/mount/losses/lock_holders.h"
#include "node/mount/losses/lost_paths.h"
#include "node/mount/mapped_writes.h"
#include "runtime/base/coro/async.h"
#include "schema/lock/range.h"

namespace plumeria::mount {

class ReconnectingProxy : public fs::Operations {
 public:
  // The proxy borrows what it gets by reference or pointer, and pointers may be null. `on_loss` is
  // called when a page that the kernel writes back from a shared mapping cannot be accepted.
  // `syncs_close` is that of fs::FileSystemOptions.
  ReconnectingProxy(Executor& executor, KernelCache& kernel, LostPaths& lost_paths,
                    LockHolders& holders, Callers* callers, const fs::Journal* journal,
                    bool syncs_close, fs::OnAuthorsLoss on_loss);
  ~ReconnectingProxy() override;

  // Sets the file system that serves from now on. Null withdraws the present one, and calls wait.
  // Requires, unless null: none serves, and the previous one is drained.
  void serve_from(fs::FileSystem* file_system);
  // Withdraws the present file system, if any. This one has the handles, and is going to serve.
  void will_serve_from(fs::FileSystem& file_system);
  bool is_serving() const { return file_system_ != nullptr; }
  // Until the next file system serves, calls fail with `error` instead of waiting or running.
  void refuse_all(Error error);
  // From now on calls fail with Errc::shut_down.
  void end();
  // Waits until no call is in the file system that served last.
  Task<void> drained();

  // Notes whether a revoke of this inode's lock is waiting for the kernel, and therefore for the
  // kernel's requests on the inode. Meanwhile such a request must not wait for the next lease,
  // which begins only after the revoke. It fails with Errc::again instead, or with Errc::lost if it
  // is being answered under the revoke.
  void revoke_waits(fs::InodeNumber inode, bool waits);

  // A page that a mapping has dirtied belongs to the lease under which it was dirtied. When a lease
  // is lost, refuse_mapped() makes write_mapped() fail with Errc::io and mark the file as having
  // lost changes. accept_mapped() ends that, once the kernel has invalidated every page of that
  // lease. set_file_lock() waits meanwhile, because its caller would trust those pages. A page that
  // read() has filled under the next lease is not refused, nor one that the journal of its own
  // lease takes before drained().
  void refuse_mapped();
  void accept_mapped();
  MappedWrites& mapped_writes() { return mapped_writes_; }
  ChangeRecorder& recorder() { return recorder_; }
  // The files whose mapped writes were refused while nothing served, since the last call.
  std::vector<fs::InodeNumber> take_refused();
  // The handles that were released while nothing served.
  std::set<fs::HandleId> take_released() { return std::exchange(released_, {}); }

  // Makes everything durable while new calls wait, so that a busy mount can give its lease up
  // without a loss. The calls go on in a later turn of the executor.
  Task<Status> pause_and_commit();
  // While this is set, calls wait as during pause_and_commit(), because nobody knows yet which of
  // their callers have lost a lock.
  void set_reclaiming(bool is_reclaiming);
  bool is_reclaiming() const { return is_reclaiming_; }
  // Calls for file locks wait while the guard lasts, and then go on in their order.
  Task<Mutex::Guard> pause_file_locks() { return file_lock_gate_.lock(); }
  bool are_file_locks_paused() const { return file_lock_gate_.is_locked(); }

  // These are as fs::FileSystem's.
  Task<Status> protect_held();
  Task<Status> commit_everything();
  Task<Result<fs::Quota>> set_quota(fs::InodeNumber directory, fs::QuotaLimits limits);
  Task<Status> remove_quota(fs::InodeNumber directory);
  Task<Result<std::optional<fs::Quota>>> find_quota(fs::InodeNumber inode);
  Task<Result<std::vector<fs::Quota>>> list_quotas();
  Task<Result<std::optional<fs::FoundName>>> find_entry(fs::InodeNumber directory,
                                                        std::string name);

  Task<Result<LookupReply>> lookup(fs::InodeNumber parent, std::string name) override;
  void forget(fs::InodeNumber inode) override;
  void postpone_revoke(fs::InodeNumber inode, Duration time) override;
  bool has_lock(fs::InodeNumber inode) const override;
  bool note_read(fs::InodeNumber inode) override;
  std::shared_ptr<clerk::Announcement> pending_notice(fs::InodeNumber inode) const override;
  Task<Result<fs::Covered<fs::Attributes>>> getattr(fs::InodeNumber inode) override;
  Task<Result<fs::Covered<std::vector<fs::InodeNumber>>>> find_names(
      fs::InodeNumber directory, std::vector<std::string> names) override;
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
                                                 std::string name, fs::Caller caller) override;
  Task<Status> unlink(fs::InodeNumber parent, std::string name, fs::Caller caller) override;
  Task<Status> rmdir(fs::InodeNumber parent, std::string name, fs::Caller caller) override;
  Task<Status> rename(fs::InodeNumber parent, std::string name, fs::InodeNumber new_parent,
                      std::string new_name, std::uint32_t flags, fs::Caller caller) override;
  Task<Result<CreateReply>> create(fs::InodeNumber parent, std::string name, std::uint32_t mode,
                                   std::uint32_t flags, fs::Caller caller) override;
  Task<Result<fs::HandleId>> open(fs::InodeNumber inode, std::uint32_t flags) override;
  Task<Status> flush(fs::HandleId handle) override;
  Task<Status> release(fs::HandleId handle) override;
  Task<Result<Bytes>> read(fs::InodeNumber inode, std::uint64_t offset, std::uint32_t size,
                           fs::Access access) override;
  Task<Result<Bytes>> read_direct(fs::InodeNumber inode, std::uint64_t offset,
                                  std::uint32_t size) override;
  Task<Result<fs::WriteReply>> write(fs::InodeNumber inode, std::uint64_t offset, SharedBytes data,
                                     bool append, const fs::Unprivileged* by, bool durable,
                                     fs::Access access, std::uint64_t request) override;
  Task<Result<fs::WriteReply>> write_mapped(fs::InodeNumber inode, std::uint64_t offset,
                                            SharedBytes data, fs::Access access) override;
  Task<Status> fallocate(fs::InodeNumber inode, std::uint64_t offset, std::uint64_t length,
                         std::uint32_t mode, const fs::Unprivileged* by, fs::Access access,
                         std::uint64_t request) override;
  Task<Result<std::uint64_t>> seek(fs::InodeNumber inode, std::uint64_t offset, bool hole,
                                   fs::Access access) override;
  Task<Status> fsync(fs::InodeNumber inode, bool data_only) override;
  // Waits for the next lease only if the journal has calls for it.
  Task<Status> sync_everything() override;
  std::uint64_t losses_synced() const override { return losses_synced_; }
  Task<Result<fs::Covered<std::vector<fs::DirectoryEntry>>>> readdir(fs::InodeNumber inode,
                                                                     std::uint64_t cookie,
                                                                     std::size_t max,
                                                                     bool plus) override;
  Task<Result<fs::FileSystemStatistics>> statfs() override;
  Task<Result<std::optional<fs::Quota>>> quota_of(fs::InodeNumber inode) override;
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
  // Describes a request that the kernel may wait for before it invalidates the inode.
  struct BlockingRequest {
    fs::InodeNumber inode{};
    fs::Access access = fs::Access::normal;
  };
  // Describes a call that changes something. run() gets its author from `callers_` before each
  // attempt, and notes the author in the file system if the call succeeds. It then also
  // passes the records on.
  struct Change {
    fs::ChangeKind kind{};
    std::uint64_t request = 0;
    fs::InodeNumber inode{};  // only for a change of data
    ChangeRecorder::Records records;
  };
  template <class Call>
  std::invoke_result_t<Call, fs::FileSystem&> run(Call call,
                                                  std::optional<BlockingRequest> request = {},
                                                  const bool* is_interrupted = nullptr,
                                                  std::optional<Change> change = {});
  template <class Call>
  auto run_change(Change change, Call call, std::optional<BlockingRequest> request = {}) {
    return run(std::move(call), request, nullptr, std::move(change));
  }
  static Change change_of_names(const fs::Caller& caller, ChangeRecorder::Records records) {
    return {fs::ChangeKind::names, caller.request, {}, std::move(records)};
  }
  static Change change_of_attributes(const fs::Caller& caller, ChangeRecorder::Records records) {
    return {fs::ChangeKind::attributes, caller.request, {}, std::move(records)};
  }
  Change change_of_data(fs::ChangeKind kind, std::uint64_t request, fs::InodeNumber inode) const {
    return {kind, request, inode, recorder_.of_file(lock::ChangeKind::modified, inode)};
  }
  bool is_cut_short(const Error& error, const fs::FileSystem* by) const;
  std::vector<fs::Author> mappers_of(fs::InodeNumber inode) const;
  std::optional<bool> shares_lost_lock(const fs::Author& author);  // as in Callers
  Task<bool> has_mapper_with_lost_lock(fs::InodeNumber inode);
  Task<void> refuse_stores_without_lock();
  // Runs `call` after the late writes (mount/mapped_writes.h) of this file, or of all files.
  template <class R>
  Task<R> after_late_writes(std::optional<fs::InodeNumber> inode, Task<R> call);
  Result<fs::WriteReply> refuse(fs::InodeNumber inode);
  bool may_be_of_lost_lease(fs::InodeNumber inode, lock::Range bytes) const;

  KernelCache& kernel_;
  ChangeRecorder recorder_{kernel_};
  LostPaths& lost_paths_;
  LockHolders& holders_;
  Callers* const callers_;
  const fs::Journal* const journal_;
  const bool syncs_close_;
  const fs::OnAuthorsLoss on_loss_;
  fs::FileSystem* file_system_ = nullptr;
  // While nothing serves: the file system that served last, until drained(). From then on only the
  // fact whether it lost changes is kept, and the writable handles of the files that lost anything.
  fs::FileSystem* previous_ = nullptr;
  bool previous_lost_changes_ = false;
  std::set<fs::HandleId> lost_writers_;
  std::uint64_t running_ = 0;
  std::uint64_t losses_synced_ = 0;
  bool paused_ = false;  // by pause_and_commit()
  bool is_reclaiming_ = false;
  bool ended_ = false;
  std::optional<Error> refusal_;  // see refuse_all()
  std::set<fs::HandleId> released_;
  std::set<fs::InodeNumber> revokes_;         // see revoke_waits()
  std::map<std::uint64_t, bool> lock_calls_;  // under way, by request: whether it was cancelled
  bool refusing_mapped_ = false;
  bool has_previous_served_ = false;
  bool takes_last_pages_ = false;  // Dirty pages are of the lease of `previous_`, until drained().
  std::map<fs::InodeNumber, lock::RangeModes> read_again_;  // the bytes read since refuse_mapped()
  std::set<fs::InodeNumber> refused_;
  Event changed_;
  Mutex file_lock_gate_;
  MappedWrites mapped_writes_;
};

}  // namespace plumeria::mount
