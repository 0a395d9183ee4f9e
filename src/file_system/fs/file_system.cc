#include "file_system/fs/file_system.h"

#include "file_system/fs/calls/access_times.h"
#include "file_system/fs/calls/file_io.h"
#include "file_system/fs/calls/file_locks.h"
#include "file_system/fs/calls/xattrs.h"
#include "file_system/fs/data/commit/flusher.h"
#include "file_system/fs/data/commit/write_order.h"
#include "file_system/fs/data/sharing/hand_over.h"
#include "file_system/fs/namespace/quota_trees.h"
#include "file_system/fs/namespace/rename.h"
#include "file_system/fs/redo/redo.h"
#include "lock_service/clerk/changes/notices.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

// A mount that ends frees removed files for this long. It leaves the rest to other mounts.
constexpr Duration reclaim_at_end_max = 10s;

// Makes a call once `order` has succeeded, which is one of WriteOrder's waits for earlier changes.
template <class Call>
std::invoke_result_t<Call> after(Task<Status> order, Call call) {
  CO_TRY_STATUS(co_await order);
  co_return co_await call();
}

}  // namespace

// Each part is given only parts that stand before it.
struct FileSystem::Parts {
  World world;
  disk::VirtualDisk& store;
  wal::Log& log;
  cache::BlockCache& cache;
  clerk::Clerk& clerk;
  const format::Superblock& superblock;
  Upcalls& upcalls;
  const FileSystemOptions options;
  Operations& operations;

  // clang-format off
  Lease lease{world.clock, clerk.join_result(), /*is_embedded=*/!options.disk_is_remote};
  LoggedData logged_data{store, {world, log, cache, lease, tasks}};
  disk::VirtualDisk& disk = logged_data;
  Ledger ledger{cache, lease.slot()};
  Accounts accounts{{world, disk, log, cache, clerk, lease, tasks, ledger}};
  DirtyBudget budget{world, options.dirty_data_max};
  FileTable files{{world, log, clerk, lease, budget}};
  Inodes inodes{cache};
  JournalWriter journal{{world, log, cache, clerk, upcalls, lease, tasks, files, options.journal,
      options.author_of,
      [this](bool insists) { return write_back.write_all(insists ? Reason::sync : Reason::age); }}};
  LostData lost_data{{log, cache, clerk, upcalls, files, inodes, options.on_authors_loss}};
  DataHolds holds{{world, clerk, lease, tasks, files}};
  Listening listening{{world, clerk, upcalls, lease, files}};
  RunningPrograms programs{{clerk, upcalls, lease, files, inodes}};
  DataCache data_cache{{world, disk, cache, clerk, upcalls, lease, tasks, budget, files, inodes,
      options.cache_size}};
  Adoption adoption{{clerk, files, inodes, lost_data, data_cache}};

  Allocator allocator{{world, disk, log, cache, clerk, superblock, upcalls, lease, files, inodes,
      logged_data, options.journal != nullptr}};
  InodeCount inode_count{{world, disk, cache, clerk, lease, allocator}};
  Discarder discarder{{world, disk, cache, clerk, superblock, lease, tasks, allocator,
      options.discards_eagerly}};
  XattrStore xattr_store{{log, cache, allocator}};
  Directories directories{{world.executor, cache, superblock, allocator}};
  LookAhead look_ahead{{world, cache, clerk, upcalls, lease, tasks, files, inodes, data_cache,
      directories}};
  InodeLoader loader{{clerk, upcalls, files, inodes, look_ahead}};
  HeldInodes held{{world, clerk, upcalls, lease, tasks, files, listening, programs}};
  Orphans orphans{{world, disk, log, cache, clerk, upcalls, lease, files, inodes, data_cache,
      allocator, xattr_store, directories, held, ledger, accounts}};
  Shares shares{{world, cache, clerk, lease, tasks, ledger, accounts, orphans}};

