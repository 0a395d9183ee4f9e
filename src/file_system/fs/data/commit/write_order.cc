#include "file_system/fs/data/commit/write_order.h"

#include <algorithm>
#include <utility>

#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

// The next change has to commit all sealed files, so beyond this many the closer does it.
constexpr std::size_t sealed_max = 16;

bool is_write_lock(const clerk::FileLock& lock) { return lock.mode == Mode::exclusive; }

}  // namespace

WriteOrder::WriteOrder(WriteOrderUses uses) : WriteOrderUses(uses) {
  clerk_.on_delegation_wanted([this](std::uint64_t inode) {
    if (!lease_.is_stopping()) tasks_.spawn(publish_and_return(InodeNumber{inode}));
  });
}

WriteOrder::~WriteOrder() { clerk_.on_delegation_wanted({}); }

// ---- Commits ----

bool WriteOrder::is_unfinished(InodeNumber inode) const {
  return files_.needs_commit(inode) && !files_[inode].changes().is_only_space;
}

// A revoke of the file may be waiting for the kernel, and the kernel for whoever needs this commit.
// So the commit does not wait for a revoke that has the file's changes in hand, but runs under it.
Task<Status> WriteOrder::commit(InodeNumber inode, Reason reason) {
  while (is_unfinished(inode) && !planted(Fault::order_without_data)) {
    if (files_[inode].state() == File::State::ranged) {
      co_return co_await ranged_files_.write_out(inode);
    }
    const bool is_leaving = files_[inode].has_own_changes() && clerk_.releasing(inode_lock(inode));
    if (is_leaving) rarely<"fs: a finished file is committed under its revoke">();
    const Access access = is_leaving ? Access::under_revoke : Access::normal;
    const auto hold = co_await holds_.hold_data(inode, Mode::exclusive, access);
    if (hold) {
      const Status committed = co_await committer_.commit(inode, reason);
      if (!committed && !lease_.is_lost()) files_.unseal(inode);
      co_return committed;
    }
    if (hold.error().code != Errc::again) co_return fail(hold.error());
    // Nothing tells when the revoke has drained the pins.
    Alarm next_look(world_.executor, [this] { changed_.notify_all(); });
    if (files_[inode].has_own_changes()) next_look.set(world_.clock.now() + 1ms);
    if (clerk_.revoking(inode_lock(inode))) co_await changed_.next();
  }
  committer_.order_overwrites(inode);
  co_return Status();
}

// The error is never Errc::lost, after which the call would succeed under the next lease.
Task<Status> WriteOrder::sync(InodeNumber inode) {
  const FileRef file = files_.get(inode);
  Status done = co_await commit(inode, Reason::fsync);
  if (done) done = co_await log_.make_durable(file->last_record());
  if (done) co_return lost_data_.check_lost(inode);
  co_return fail(cause_of(done.error()), done.error().message());
}

void WriteOrder::start(const std::shared_ptr<Jobs>& jobs, Task<Status> task) {
  ++jobs->running;
  tasks_.spawn(run(jobs, std::move(task)));
}

Task<void> WriteOrder::run(std::shared_ptr<Jobs> jobs, Task<Status> task) {
  const Status done = co_await task;
  if (jobs->status) jobs->status = done;
  --jobs->running;
  changed_.notify_all();
}

// ---- Finishing files ----

// A file that is empty on the disk is not sealed. Its creation or truncation is in the log already,
// and any sync would make that durable alone.
bool WriteOrder::may_seal(InodeNumber inode) {
  const File& file = files_[inode];
  if (!file.has_own_changes() && !file.refusal()) return true;  // They have travelled.
  if (!files_.is_sealed(inode) && files_.sealed().size() >= sealed_max) return false;
  // Whoever has the file pinned may be waiting for that object, and all changes would wait too.
  if (writer_.may_be_stuck(inode) && !clerk_.try_local(inode_lock(inode), Mode::exclusive)) {
    return false;
  }
  const BlockRef block = inodes_.find(inode);
  return file.state() != File::State::ranged && block && InodeView(block.bytes()).size() > 0 &&
         !file.changes().have_reached_disk() && writer_.fits_in_record(file);
}

