#include "node/mount/reconnecting_proxy.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "runtime/base/check.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::mount {

using fs::Access;
using fs::Attributes;
using fs::Caller;
using fs::ChangeKind;
using fs::Covered;
using fs::FileSystem;
using fs::InodeNumber;

namespace {

template <class R>
Task<R> one_after_the_other(Task<void> first, Task<R> second) {
  co_await first;
  co_return co_await second;
}

bool has_lost_changes(const FileSystem& file_system) {
  return file_system.unsynced_loss() ||
         std::ranges::any_of(file_system.lasting_losses(), &fs::Loss::of_changes);
}

// A mount that refuses calls may never redo its journal.
std::set<fs::HandleId> lost_writers_of(const FileSystem& file_system, bool is_refusing) {
  std::set<std::pair<InodeNumber, std::uint64_t>> files;
  for (const fs::Loss& loss : is_refusing ? file_system.losses() : file_system.lasting_losses())
    files.emplace(loss.inode, loss.generation);
  std::set<fs::HandleId> writers;
  for (const fs::Handle& handle : file_system.handles()) {
    if (handle.writable && files.contains({handle.inode, handle.generation})) {
      writers.insert(handle.id);
    }
  }
  return writers;
}

}  // namespace

ReconnectingProxy::ReconnectingProxy(Executor& executor, KernelCache& kernel, LostPaths& lost_paths,
                                     LockHolders& holders, Callers* callers,
                                     const fs::Journal* journal, bool syncs_close,
                                     fs::OnAuthorsLoss on_loss)
    : kernel_(kernel),
      lost_paths_(lost_paths),
      holders_(holders),
      callers_(callers),
      journal_(journal),
      syncs_close_(syncs_close),
      on_loss_(std::move(on_loss)),
      changed_(executor),
      file_lock_gate_(executor),
      mapped_writes_(executor, [this](InodeNumber inode, bool is_lost) {
        if (is_lost) (void)refuse(inode);
        kernel_.attributes_changed(inode);
      }) {
  kernel.on_held_up([this](InodeNumber inode) { mapped_writes_.hurry_truncations(inode); });
}

ReconnectingProxy::~ReconnectingProxy() { kernel_.on_held_up(nullptr); }

void ReconnectingProxy::serve_from(FileSystem* file_system) {
  if (file_system != nullptr) {
    CHECK(file_system_ == nullptr);
    CHECK(running_ == 0);
  }
  if (file_system_ != nullptr) {
    previous_ = file_system_;
    has_previous_served_ = true;
    lost_writers_ = lost_writers_of(*previous_, refusal_.has_value());
  }
  file_system_ = file_system;
  if (file_system != nullptr) {
    refusal_.reset();
    previous_ = nullptr;
  }
  changed_.notify_all();
}

void ReconnectingProxy::will_serve_from(FileSystem& file_system) {
  file_system_ = nullptr;
  previous_ = &file_system;
  has_previous_served_ = takes_last_pages_ = false;
  lost_writers_ = lost_writers_of(file_system, /*is_refusing=*/false);
}

void ReconnectingProxy::refuse_all(Error error) {
  refusal_ = std::move(error);
  changed_.notify_all();
}

void ReconnectingProxy::refuse_mapped() {
  takes_last_pages_ = !std::exchange(refusing_mapped_, true) && journal_ != nullptr &&
                      previous_ != nullptr && has_previous_served_;
  read_again_.clear();
}

// The kernel reads a page only if it has none, and only after the last write-back of that page.
bool ReconnectingProxy::may_be_of_lost_lease(InodeNumber inode, lock::Range bytes) const {
  if (!refusing_mapped_) return false;
  const auto read = read_again_.find(inode);
  return read == read_again_.end() || read->second.weakest(bytes) == lock::Mode::none;
}

void ReconnectingProxy::accept_mapped() {
  refusing_mapped_ = false;
  read_again_.clear();
  changed_.notify_all();
}

void ReconnectingProxy::set_reclaiming(bool is_reclaiming) {
  is_reclaiming_ = is_reclaiming;
  changed_.notify_all();
}