  NewBlocks new_blocks{{world, disk, lease}};
  Refusals refusals{{world, disk, log, cache, upcalls, lease, files, inodes, lost_data, data_cache,
      orphans, options.on_loss}};
  Expectations expectations{{world.executor, disk, log, cache, clerk, lease, files}};
  DataWriter writer{{world, disk, log, cache, lease, budget, files, inodes, data_cache,
      logged_data, adoption, allocator, orphans, new_blocks, expectations, options.disk_is_remote}};
  WriteBehind write_behind{{world, disk, lease, budget, writer}};
  Extents extents{{disk, log, cache, lease, files, inodes, data_cache, allocator, orphans,
      expectations, writer}};
  RangedFiles ranged_files{{world, clerk, upcalls, lease, tasks, files, inodes, lost_data,
      data_cache, loader, {world, disk, log, cache, clerk, lease, files, inodes, xattr_store,
      refusals, expectations, writer, write_behind}}};
  ChangeGate change_gate{{world, log, cache, clerk, lease, tasks, budget, files,
      options.syncs_names, options.syncs_close}};
  Committer committer{{disk, log, clerk, budget, files, refusals, writer, ranged_files,
      change_gate}};
  WriteOrder order{{world, disk, log, clerk, upcalls, lease, tasks, files, inodes, lost_data, holds,
      data_cache, writer, ranged_files, committer, options.write_pages_back, options.syncs_close,
      journal}};
  WriteBack write_back{{world, log, clerk, lease, tasks, files, lost_data, orphans, refusals,
      inodes, expectations, change_gate, committer}};
  Flusher flusher{{world, log, cache, upcalls, lease, tasks, budget, files, allocator, inode_count,
      discarder, writer, change_gate, write_back, options.write_back_interval}};
  SpaceSearch space_search{{world, disk, clerk, lease, tasks, discarder, orphans, write_back}};
  FreeSpace free_space{{world, disk, cache, superblock, lease, tasks, budget, logged_data,
      inode_count, write_back, space_search}};
  Transfers transfers{{world, log, cache, clerk, lease, tasks, files, inodes, adoption, refusals,
      committer, order, free_space, options.write_back_interval}, options.transfers};
  RelatedLocks related_locks{{world, cache, clerk, lease, tasks, files, inodes, free_space}};
  BlockImages images{{cache, clerk, inodes, related_locks}};
  HandOver hand_over{{world, log, cache, clerk, upcalls, lease, tasks, budget, files, inodes, holds,
      data_cache, logged_data, allocator, held, ranged_files, change_gate, write_back, transfers,
      related_locks, images}};

  AccessTimes access_times{{clerk, upcalls, lease, files, inodes}};
  FileLocks file_locks{{world, clerk, lost_data, order}};
  OpenFiles open_files{{clerk, lease, files, inodes, lost_data, loader, orphans, ranged_files,
      programs}};
  InodeAttributes attributes{{log, cache, clerk, upcalls, lease, budget, files, inodes, lost_data,
      holds, xattr_store, loader, extents, change_gate, committer, free_space, shares,
      related_locks, journal, programs}};
  ExtendedAttributes xattrs{{cache, clerk, upcalls, lease, files, lost_data, holds, allocator,
      xattr_store, loader, change_gate, committer, free_space, shares, journal}};
  FileIo file_io{{world, disk, log, clerk, upcalls, lease, tasks, budget, files, inodes, lost_data,
      holds, data_cache, adoption, loader, refusals, expectations, writer, write_behind, extents,
      ranged_files, change_gate, committer, free_space, open_files, attributes, shares, orphans,
      journal}};
  DirectoryRenames directory_renames{{world, clerk, upcalls, lease, tasks, files, held}};
  NameLookup lookup{{clerk, upcalls, files, inodes, lost_data, directories, look_ahead, loader,
      related_locks, committer, attributes}};
  Creation creation{{world.random, cache, clerk, upcalls, lease, files, lost_data, allocator,
      xattr_store, directories, loader, orphans, change_gate, free_space, related_locks, open_files,
      attributes, lookup, shares, journal, access_times, programs}};
  Links links{{cache, clerk, upcalls, lease, files, lost_data, allocator, directories, look_ahead,
      loader, orphans, change_gate, committer, free_space, related_locks, lookup, shares,
      xattr_store, journal}};
  QuotaWalk quota_walk{{world, cache, clerk, inodes, directories, look_ahead, change_gate,
      committer, free_space, shares, lease, tasks}};
  Rename rename{{cache, clerk, upcalls, lease, files, inodes, lost_data, allocator, directories,
      loader, orphans, change_gate, committer, free_space, related_locks, directory_renames,
      creation, links, shares, quota_walk, journal}};
  QuotaTrees quotas{{disk, log, cache, clerk, lease, accounts, inodes, directories, shares,
      quota_walk}};
  Redo redo{{world, clerk, upcalls, lease, files, adoption, journal, allocator, order, write_back,
      xattrs, operations}};
  // clang-format on