Task<Status> WriteOrder::finish(InodeNumber inode) {
  if (syncs_close_) return sync(inode);
  committer_.order_overwrites(inode);
  const bool has_gap = journal_.has_gap(inode);
  if ((!has_gap && !is_unfinished(inode)) || lease_.is_lost()) return Task<Status>::ready();
  if (!has_gap && may_seal(inode)) {
    if (!planted(Fault::order_not_sealed)) files_.seal(inode);
    return Task<Status>::ready();
  }
  auto jobs = std::make_shared<Jobs>();
  start(jobs, has_gap ? close_gap(inode) : commit(inode));
  return wait_for_finish(std::move(jobs), inode);
}

Task<Status> WriteOrder::close_gap(InodeNumber inode) {
  const JournalWriter::Moment began = journal_.now();
  CO_TRY_STATUS(co_await commit(inode));
  CO_TRY_STATUS(co_await log_.make_durable(log_.end()));
  journal_.synced(inode, began);  // Under ranges the file stays dirty for its times.
  co_return Status();
}

// A close does not wait through an outage, or no process could end. Later changes wait anyway then.
Task<Status> WriteOrder::wait_for_finish(std::shared_ptr<Jobs> jobs, InodeNumber inode) {
  while (jobs->running > 0 && clerk_.usable()) co_await changed_.next();
  if (jobs->running > 0) journal_.barrier(inode);
  if (jobs->running > 0 && is_unfinished(inode) && !files_[inode].refusal()) {
    rarely<"fs: a close does not wait for a lease that is suspended">();
    files_.seal(inode);
  }
  if (jobs->status || lease_.is_lost() || !files_[inode].refusal()) co_return Status();
  co_return fail(cause_of(jobs->status.error()), jobs->status.error().message());
}

void WriteOrder::finish_without_waiting(InodeNumber inode) {
  if (!is_unfinished(inode) || files_[inode].refusal() || lease_.is_stopping()) return;
  journal_.barrier(inode);
  if (!may_seal(inode)) start(std::make_shared<Jobs>(), commit(inode));
  if (is_unfinished(inode) && !planted(Fault::order_not_sealed)) files_.seal(inode);
}

// The direct descriptors of io_uring and the loop driver are released without a close. A mapping
// can outlast the last descriptor; its pages then come just before the release.
void WriteOrder::released(InodeNumber inode, bool was_writable) {
  const auto mapping = mappings_.find(inode);
  const bool is_mapped = mapping != mappings_.end();
  if (was_writable) committer_.order_overwrites(inode);
  if (was_writable || (is_mapped && mapping->second.last_store != 0)) finish_without_waiting(inode);
  if (is_mapped) forget_if_unused(inode);
}

void WriteOrder::forget_if_unused(InodeNumber inode) {
  if (files_[inode].handles().mappers > 0) return;
  unwritten_.erase(inode);
  const auto mapping = mappings_.find(inode);
  if (mapping == mappings_.end() || mapping->second.is_postponed) return;
  // The lock may be on another descriptor, as that of flock(1) is.
  if (mapping->second.last_store == 0 || !clerk_.has_file_locks(raw(inode)))
    mappings_.erase(mapping);
}

// ---- Locks of mapped files ----

void WriteOrder::pages_written(InodeNumber inode) {
  mappings_[inode].last_store = ++events_;
  if (files_[inode].is_dirty() && clerk_.has_file_locks(raw(inode))) {
    files_.get(inode)->make_atomic();
  }
}

void WriteOrder::will_sync(InodeNumber inode) {
  if (std::ranges::any_of(clerk_.file_locks(raw(inode)), is_write_lock)) {
    synced_under_lock_.insert(inode);
  }
}