void ReconnectingProxy::end() {
  ended_ = true;
  changed_.notify_all();
}

Task<void> ReconnectingProxy::drained() {
  takes_last_pages_ = false;
  co_await mapped_writes_.drained();
  while (running_ > 0) co_await changed_.next();
  if (previous_ != nullptr) {
    previous_lost_changes_ = has_lost_changes(*previous_);
    lost_writers_ = lost_writers_of(*previous_, refusal_.has_value());
  }
  previous_ = nullptr;
}

void ReconnectingProxy::revoke_waits(InodeNumber inode, bool waits) {
  if (waits) {
    revokes_.insert(inode);
  } else {
    revokes_.erase(inode);
  }
  changed_.notify_all();
}

// Whether the end of the lease may be all that has made a call in `by` fail.
bool ReconnectingProxy::is_cut_short(const Error& error, const FileSystem* by) const {
  if (error.code == Errc::lost) return true;
  if (journal_ == nullptr || error.code == Errc::again || error.code == Errc::interrupted) {
    return false;
  }
  return error.code == Errc::fenced || file_system_ != by;
}

// A call that fails with Errc::lost has changed nothing, so it is retried under the next lease. But
// the next lease begins only after the revokes of the lost one have ended, and a revoke may be
// waiting for this very request. To avoid that deadlock such a request returns Errc::again, or
// Errc::lost if it is already being answered under the revoke.
template <class Call>
std::invoke_result_t<Call, FileSystem&> ReconnectingProxy::run(
    Call call, std::optional<BlockingRequest> request, const bool* is_interrupted,
    std::optional<Change> change) {
  const auto is_called_off = [=] { return is_interrupted != nullptr && *is_interrupted; };
  const auto must_leave = [&] {
    return is_called_off() || (request && revokes_.contains(request->inode));
  };
  const auto leaving = [&] {
    if (is_called_off()) return fail(Errc::interrupted);
    return fail(request->access == Access::normal ? Errc::again : Errc::lost);
  };
  const auto must_wait = [&] {
    if (file_system_ == nullptr) return !refusal_;
    const bool sets_file_lock = is_interrupted != nullptr;
    if (sets_file_lock && refusing_mapped_ && !refusal_) return true;
    return (paused_ || is_reclaiming_) && (!request || request->access == Access::normal);
  };
  for (;;) {
    while (must_wait() && !ended_) {
      if (must_leave()) co_return leaving();
      co_await changed_.next();
    }
    if (is_called_off()) co_return leaving();
    if (ended_) co_return fail(Errc::shut_down);
    if (refusal_) co_return fail(*refusal_);
    std::optional<fs::Author> author;
    if (change && callers_ != nullptr) {
      CO_TRY(author, callers_->begin_change(change->request, change->kind));
      const std::optional<bool> has_lost_lock = shares_lost_lock(*author);
      if (!has_lost_lock) {
        co_await callers_->next_answer();
        continue;
      }
      if (*has_lost_lock) {
        rarely<"mount: a process that has lost a file lock is refused">();
        co_return fail_because(
            Errc::io, absl::StrCat("process ", author->process, " shares a lost file lock"));
      }
    }
    FileSystem* const before = file_system_;
    ++running_;
    auto result = co_await call(*before);
    if (result && author) before->note_author(*author, change->kind, change->inode);
    if (result && change) recorder_.made(std::move(change->records));
    --running_;
    if (running_ == 0) changed_.notify_all();
    if (result || !is_cut_short(result.error(), before)) co_return result;
    while (file_system_ == before && !ended_) {
      if (must_leave()) co_return leaving();
      co_await changed_.next();
    }
  }
}

std::vector<fs::Author> ReconnectingProxy::mappers_of(InodeNumber inode) const {
  return callers_ != nullptr ? callers_->mappers_of(inode) : std::vector<fs::Author>();
}

template <class R>
Task<R> ReconnectingProxy::after_late_writes(std::optional<InodeNumber> inode, Task<R> call) {
  if (!mapped_writes_.any_late()) return call;
  return one_after_the_other(mapped_writes_.wait_for_late(inode), std::move(call));
}