  // What every change of names or attributes waits for.
  Task<Status> before_change() {
    if (!journal.is_full()) return order.before_change();
    return after(journal.wait_for_room(), [this] { return order.before_change(); });
  }
  // Makes a call once the reads so far are stored, or the attempt has failed.
  template <class Call>
  std::invoke_result_t<Call> after_reads(Call call) {
    return clerk.access_pages().has_unstored() ? report_reads_then(std::move(call)) : call();
  }
  template <class Call>
  std::invoke_result_t<Call> report_reads_then(Call call) {
    (void)co_await clerk.access_pages().report();
    co_return co_await call();
  }
  // Makes a change, unless an earlier lease has: then `reply` gets its entry instead.
  template <class Call, class Reply>
  std::invoke_result_t<Call> once(std::uint64_t request, Call call, Reply reply) {
    if (options.journal != nullptr && options.journal->may_have_made(request)) {
      Result<std::optional<JournalEntry>> made = options.journal->find(request);
      if (!made) return std::invoke_result_t<Call>::ready(fail(made.error()));
      if (*made) rarely<"journal: a call has taken effect under an earlier lease">();
      if (*made) return reply(**std::move(made));
    }
    return call();
  }
  template <class Call>
  std::invoke_result_t<Call> change(std::uint64_t request, Call call) {
    const auto making = [&] { return after(before_change(), std::move(call)); };
    return once(request, making, [this](JournalEntry made) {
      if constexpr (std::same_as<std::invoke_result_t<Call>, Task<Status>>) {
        return redo.reply_with_success(std::move(made));
      } else {
        return redo.reply_with_entry(std::move(made));
      }
    });
  }

  // The background tasks of all parts. Last, so that they are destroyed before anything they use.
  TaskScope tasks{};
};

FileSystem::FileSystem(World world, disk::VirtualDisk& disk, wal::Log& log,
                       cache::BlockCache& cache, clerk::Clerk& clerk,
                       const format::Superblock& superblock, Upcalls& upcalls,
                       FileSystemOptions options)
    : parts_(new Parts{world, disk, log, cache, clerk, superblock, upcalls, std::move(options),
                       *this}) {}

FileSystem::~FileSystem() = default;

Task<Status> FileSystem::start() {
  if (parts_->lease.is_read_only()) {
    // A mount that takes itself for the only one would not tell this one of renamed directories.
    parts_->tasks.spawn(parts_->change_gate.fetch(presence_lock));
    co_return Status();
  }
  CO_TRY(Pin adopting, co_await parts_->accounts.begin_adoption());
  CO_TRY_STATUS(co_await parts_->orphans.start());
  CO_TRY_STATUS(co_await parts_->discarder.broadcast().start());
  CO_TRY_STATUS(co_await parts_->space_search.broadcast().start());
  CO_TRY_STATUS(co_await parts_->accounts.adopt(parts_->ledger));
  parts_->accounts.end_adoption(std::move(adopting));
  // Granted in single-mount mode, until another mount joins (docs/design/locks.md, "Single-mount
  // mode").
  (void)co_await parts_->clerk.try_acquire(presence_lock, Mode::exclusive);
  parts_->log.on_pressure([this] { parts_->change_gate.wake_trimmer(); });
  parts_->cache.on_pressure([this] { parts_->change_gate.wake_trimmer(); });
  parts_->tasks.spawn(parts_->orphans.run());
  parts_->tasks.spawn(parts_->flusher.background([this] {
    parts_->transfers.recall_overdue();
    parts_->logged_data.write_behind();
    parts_->shares.tend();
    parts_->accounts.tend();
    parts_->journal.tend();
  }));
  parts_->tasks.spawn(parts_->flusher.log_syncer());
  parts_->tasks.spawn(parts_->change_gate.trimmer());
  parts_->tasks.spawn(parts_->change_gate.fetch(preparation_lock));
  parts_->tasks.spawn(parts_->change_gate.fetch(presence_lock));
  co_return Status();
}