void WriteOrder::adopt_locks() {
  for (const clerk::FileLock& lock : clerk_.file_locks()) {
    if (is_write_lock(lock)) synced_under_lock_.insert(InodeNumber{lock.inode});
  }
}

Task<Status> WriteOrder::sync_names_before_unlock(clerk::FileLock lock) {
  const LogPosition end = log_.end();
  CO_TRY_STATUS(co_await before_unlock(lock));
  co_return co_await log_.make_durable(end);
}

Task<Status> WriteOrder::before_unlock(clerk::FileLock lock) {
  const InodeNumber inode{lock.inode};
  const Mode held = clerk_.own_file_lock(lock);
  if (lock::covers(lock.mode, held) || lease_.is_lost()) return Task<Status>::ready();
  if (held == Mode::exclusive && synced_under_lock_.erase(inode) > 0) {
    return sync_names_before_unlock(lock);
  }
  if (upcalls_.may_have_dirty_pages(inode)) mappings_.try_emplace(inode);
  const auto mapping = mappings_.find(inode);
  if (held != Mode::exclusive || mapping == mappings_.end() ||
      planted(Fault::order_pages_not_published)) {
    return finish(inode);
  }
  if (syncs_close_ || !clerk_.keep_delegation(lock.inode)) return publish(inode);
  mapping->second.is_postponed = true;
  Unwritten& unwritten = unwritten_[inode];
  unwritten.unlock = ++events_;
  unwritten.holders = holders_of(inode);
  return finish(inode);
}

// The stores under a write lock are later changes. A revoke may take their pages, and could not
// fetch a sealed file that has travelled.
Task<Status> WriteOrder::after_lock_change(clerk::FileLock lock) {
  const InodeNumber inode{lock.inode};
  const auto found = unwritten_.find(inode);
  if (found != unwritten_.end()) found->second.is_unlocked |= !clerk_.has_file_locks(lock.inode);
  forget_if_unused(inode);
  if (!is_write_lock(lock) || !mappings_.contains(inode)) return Task<Status>::ready();
  return follow(sealed_except(inode), {});
}

// The processes that have a lock on the file, or whose finished stores the kernel may still have. A
// lock tells its holder by a process id, or by 0 if the daemon cannot see that process.
WriteOrder::Processes WriteOrder::holders_of(InodeNumber mapped) const {
  const auto found = unwritten_.find(mapped);
  Processes holders = found != unwritten_.end() ? found->second.holders : Processes();
  for (const clerk::FileLock& lock : clerk_.file_locks(raw(mapped))) holders.insert(lock.pid);
  return holders;
}

bool WriteOrder::is_written_by(InodeNumber inode, const Processes& processes) const {
  return std::ranges::any_of(processes, [this, inode](std::uint32_t process) {
    return files_.authors().may_have_written(inode, process);
  });
}

void WriteOrder::add_written_by_holders(InodeNumber mapped, Files& files) {
  const Processes holders = holders_of(mapped);
  if (holders.empty() || planted(Fault::order_pages_before_writes)) return;
  // Who has made the overwrites of a clean file is not known any more.
  if (writer_.has_unflushed_overwrites()) log_.flush_before(wal::next(log_.end()));
  for (const InodeNumber inode : files_.dirty_files()) {
    if (inode == mapped || files_.is_sealed(inode) || files_[inode].refusal()) continue;
    if (is_written_by(inode, holders)) files.push_back(inode);
  }
}

bool WriteOrder::may_travel(InodeNumber inode) const {
  return std::ranges::none_of(mappings_, [this, inode](const auto& entry) {
    const InodeNumber mapped = entry.first;
    const bool may_get_pages = unwritten_.contains(mapped) ||
                               std::ranges::any_of(clerk_.file_locks(raw(mapped)), is_write_lock);
    return mapped != inode && may_get_pages && is_written_by(inode, holders_of(mapped));
  });
}