Task<Result<ReconnectingProxy::LookupReply>> ReconnectingProxy::lookup(InodeNumber parent,
                                                                       std::string name) {
  return run([=](FileSystem& f) { return f.lookup(parent, name); });
}
void ReconnectingProxy::forget(InodeNumber inode) {
  if (FileSystem* const known = file_system_ != nullptr ? file_system_ : previous_)
    known->forget(inode);
}
bool ReconnectingProxy::has_lock(InodeNumber inode) const {
  return file_system_ != nullptr && file_system_->has_lock(inode);
}
bool ReconnectingProxy::note_read(InodeNumber inode) {
  return file_system_ != nullptr && file_system_->note_read(inode);
}
std::shared_ptr<clerk::Announcement> ReconnectingProxy::pending_notice(InodeNumber inode) const {
  return file_system_ != nullptr ? file_system_->pending_notice(inode) : nullptr;
}
void ReconnectingProxy::postpone_revoke(InodeNumber inode, Duration time) {
  if (file_system_ != nullptr) file_system_->postpone_revoke(inode, time);
}
Task<Result<Covered<Attributes>>> ReconnectingProxy::getattr(InodeNumber inode) {
  return run([=](FileSystem& f) { return f.getattr(inode); });
}
Task<Result<Covered<std::vector<InodeNumber>>>> ReconnectingProxy::find_names(
    InodeNumber directory, std::vector<std::string> names) {
  return run([=](FileSystem& f) { return f.find_names(directory, names); });
}
Task<Result<Covered<Attributes>>> ReconnectingProxy::getattr_under_revoke(InodeNumber inode) {
  return run([=](FileSystem& f) { return f.getattr_under_revoke(inode); },
             BlockingRequest{inode, Access::under_revoke});
}
Task<Result<Covered<Attributes>>> ReconnectingProxy::getattr_unless_revoked(InodeNumber inode,
                                                                            lock::Mode mode) {
  return run([=](FileSystem& f) { return f.getattr_unless_revoked(inode, mode); });
}
Task<Result<Covered<Attributes>>> ReconnectingProxy::setattr(InodeNumber inode, fs::Changes changes,
                                                             Caller caller, Access access) {
  if (!changes.size) {
    return after_late_writes(
        inode,
        run_change(change_of_attributes(caller, recorder_.of_setattr(inode, changes)),
                   [=](FileSystem& f) { return f.setattr(inode, changes, caller, access); }));
  }
  return run_change(
      change_of_data(ChangeKind::truncation, caller.request, inode),
      [=, this](FileSystem& f) {
        return mapped_writes_.truncate(&f, inode, changes, caller, access);
      },
      BlockingRequest{inode, access});
}
Task<Result<std::string>> ReconnectingProxy::readlink(InodeNumber inode) {
  return run([=](FileSystem& f) { return f.readlink(inode); });
}
Task<Result<Covered<Attributes>>> ReconnectingProxy::mknod(InodeNumber parent, std::string name,
                                                           std::uint32_t mode, std::uint32_t rdev,
                                                           Caller caller) {
  auto records = recorder_.of_creation({parent, name}, /*is_directory=*/false);
  return run_change(change_of_names(caller, std::move(records)),
                    [=](FileSystem& f) { return f.mknod(parent, name, mode, rdev, caller); });
}
Task<Result<Covered<Attributes>>> ReconnectingProxy::mkdir(InodeNumber parent, std::string name,
                                                           std::uint32_t mode, Caller caller) {
  auto records = recorder_.of_creation({parent, name}, /*is_directory=*/true);
  return run_change(change_of_names(caller, std::move(records)),
                    [=](FileSystem& f) { return f.mkdir(parent, name, mode, caller); });
}
Task<Result<Covered<Attributes>>> ReconnectingProxy::symlink(InodeNumber parent, std::string name,
                                                             std::string target, Caller caller) {
  auto records = recorder_.of_creation({parent, name}, /*is_directory=*/false);
  return run_change(change_of_names(caller, std::move(records)),
                    [=](FileSystem& f) { return f.symlink(parent, name, target, caller); });
}
Task<Result<Covered<Attributes>>> ReconnectingProxy::link(InodeNumber inode, InodeNumber parent,
                                                          std::string name, Caller caller) {
  auto records = recorder_.of_creation({parent, name}, /*is_directory=*/false, inode);
  return run_change(change_of_names(caller, std::move(records)),
                    [=](FileSystem& f) { return f.link(inode, parent, name, caller); });
}
Task<Status> ReconnectingProxy::unlink(InodeNumber parent, std::string name, fs::Caller caller) {
  auto records = recorder_.of_removal({parent, name}, /*is_directory=*/false);
  return run_change(change_of_names(caller, std::move(records)),
                    [=](FileSystem& f) { return f.unlink(parent, name, caller); });
}
Task<Status> ReconnectingProxy::rmdir(InodeNumber parent, std::string name, fs::Caller caller) {
  auto records = recorder_.of_removal({parent, name}, /*is_directory=*/true);
  return run_change(change_of_names(caller, std::move(records)),
                    [=](FileSystem& f) { return f.rmdir(parent, name, caller); });
}
Task<Status> ReconnectingProxy::rename(InodeNumber parent, std::string name, InodeNumber new_parent,
                                       std::string new_name, std::uint32_t flags,
                                       fs::Caller caller) {
  auto records = recorder_.of_rename({parent, name}, {new_parent, new_name}, flags);
  return run_change(change_of_names(caller, std::move(records)), [=](FileSystem& f) {
    return f.rename(parent, name, new_parent, new_name, flags, caller);
  });
}
Task<Result<ReconnectingProxy::CreateReply>> ReconnectingProxy::create(
    InodeNumber parent, std::string name, std::uint32_t mode, std::uint32_t flags, Caller caller) {
  auto records = recorder_.of_creation({parent, name}, /*is_directory=*/false);
  return run_change(change_of_names(caller, std::move(records)),
                    [=](FileSystem& f) { return f.create(parent, name, mode, flags, caller); });
}
Task<Result<fs::HandleId>> ReconnectingProxy::open(InodeNumber inode, std::uint32_t flags) {
  return run([=](FileSystem& f) { return f.open(inode, flags); });
}
std::optional<bool> ReconnectingProxy::shares_lost_lock(const fs::Author& author) {
  if (!holders_.any_lost()) return false;
  if (holders_.has_lost(author)) return true;
  return callers_->shares_lost_lock(author);
}
// The mappers are those who have opened the file, and may have left their handles to others. So a
// lost lock on the file itself is enough.
Task<bool> ReconnectingProxy::has_mapper_with_lost_lock(InodeNumber inode) {
  for (;;) {
    bool is_known = true;
    for (const fs::Author& mapper : mappers_of(inode)) {
      if (holders_.lost_files().contains(inode)) co_return true;
      const std::optional<bool> shares = shares_lost_lock(mapper);
      if (shares.value_or(false)) co_return true;
      is_known &= shares.has_value();
    }
    if (is_known) co_return false;
    co_await callers_->next_answer();
  }
}
// A lost lock is forgotten with its descriptor. Pages that came later would be accepted.
Task<void> ReconnectingProxy::refuse_stores_without_lock() {
  for (const InodeNumber inode : kernel_.mapped_files()) {
    const bool is_refused = co_await has_mapper_with_lost_lock(inode);
    if (is_refused) co_await kernel_.write_pages_back(inode);
  }
}
// Only a close that makes its file durable waits for a lease, or for the end of a pause.
Task<Status> ReconnectingProxy::flush(fs::HandleId handle) {
  if (file_system_ != nullptr && !holders_.check({}, handle)) co_await refuse_stores_without_lock();
  if (syncs_close_) {
    co_return co_await after_late_writes({}, run([=](FileSystem& f) { return f.flush(handle); }));
  }
  if (ended_) co_return Status();
  if (file_system_ != nullptr) {
    ++running_;
    const Status finished = co_await file_system_->flush(handle);
    if (--running_ == 0) changed_.notify_all();
    if (file_system_ != nullptr || (!finished && journal_ == nullptr)) co_return finished;
  }
  if (!lost_writers_.contains(handle)) co_return Status();
  co_return fail(Errc::io, "the file has lost changes with the lease");
}
// A file can be closed without a lease, so that nobody has to wait for one to unmount.
Task<Status> ReconnectingProxy::release(fs::HandleId handle) {
  // Late writes come first: without the handle, their file's inode number could be reused.
  if (mapped_writes_.any_late()) co_await mapped_writes_.wait_for_late({});
  if (file_system_ == nullptr && !ended_) {
    released_.insert(handle);
    co_return Status();
  }
  const fs::Handle* const closed = ended_ ? nullptr : file_system_->find_handle(handle);
  if (closed != nullptr && closed->writable) {
    recorder_.made(recorder_.of_file(lock::ChangeKind::closed, closed->inode));
  }
  co_return co_await run([=](FileSystem& f) { return f.release(handle); });
}
Task<Result<Bytes>> ReconnectingProxy::read(InodeNumber inode, std::uint64_t offset,
                                            std::uint32_t size, Access access) {
  const auto call = [=, this](FileSystem& f) {
    if (refusing_mapped_ && size > 0) {
      read_again_[inode].raise({offset, offset + size - 1}, lock::Mode::shared);
    }
    return f.read(inode, offset, size, access);
  };
  return after_late_writes(inode, run(call, BlockingRequest{inode, access}));
}
Task<Result<Bytes>> ReconnectingProxy::read_direct(InodeNumber inode, std::uint64_t offset,
                                                   std::uint32_t size) {
  return after_late_writes(inode,
                           run([=](FileSystem& f) { return f.read_direct(inode, offset, size); }));
}
std::vector<InodeNumber> ReconnectingProxy::take_refused() {
  const std::set<InodeNumber> refused = std::exchange(refused_, {});
  return {refused.begin(), refused.end()};
}