Task<Status> FileSystem::stop() {
  (void)co_await report_reads();
  parts_->orphans.unmounted();
  Status status = co_await parts_->write_back.make_durable();
  const TimePoint enough = parts_->world.clock.now() + reclaim_at_end_max;
  while (status && !parts_->lease.is_lost() && parts_->world.clock.now() < enough &&
         (parts_->write_back.complete_expected_data() || parts_->orphans.is_busy())) {
    co_await sleep_for(parts_->world, 1ms);
  }
  if (status && parts_->clerk.usable()) co_await parts_->accounts.give_back_all(parts_->ledger);
  parts_->lease.is_stopping_ = true;
  parts_->orphans.stop();
  parts_->look_ahead.stop();
  parts_->discarder.broadcast().stop();
  parts_->space_search.broadcast().stop();
  parts_->flusher.wake_log_syncer();
  // The trimmer may end before it has freed cache space for those that wait.
  parts_->budget.wake_throttled();
  parts_->budget.wake_flusher();
  parts_->change_gate.wake_trimmer();
  parts_->order.locks_changed();
  while (parts_->tasks.running() > 0) {
    // One of the tasks may be waiting for space in the log.
    if (parts_->log.is_scarce()) (void)co_await parts_->cache.checkpoint();
    co_await sleep_for(parts_->world, 1ms);
  }
  while (status && !parts_->lease.is_read_only()) {
    status = co_await parts_->write_back.make_durable();
    // A revoke after this point must not find anything to log.
    if (status) status = co_await parts_->logged_data.retire_all();
    if (status) status = co_await parts_->cache.checkpoint();
    if (!status || parts_->log.trimmed() == parts_->log.end()) break;
    // A revoke is under way, and not all that it writes is in place yet.
    rarely<"fs: a lock is revoked while the mount ends">();
    co_await sleep_for(parts_->world, 1ms);
  }
  if (!status) parts_->refusals.report_unwritten();
  co_return status;
}

void FileSystem::lose() {
  parts_->lease.is_lost_ = true;
  parts_->lease.is_stopping_ = true;
  // Nobody trims the log any more. The error is not Errc::lost, because some of the waiters are in
  // the middle of something that must not be retried.
  parts_->log.fail_pending_reservations(Error{Errc::io, "the log is full, and its lease is lost"});
  parts_->data_cache.invalidate_all();
  parts_->clerk.notices().ask_again();
  parts_->clerk.access_pages().look_at_lease();
  parts_->orphans.stop();
  parts_->discarder.broadcast().stop();
  parts_->space_search.broadcast().stop();
  parts_->budget.wake_throttled();
  parts_->budget.wake_flusher();
  parts_->change_gate.wake_trimmer();
  parts_->flusher.wake_log_syncer();
  locks_changed();
}

Task<void> FileSystem::prepare_release(LockName name, Mode keep) {
  if (name.lock_class == LockClass::inode) parts_->redo.lock_leaves(InodeNumber{name.number});
  if (name == trim_lock) return parts_->discarder.broadcast().prepare_release(keep);
  if (name == reclaim_lock) return parts_->space_search.broadcast().prepare_release(keep);
  if (name.lock_class == LockClass::share) {
    return parts_->shares.prepare_release(QuotaId{name.number}, keep);
  }
  if (name == preparation_lock) {
    return parts_->after_reads([=, this] { return parts_->hand_over.prepare_release(name, keep); });
  }
  return parts_->hand_over.prepare_release(name, keep);
}

bool FileSystem::may_take(LockName name) {
  const InodeNumber inode = inode_of(name);
  if (name.lock_class == LockClass::inode) return !parts_->look_ahead.is_in_use(inode);
  return name == open_lock(inode) ? parts_->orphans.may_take(inode)
                                  : parts_->directory_renames.may_take(inode);
}

// The tasks end by themselves when their current wait ends.
Task<void> FileSystem::wait_for_tasks() {
  while (parts_->tasks.running() > 0) co_await sleep_for(parts_->world, 1ms);
}

std::uint64_t FileSystem::losses_synced() const { return parts_->lost_data.losses_synced(); }

Task<Result<std::optional<FoundName>>> FileSystem::find_entry(InodeNumber directory,
                                                              std::string name) {
  return parts_->lookup.find_entry(directory, std::move(name));
}

void FileSystem::expect_release(InodeNumber inode) { parts_->held.prepare_to_protect(inode); }

bool FileSystem::has_same_data(InodeNumber inode) const {
  return parts_->files.has_same_data(inode);
}

void FileSystem::granted(InodeNumber inode, bool is_intact) {
  parts_->data_cache.granted(inode, is_intact);
  parts_->access_times.prefetch(inode);
  if (is_intact) parts_->ranged_files.found_intact(inode);
}

Task<Status> FileSystem::commit_everything() { return parts_->write_back.make_durable(); }

Task<Status> FileSystem::report_reads() { return parts_->clerk.access_pages().report(); }

void FileSystem::locks_changed() {
  parts_->change_gate.locks_changed();
  parts_->order.locks_changed();
}

bool FileSystem::may_be_mapped(InodeNumber inode) const {
  return parts_->open_files.may_be_mapped(inode);
}

std::optional<Attributes> FileSystem::anticipate_size(InodeNumber inode, std::uint64_t size,
                                                      std::uint64_t request, Growth& growth) {
  return parts_->attributes.anticipate_size(inode, size, request, growth);
}