// The kernel may not get to the end before the mount has another lease, which waits for this one's
// tasks. So this wait ends with the lease.
Task<Status> WriteOrder::write_pages(InodeNumber inode) {
  if (!upcalls_.may_have_dirty_pages(inode)) co_return Status();
  const auto is_done = std::make_shared<bool>(false);
  write_pages_back_(inode, [this, awaited = std::weak_ptr(is_done)] {
    const std::shared_ptr<bool> flag = awaited.lock();
    if (flag == nullptr) return;
    *flag = true;
    changed_.notify_all();
  });
  while (!*is_done && !lease_.is_stopping()) co_await changed_.next();
  co_return lease_.is_lost() ? fail(Errc::lost) : Status();
}

// The file stays listed meanwhile, so that other changes wait for its pages too.
Task<Status> WriteOrder::write_pages_and_commit(InodeNumber inode) {
  rarely<"fs: a later change has the pages of an unlocked file written">();
  const std::uint64_t begun = events_;
  CO_TRY_STATUS(co_await write_pages(inode));
  const Status committed = co_await commit(inode);
  const auto found = unwritten_.find(inode);
  if (found != unwritten_.end() && found->second.unlock <= begun) unwritten_.erase(found);
  co_return committed;
}

Task<Status> WriteOrder::publish(InodeNumber inode) {
  CO_TRY_STATUS(co_await write_pages(inode));
  auto mapping = mappings_.find(inode);
  if (mapping == mappings_.end() || mapping->second.last_store == 0) {
    co_return co_await finish(inode);
  }
  rarely<"fs: a mapped file is published">();
  const std::uint64_t last_store = mapping->second.last_store;
  Files before = sealed_except(inode);
  add_written_by_holders(inode, before);
  const Follower pages;
  CO_TRY_STATUS(co_await follow(std::move(before), pages));
  const LogPosition end = log_.end();
  CO_TRY_STATUS(co_await sync(inode));
  CO_TRY_STATUS(co_await log_.make_durable(end));
  mapping = mappings_.find(inode);
  if (mapping != mappings_.end() && mapping->second.last_store == last_store) {
    mapping->second.last_store = 0;
  }
  co_return Status();
}

// Unlocks publish the file themselves from now on, because the clerk keeps the delegation no more.
Task<void> WriteOrder::publish_and_return(InodeNumber inode) {
  rarely<"fs: a mapped file is published for its delegation">();
  co_await yield_to(world_.executor);  // The clerk is calling.
  const std::uint64_t begun = events_;
  if (!planted(Fault::order_delegation_returned_first)) (void)co_await publish(inode);
  clerk_.return_delegation(raw(inode));
  const auto found = unwritten_.find(inode);
  if (found != unwritten_.end() && found->second.unlock > begun) co_return;
  if (found != unwritten_.end()) unwritten_.erase(found);
  if (mappings_.contains(inode)) mappings_[inode].is_postponed = false;
  forget_if_unused(inode);
}

// ---- Later changes ----

WriteOrder::Files WriteOrder::sealed_except(InodeNumber inode) const {
  Files files(files_.sealed().begin(), files_.sealed().end());
  std::erase(files, inode);
  return files;
}

// Whether a write to a sealed file can go into the same record as the changes before it.
bool WriteOrder::may_join_seal(InodeNumber inode, std::optional<std::uint64_t> offset,
                               std::uint64_t length) const {
  if (!files_.is_sealed(inode)) return true;
  if (!writer_.fits_in_record(files_[inode], length)) return false;
  if (!writer_.may_be_stuck(inode)) return true;
  const BlockRef block = inodes_.find(inode);
  return block && !writer_.must_wait_to_write(
                      block, offset.value_or(files_.view(block.bytes()).size()), length);
}