Result<fs::WriteReply> ReconnectingProxy::refuse(InodeNumber inode) {
  rarely<"mount: a mapped page of a lost lease is refused">();
  lost_paths_.report(inode, "what was stored into its mapping could not be written");
  if (file_system_ != nullptr) {
    file_system_->note_lost(inode);
  } else {
    refused_.insert(inode);
  }
  on_loss_(mappers_of(inode));
  return fail(Errc::io, absl::StrCat("inode ", raw(inode),
                                     ": a page that was changed under a lease that is lost"));
}

// Never retried under the next lease: the page may be older than what other mounts wrote since. The
// kernel does not tell who has stored into it, so it is refused if any who may have done so shares
// a lost lock.
Task<Result<fs::WriteReply>> ReconnectingProxy::write_mapped(InodeNumber inode,
                                                             std::uint64_t offset, SharedBytes data,
                                                             Access access) {
  if (ended_) co_return fail(Errc::shut_down);
  holders_.apply({LockHolders::stored, {raw(inode)}});
  const lock::Range bytes{offset, offset + std::max<std::uint64_t>(data.size(), 1) - 1};
  const auto is_outdated = [&] {
    return !takes_last_pages_ && (file_system_ == nullptr || may_be_of_lost_lease(inode, bytes));
  };
  if (is_outdated()) co_return refuse(inode);
  if (holders_.any_lost()) {
    const bool is_refused = co_await has_mapper_with_lost_lock(inode);
    if (ended_) co_return fail(Errc::shut_down);
    if (is_refused || is_outdated()) co_return refuse(inode);
  }
  FileSystem* const file_system = takes_last_pages_ ? previous_ : file_system_;
  ++running_;
  auto written = co_await mapped_writes_.write(file_system, inode, offset, std::move(data), access);
  if (--running_ == 0) changed_.notify_all();
  if (written) {
    for (const fs::Author& author : mappers_of(inode)) {
      file_system->note_author(author, ChangeKind::write, inode);
    }
  } else if (written.error().code == Errc::lost) {
    co_return refuse(inode);
  } else if (written.error().code != Errc::again) {
    lost_paths_.report(inode, "what was stored into its mapping could not be written");
    on_loss_(mappers_of(inode));
  }
  co_return written;
}
Task<Result<fs::WriteReply>> ReconnectingProxy::write(InodeNumber inode, std::uint64_t offset,
                                                      SharedBytes data, bool append,
                                                      const fs::Unprivileged* by, bool durable,
                                                      Access access, std::uint64_t request) {
  const ChangeKind kind = durable ? ChangeKind::durable_write : ChangeKind::write;
  return after_late_writes(inode, run_change(
                                      change_of_data(kind, request, inode),
                                      [=](FileSystem& f) {
                                        return f.write(inode, offset, data, append, by, durable,
                                                       access, request);
                                      },
                                      BlockingRequest{inode, access}));
}
Task<Status> ReconnectingProxy::fallocate(InodeNumber inode, std::uint64_t offset,
                                          std::uint64_t length, std::uint32_t mode,
                                          const fs::Unprivileged* by, Access access,
                                          std::uint64_t request) {
  return after_late_writes(inode, run_change(
                                      change_of_data(ChangeKind::allocation, request, inode),
                                      [=](FileSystem& f) {
                                        return f.fallocate(inode, offset, length, mode, by, access,
                                                           request);
                                      },
                                      BlockingRequest{inode, access}));
}
Task<Result<std::uint64_t>> ReconnectingProxy::seek(InodeNumber inode, std::uint64_t offset,
                                                    bool hole, Access access) {
  return after_late_writes(inode,
                           run([=](FileSystem& f) { return f.seek(inode, offset, hole, access); },
                               BlockingRequest{inode, access}));
}
Task<Status> ReconnectingProxy::fsync(InodeNumber inode, bool data_only) {
  return after_late_writes(inode, run([=](FileSystem& f) { return f.fsync(inode, data_only); }));
}
Task<Status> ReconnectingProxy::protect_held() {
  return run([](FileSystem& f) { return f.protect_held(); });
}
Task<Status> ReconnectingProxy::commit_everything() {
  return after_late_writes({}, run([](FileSystem& f) { return f.commit_everything(); }));
}
// Calls that were running when the pause began can end during the first commit.
Task<Status> ReconnectingProxy::pause_and_commit() {
  FileSystem* const file_system = file_system_;
  if (file_system == nullptr) co_return fail(Errc::lost);
  paused_ = true;
  ++running_;
  Status status = co_await file_system->commit_everything();
  if (status) status = co_await file_system->commit_everything();
  --running_;
  paused_ = false;
  changed_.notify_all();
  co_return status;
}
Task<Result<std::optional<fs::FoundName>>> ReconnectingProxy::find_entry(InodeNumber directory,
                                                                         std::string name) {
  return run([=](FileSystem& f) { return f.find_entry(directory, name); });
}
Task<Status> ReconnectingProxy::sync_everything() {
  if (mapped_writes_.any_late()) co_await mapped_writes_.wait_for_late({});
  while (file_system_ == nullptr && journal_ != nullptr && journal_->has_pending() && !refusal_ &&
         !ended_) {
    co_await changed_.next();
  }
  if (ended_) co_return fail(Errc::shut_down);
  if (FileSystem* const file_system = file_system_) {
    ++running_;
    const std::uint64_t before = file_system->losses_synced();
    const Status synced = co_await file_system->sync_everything();
    losses_synced_ += file_system->losses_synced() - before;
    if (--running_ == 0) changed_.notify_all();
    if (synced || (file_system_ == file_system && !is_cut_short(synced.error(), file_system))) {
      co_return synced;
    }
    if (journal_ == nullptr) co_return fail(Errc::io, "the lease was lost during a sync");
    while (file_system_ == file_system && !ended_) co_await changed_.next();
    co_return co_await sync_everything();
  }
  if (refusal_) co_return fail(*refusal_);
  const bool has_lost =
      previous_ != nullptr ? has_lost_changes(*previous_) : previous_lost_changes_;
  if (has_lost || !refused_.empty()) co_return fail(Errc::io, "changes were lost with the lease");
  co_return Status();
}
Task<Result<Covered<std::vector<fs::DirectoryEntry>>>> ReconnectingProxy::readdir(
    InodeNumber inode, std::uint64_t cookie, std::size_t max, bool plus) {
  return run([=](FileSystem& f) { return f.readdir(inode, cookie, max, plus); });
}
Task<Result<fs::FileSystemStatistics>> ReconnectingProxy::statfs() {
  return run([](FileSystem& f) { return f.statfs(); });
}
Task<Result<std::optional<fs::Quota>>> ReconnectingProxy::quota_of(InodeNumber inode) {
  return run([=](FileSystem& f) { return f.quota_of(inode); });
}
Task<Result<fs::Quota>> ReconnectingProxy::set_quota(InodeNumber directory,
                                                     fs::QuotaLimits limits) {
  return run([=](FileSystem& f) { return f.set_quota(directory, limits); });
}
Task<Status> ReconnectingProxy::remove_quota(InodeNumber directory) {
  return run([=](FileSystem& f) { return f.remove_quota(directory); });
}
Task<Result<std::optional<fs::Quota>>> ReconnectingProxy::find_quota(InodeNumber inode) {
  return run([=](FileSystem& f) { return f.find_quota(inode); });
}
Task<Result<std::vector<fs::Quota>>> ReconnectingProxy::list_quotas() {
  return run([](FileSystem& f) { return f.list_quotas(); });
}
Task<Result<Covered<std::optional<Bytes>>>> ReconnectingProxy::getxattr(InodeNumber inode,
                                                                        std::string name) {
  return run([=](FileSystem& f) { return f.getxattr(inode, name); });
}
Task<Result<std::optional<Bytes>>> ReconnectingProxy::getxattr_unless_revoked(InodeNumber inode,
                                                                              std::string name,
                                                                              Access access) {
  return run([=](FileSystem& f) { return f.getxattr_unless_revoked(inode, name, access); },
             BlockingRequest{inode, access});
}
Task<Result<std::vector<std::string>>> ReconnectingProxy::listxattr(InodeNumber inode) {
  return run([=](FileSystem& f) { return f.listxattr(inode); });
}
Task<Status> ReconnectingProxy::setxattr(InodeNumber inode, std::string name, Bytes value,
                                         std::uint32_t flags, bool kill_sgid, fs::Caller caller) {
  return run_change(
      change_of_attributes(caller, recorder_.of_xattr(inode, name)),
      [=](FileSystem& f) { return f.setxattr(inode, name, value, flags, kill_sgid, caller); });
}
Task<Status> ReconnectingProxy::removexattr(InodeNumber inode, std::string name,
                                            fs::Caller caller) {
  return run_change(change_of_attributes(caller, recorder_.of_xattr(inode, name)),
                    [=](FileSystem& f) { return f.removexattr(inode, name, caller); });
}
Task<Status> ReconnectingProxy::set_file_lock(clerk::FileLock lock, bool wait,
                                              std::uint64_t request) {
  const bool& is_interrupted = lock_calls_[request];
  if (are_file_locks_paused()) (void)co_await file_lock_gate_.lock();
  Task<Status> call =
      run([=](FileSystem& f) { return f.set_file_lock(lock, wait, request); }, {}, &is_interrupted);
  Status done = co_await call;
  lock_calls_.erase(request);
  co_return done;
}
// The cancellation arrives only once, and the call may be between two leases, so it is remembered.
void ReconnectingProxy::cancel_file_lock(std::uint64_t request) {
  const auto call = lock_calls_.find(request);
  if (call == lock_calls_.end()) return;
  call->second = true;
  changed_.notify_all();
  if (file_system_ != nullptr) file_system_->cancel_file_lock(request);
}
Task<Result<clerk::FileLock>> ReconnectingProxy::test_file_lock(clerk::FileLock lock) {
  if (are_file_locks_paused()) (void)co_await file_lock_gate_.lock();
  co_return co_await run([=](FileSystem& f) { return f.test_file_lock(lock); });
}
Task<Status> ReconnectingProxy::drop_file_locks(InodeNumber inode, bool is_flock,
                                                std::uint64_t owner) {
  if (are_file_locks_paused()) (void)co_await file_lock_gate_.lock();
  if (file_system_ == nullptr && refusal_) co_return Status();  // They went with the lease.
  co_return co_await run([=](FileSystem& f) { return f.drop_file_locks(inode, is_flock, owner); });
}

}  // namespace plumeria::mount