Task<Result<Covered<Attributes>>> FileSystem::truncate(InodeNumber inode, Changes changes,
                                                       Caller caller, Access access,
                                                       Growth& growth) {
  CO_TRY_STATUS(co_await parts_->order.before_resize(inode, changes.size == 0, access));
  auto done = co_await parts_->attributes.setattr(inode, changes, caller, access, &growth);
  parts_->order.resized(inode);
  co_return done;
}

void FileSystem::end_anticipated_size(InodeNumber inode) {
  parts_->attributes.end_anticipated_size(inode);
}

bool FileSystem::allocates_from(std::uint64_t alloc_group) const {
  return parts_->allocator.takes_from(alloc_group);
}

bool FileSystem::is_held(InodeNumber inode) const { return parts_->held.is_held(inode); }

const Handle* FileSystem::find_handle(HandleId id) const { return parts_->open_files.find(id); }
std::vector<Handle> FileSystem::handles() const { return parts_->open_files.handles(); }

std::vector<Loss> FileSystem::losses() const { return parts_->lost_data.losses(); }

std::vector<Loss> FileSystem::lasting_losses() const {
  if (parts_->options.journal == nullptr) return losses();
  std::vector<Loss> all = earlier_losses();
  for (const JournalEntry& gap : parts_->options.journal->pending_gaps()) {
    all.push_back({gap.file().inode, gap.file().generation});
  }
  return all;
}

Task<Result<std::vector<LostCall>>> FileSystem::redo(std::string host) {
  return parts_->redo.run(*parts_->options.journal, std::move(host));
}

void FileSystem::tend_journal(LockName leaving) {
  if (leaving.lock_class == LockClass::inode)
    parts_->journal.lock_leaves(InodeNumber{leaving.number});
  parts_->journal.tend();
}

std::optional<Errc> FileSystem::unsynced_loss() const { return parts_->lost_data.unsynced_loss(); }

void FileSystem::adopt(const std::vector<Handle>& handles, const std::vector<Loss>& losses,
                       std::optional<Errc> unsynced) {
  parts_->open_files.adopt(handles);
  for (const Loss& loss : losses) parts_->lost_data.note(loss);
  if (unsynced && !unsynced_loss()) parts_->lost_data.count_loss(*unsynced);
  parts_->tasks.spawn(parts_->held.protect_all());
}

std::vector<Loss> FileSystem::earlier_losses() const { return parts_->lost_data.earlier_losses(); }

void FileSystem::inherit(const std::vector<Handle>& handles, const std::vector<Loss>& losses,
                         std::optional<Errc> unsynced) {
  parts_->open_files.adopt(handles);
  parts_->lost_data.inherit(losses, unsynced);
  adopt_file_locks();
}

Task<Status> FileSystem::protect_held() {
  co_await parts_->held.protect_all();
  co_return parts_->lease.is_lost() ? fail(Errc::lost) : Status();
}

void FileSystem::stop_reclaiming() { parts_->orphans.stop(); }

void FileSystem::note_lost(InodeNumber inode) { parts_->lost_data.note_lost(inode); }

void FileSystem::readmit_writers() { parts_->tasks.spawn(parts_->open_files.readmit_writers()); }

void FileSystem::adopt_file_locks() { parts_->order.adopt_locks(); }

void FileSystem::note_author(const Author& author, ChangeKind kind, InodeNumber inode) {
  if (kind == ChangeKind::durable_write) return;
  if (kind == ChangeKind::names && parts_->options.syncs_names) return;
  if (kind == ChangeKind::attributes && parts_->options.syncs_close) return;
  FileTable& files = parts_->files;
  const bool is_of_data = kind != ChangeKind::names && kind != ChangeKind::attributes;
  // The call may have logged a record besides its uncommitted change. Noting the author for the
  // commit covers that record too, because the commit comes later in the log.
  if (is_of_data && (files.needs_commit(inode) || files[inode].anticipated_size())) {
    files.authors().wrote(inode, author);
  } else {
    files.authors().logged(author);
  }
}

std::vector<Author> FileSystem::authors_at_risk() const {
  return parts_->files.authors().at_risk();
}

std::uint64_t FileSystem::dirty_bytes() const { return parts_->budget.bytes(); }

std::uint64_t FileSystem::clean_bytes() const { return parts_->data_cache.bytes(); }

std::size_t FileSystem::open_files() const { return parts_->open_files.size(); }
std::size_t FileSystem::pending_removals() const { return parts_->orphans.pending_removals(); }

std::vector<InodeNumber> FileSystem::lost_files() const {
  return parts_->files.select(&File::is_lost);
}