Task<Status> WriteOrder::before_write(InodeNumber inode, std::optional<std::uint64_t> offset,
                                      std::uint64_t length, Access access) {
  const InodeNumber joined = may_join_seal(inode, offset, length) ? inode : InodeNumber{};
  return follow(sealed_except(joined), {.inode = inode, .access = access, .follows_stores = true});
}

Task<Status> WriteOrder::before_pages(InodeNumber inode, std::uint64_t offset, std::uint64_t length,
                                      Access access) {
  Files files = sealed_except(may_join_seal(inode, offset, length) ? inode : InodeNumber{});
  add_written_by_holders(inode, files);
  return follow(std::move(files), {.inode = inode, .access = access, .is_page = true});
}

Task<Status> WriteOrder::before_resize(InodeNumber inode, bool empties, Access access) {
  return follow(sealed_except(empties ? inode : InodeNumber{}),
                {.inode = inode, .access = access, .follows_stores = true});
}

Task<Status> WriteOrder::before_read(InodeNumber inode, std::uint64_t offset,
                                     std::uint32_t length) {
  const bool is_harmless = !files_.is_sealed(inode) || data_cache_.is_cached(inode, offset, length);
  return is_harmless ? Task<Status>::ready() : before_seek(inode);
}

Task<Status> WriteOrder::before_seek(InodeNumber inode) {
  if (!files_.is_sealed(inode) || !writer_.may_be_stuck(inode)) return Task<Status>::ready();
  return follow(Files(1, inode), {.inode = inode, .access = Access::under_revoke});
}

// Commits `files` for a change that comes after them.
Task<Status> WriteOrder::follow(Files files, Follower follower) {
  if (follower.access == Access::under_revoke) {
    std::erase_if(files, [this](InodeNumber one) { return !files_[one].has_own_changes(); });
    follower.follows_stores = false;
  }
  Files mapped;
  for (const auto& [inode, unwritten] : unwritten_) {
    if (!follower.follows_stores) break;
    // The kernel may not write pages while a request of their file is unanswered.
    const bool is_held_up = inode == follower.inode || waiting_for_pages_.contains(inode);
    if (follower.inode == InodeNumber{} || (unwritten.is_unlocked && !is_held_up)) {
      mapped.push_back(inode);
    }
  }
  follower.follows_stores = !mapped.empty();
  if (files.empty() && mapped.empty()) return Task<Status>::ready();
  if (lease_.is_lost()) return Task<Status>::ready(fail(Errc::lost));
  auto jobs = std::make_shared<Jobs>();
  for (const InodeNumber inode : mapped) start(jobs, write_pages_and_commit(inode));
  for (const InodeNumber inode : files) start(jobs, commit(inode));
  return wait_for(std::move(jobs), std::move(files), follower);
}

// A mount whose lease is running out must answer the requests that hold up the kernel. Only pages
// may go on waiting then, because the mount answers them early (mount/mapped_writes.h).
Task<Status> WriteOrder::wait_for(std::shared_ptr<Jobs> jobs, Files files, Follower follower) {
  const auto has_own_changes = [this](InodeNumber one) { return files_[one].has_own_changes(); };
  const auto waiting =
      waiting_for_pages_.insert(follower.follows_stores ? follower.inode : InodeNumber{});
  Status status;
  for (; jobs->running > 0 && !lease_.is_lost(); co_await changed_.next()) {
    if (follower.access == Access::under_revoke) {
      if (std::ranges::none_of(files, has_own_changes)) break;
      if (!follower.is_page && !clerk_.usable()) break;
    } else if (follower.inode != InodeNumber{} && clerk_.revoking(inode_lock(follower.inode))) {
      rarely<"fs: a write that waits for finished files is sent back">();
      status = fail(Errc::again);
      break;
    }
  }
  waiting_for_pages_.erase(waiting);
  co_return lease_.is_lost() ? fail(Errc::lost) : status;
}

}  // namespace plumeria::fs