std::uint64_t FileSystem::losses_noted() const { return parts_->lost_data.losses_noted(); }

void FileSystem::check_invariants() { parts_->files.check_invariants(); }

// The operations forward to the parts. A change first waits for the files that it has to follow.

Task<Result<Operations::LookupReply>> FileSystem::lookup(InodeNumber parent, std::string name) {
  return parts_->access_times.shown_by(
      [parent, name = std::move(name), this] { return parts_->lookup.lookup(parent, name); });
}

void FileSystem::forget(InodeNumber inode) {
  parts_->lost_data.forget_report(inode);
  parts_->orphans.use_ended(inode);
}

bool FileSystem::has_lock(InodeNumber inode) const {
  return parts_->clerk.usable() && parts_->clerk.held(inode_lock(inode)) != Mode::none;
}

bool FileSystem::note_read(InodeNumber inode) { return parts_->access_times.note_read(inode); }

std::shared_ptr<clerk::Announcement> FileSystem::pending_notice(InodeNumber inode) const {
  return parts_->clerk.notices().pending(raw(inode));
}

void FileSystem::postpone_revoke(InodeNumber inode, Duration time) {
  parts_->clerk.postpone_revoke(inode_lock(inode), time);
}

Task<Result<Covered<std::vector<InodeNumber>>>> FileSystem::find_names(
    InodeNumber directory, std::vector<std::string> names) {
  return parts_->lookup.find_names(directory, std::move(names));
}

Task<Result<Covered<Attributes>>> FileSystem::getattr(InodeNumber inode) {
  parts_->look_ahead.will_stat(inode);
  return parts_->access_times.shown_by([=, this] { return parts_->attributes.getattr(inode); });
}

Task<Result<Covered<Attributes>>> FileSystem::getattr_under_revoke(InodeNumber inode) {
  return parts_->access_times.shown_by(
      [=, this] { return parts_->attributes.getattr_under_revoke(inode); });
}

Task<Result<Covered<Attributes>>> FileSystem::getattr_unless_revoked(InodeNumber inode, Mode mode) {
  parts_->look_ahead.will_stat(inode);
  return parts_->access_times.shown_by(
      [=, this] { return parts_->attributes.getattr_unless_revoked(inode, mode); });
}

Task<Result<Covered<Attributes>>> FileSystem::setattr(InodeNumber inode, Changes changes,
                                                      Caller caller, Access access) {
  if (!changes.size) parts_->look_ahead.will_change(inode);
  WriteOrder& order = parts_->order;
  Task<Status> earlier = changes.size ? order.before_resize(inode, *changes.size == 0, access)
                                      : parts_->before_change();
  CO_TRY_STATUS(co_await earlier);
  bool has_new_owners = false;
  auto done = co_await parts_->attributes.setattr(inode, changes, std::move(caller), access,
                                                  /*growth=*/nullptr, &has_new_owners);
  if (changes.size) order.resized(inode);
  if (done) parts_->access_times.show(done->value);
  DirectoryRenames& others = parts_->directory_renames;
  if (!done || !has_new_owners || !others.may_be_known_elsewhere(inode)) co_return done;
  done->pins.clear();
  co_await others.announce(std::vector(1, inode), DirectoryRenames::timeout_for_owners);
  co_return co_await getattr(inode);
}

Task<Result<std::string>> FileSystem::readlink(InodeNumber inode) {
  return parts_->attributes.readlink(inode);
}

Task<Result<Covered<Attributes>>> FileSystem::mknod(InodeNumber parent, std::string name,
                                                    std::uint32_t mode, std::uint32_t rdev,
                                                    Caller caller) {
  return parts_->change(caller.request, [=, this] {
    return parts_->creation.mknod(parent, name, mode, rdev, caller);
  });
}

Task<Result<Covered<Attributes>>> FileSystem::mkdir(InodeNumber parent, std::string name,
                                                    std::uint32_t mode, Caller caller) {
  return parts_->change(caller.request,
                        [=, this] { return parts_->creation.mkdir(parent, name, mode, caller); });
}

Task<Result<Covered<Attributes>>> FileSystem::symlink(InodeNumber parent, std::string name,
                                                      std::string target, Caller caller) {
  return parts_->change(
      caller.request, [=, this] { return parts_->creation.symlink(parent, name, target, caller); });
}

Task<Result<Covered<Attributes>>> FileSystem::link(InodeNumber inode, InodeNumber parent,
                                                   std::string name, Caller caller) {
  return parts_->change(caller.request,
                        [=, this] { return parts_->links.link(inode, parent, name, caller); });
}

Task<Status> FileSystem::unlink(InodeNumber parent, std::string name, Caller caller) {
  return parts_->change(caller.request,
                        [=, this] { return parts_->links.unlink(parent, name, caller); });
}

Task<Status> FileSystem::rmdir(InodeNumber parent, std::string name, Caller caller) {
  return parts_->change(caller.request,
                        [=, this] { return parts_->links.rmdir(parent, name, caller); });
}

Task<Status> FileSystem::rename(InodeNumber parent, std::string name, InodeNumber new_parent,
                                std::string new_name, std::uint32_t flags, Caller caller) {
  return parts_->change(caller.request, [=, this] {
    return parts_->rename.rename(parent, name, new_parent, new_name, flags, caller);
  });
}

Task<Result<Operations::CreateReply>> FileSystem::create(InodeNumber parent, std::string name,
                                                         std::uint32_t mode, std::uint32_t flags,
                                                         Caller caller) {
  const auto creating = [&] {
    return after(parts_->before_change(),
                 [=, this] { return parts_->creation.create(parent, name, mode, flags, caller); });
  };
  // A file without a name is simply made once more.
  return parts_->once(name.empty() ? 0 : caller.request, creating, [&](JournalEntry made) {
    return parts_->redo.reply_with_handle(std::move(made), flags);
  });
}

Task<Result<HandleId>> FileSystem::open(InodeNumber inode, std::uint32_t flags) {
  return parts_->open_files.open(inode, flags);
}

Task<Status> FileSystem::flush(HandleId id) {
  const Handle* const handle = find_handle(id);
  if (handle == nullptr) co_return Status();
  const Handle closed = *handle;
  CO_TRY_STATUS(co_await parts_->order.finish(closed.inode));
  co_return closed.writable ? parts_->lost_data.check_lost(closed.inode) : Status();
}

Task<Status> FileSystem::release(HandleId id) {
  const Handle* const handle = find_handle(id);
  const Handle closed = handle != nullptr ? *handle : Handle();
  CO_TRY_STATUS(co_await parts_->open_files.release(id));
  parts_->listening.release_unless_needed(closed.inode);
  parts_->order.released(closed.inode, closed.writable);
  co_return Status();
}

Task<Result<Bytes>> FileSystem::read(InodeNumber inode, std::uint64_t offset, std::uint32_t size,
                                     Access access) {
  if (offset == 0 && access == Access::normal) parts_->look_ahead.will_read_start(inode);
  return after(parts_->order.before_read(inode, offset, size),
               [=, this] { return parts_->file_io.read(inode, offset, size, access); });
}

Task<Result<Bytes>> FileSystem::read_direct(InodeNumber inode, std::uint64_t offset,
                                            std::uint32_t size) {
  if (offset == 0) parts_->look_ahead.will_read_start(inode);
  return after(parts_->order.before_read(inode, offset, size),
               [=, this] { return parts_->file_io.read_direct(inode, offset, size); });
}

Task<Result<WriteReply>> FileSystem::write(InodeNumber inode, std::uint64_t offset,
                                           SharedBytes data, bool append, const Unprivileged* by,
                                           bool durable, Access access, std::uint64_t request) {
  const Journal* const journal = parts_->options.journal;
  if (append && journal != nullptr && journal->may_have_made(request)) {
    CO_TRY_STATUS(parts_->lost_data.check_lost(inode));
    CO_TRY(const std::optional<JournalEntry> made, journal->find(request));
    if (made) co_return WriteReply{made->offset, made->length};
  }
  const Write::Kind kind = append ? Write::Kind::append : Write::Kind::at_offset;
  const auto at = append ? std::nullopt : std::optional(offset);
  CO_TRY_STATUS(co_await parts_->order.before_write(inode, at, data.size(), access));
  Write call{kind, inode, offset, std::move(data), access, by, durable, request};
  const Result<WriteReply> written = co_await parts_->file_io.write(std::move(call));
  if (written && append && written->offset != offset) parts_->listening.append_has_raced(inode);
  co_return written;
}

Task<Result<WriteReply>> FileSystem::write_mapped(InodeNumber inode, std::uint64_t offset,
                                                  SharedBytes data, Access access) {
  const Write call{Write::Kind::mapped, inode, offset, std::move(data), access};
  Result<WriteReply> written = fail(Errc::lost);
  if (!parts_->lease.is_lost()) {
    written = co_await after(parts_->order.before_pages(inode, offset, call.data.size(), access),
                             [&] { return parts_->file_io.write_mapped(call); });
  }
  if (written) parts_->order.pages_written(inode);
  co_return !written && written.error().code == Errc::lost ? parts_->file_io.keep_page(call)
                                                           : written;
}

Task<Status> FileSystem::fallocate(InodeNumber inode, std::uint64_t offset, std::uint64_t length,
                                   std::uint32_t mode, const Unprivileged* by, Access access,
                                   std::uint64_t request) {
  return after(parts_->order.before_resize(inode, /*empties=*/false, access), [=, this] {
    return parts_->file_io.fallocate(inode, offset, length, mode, by, access, request);
  });
}

Task<Result<std::uint64_t>> FileSystem::seek(InodeNumber inode, std::uint64_t offset, bool hole,
                                             Access access) {
  return after(parts_->order.before_seek(inode),
               [=, this] { return parts_->file_io.seek(inode, offset, hole, access); });
}

Task<Status> FileSystem::fsync(InodeNumber inode, bool data_only) {
  parts_->order.will_sync(inode);
  return parts_->file_io.fsync(inode, data_only);
}

Task<Status> FileSystem::sync_everything() {
  return parts_->after_reads([this] { return parts_->write_back.sync_everything(); });
}

Task<Result<Covered<std::vector<DirectoryEntry>>>> FileSystem::readdir(InodeNumber inode,
                                                                       std::uint64_t cookie,
                                                                       std::size_t max, bool plus) {
  return parts_->access_times.shown_by(
      [=, this] { return parts_->lookup.readdir(inode, cookie, max, plus); });
}

Task<Result<FileSystemStatistics>> FileSystem::statfs() { return parts_->free_space.statfs(); }

Task<Result<std::optional<Quota>>> FileSystem::quota_of(InodeNumber inode) {
  return parts_->quotas.estimate(inode);
}

Task<Result<Quota>> FileSystem::set_quota(InodeNumber directory, QuotaLimits limits) {
  return parts_->quotas.set(directory, limits);
}

Task<Status> FileSystem::remove_quota(InodeNumber directory) {
  return parts_->quotas.remove(directory);
}

Task<Result<std::optional<Quota>>> FileSystem::find_quota(InodeNumber inode) {
  return parts_->quotas.find(inode);
}

Task<Result<std::vector<Quota>>> FileSystem::list_quotas() { return parts_->quotas.list(); }

void FileSystem::stop_walks() { parts_->quota_walk.stop(); }
std::uint64_t FileSystem::visited_by_walk(InodeNumber top) const {
  return parts_->quota_walk.visited(top);
}
void FileSystem::interrupt_walk(InodeNumber top) { parts_->quota_walk.interrupt(top); }

Task<Result<Covered<std::optional<Bytes>>>> FileSystem::getxattr(InodeNumber inode,
                                                                 std::string name) {
  return parts_->xattrs.getxattr(inode, std::move(name));
}

Task<Result<std::optional<Bytes>>> FileSystem::getxattr_unless_revoked(InodeNumber inode,
                                                                       std::string name,
                                                                       Access access) {
  return parts_->xattrs.getxattr_unless_revoked(inode, std::move(name), access);
}

Task<Result<std::vector<std::string>>> FileSystem::listxattr(InodeNumber inode) {
  return parts_->xattrs.listxattr(inode);
}

Task<Status> FileSystem::setxattr(InodeNumber inode, std::string name, Bytes value,
                                  std::uint32_t flags, bool kill_sgid, Caller caller) {
  parts_->look_ahead.will_change(inode);
  return parts_->change(caller.request, [=, this] {
    return parts_->xattrs.setxattr(inode, name, value, flags, kill_sgid, caller);
  });
}

Task<Status> FileSystem::removexattr(InodeNumber inode, std::string name, Caller caller) {
  return parts_->change(caller.request,
                        [=, this] { return parts_->xattrs.removexattr(inode, name, caller); });
}

Task<Status> FileSystem::set_file_lock(clerk::FileLock lock, bool wait, std::uint64_t request) {
  return parts_->file_locks.set_file_lock(lock, wait, request);
}

void FileSystem::cancel_file_lock(std::uint64_t request) {
  return parts_->file_locks.cancel_file_lock(request);
}

Task<Result<clerk::FileLock>> FileSystem::test_file_lock(clerk::FileLock lock) {
  return parts_->file_locks.test_file_lock(lock);
}

Task<Status> FileSystem::drop_file_locks(InodeNumber inode, bool is_flock, std::uint64_t owner) {
  return parts_->file_locks.drop_file_locks(inode, is_flock, owner);
}

}  // namespace plumeria::fs
