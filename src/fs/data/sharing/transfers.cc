#include "fs/data/sharing/transfers.h"

#include <vector>

#include "base/check.h"
#include "base/testing/fault.h"
#include "base/testing/rare.h"
#include "fs/data/file/deltas.h"

namespace plumeria::fs {

Transfers::Transfers(Core& core, TaskScope& tasks, WriteBack& write_back,
                     const FreeSpace& free_space, Duration write_back_interval, bool is_enabled)
    : core_(core),
      tasks_(tasks),
      write_back_(write_back),
      free_space_(free_space),
      write_back_interval_(write_back_interval) {
  if (!is_enabled || core_.is_read_only()) return;
  core_.clerk.deltas().set_handler(this);
  // Every read of an inode ends here, also one that is made ahead of its use.
  core_.cache.on_read([this](const cache::Block& block) {
    if (!planted(Fault::transfer_not_adopted_at_read)) adopt_delta(core_, block);
  });
}

Transfers::~Transfers() {
  core_.cache.on_read({});
  core_.clerk.deltas().set_handler(nullptr);
}

// ---- Sending ----

bool Transfers::may_travel(const FileState& file) const {
  const LockName name = inode_lock(file.inode);
  if (!core_.clerk.may_transfer(name) || core_.cache.is_dirty(name)) return false;
  if (core_.world.clock.now() - file.first_change >= write_back_interval_) return false;
  const BlockRef block = core_.find_inode(file.inode);
  if (!block || !fits_in_delta(format::InodeView(block.bytes()), file)) return false;
  if (!file.has_own_changes()) return true;
  // Each run may begin and end in a page that is new.
  const std::uint64_t space =
      file.dirty.bytes() + 2 * file.dirty.runs().size() * format::block_size;
  const bool may_keep =
      core_.keeps_delta(file.inode) || core_.clerk.deltas().copies().size() < copies_max;
  return may_keep && free_space_.surely_has(space) && core_.clerk.fence(name) != 0;
}

bool Transfers::would_send(LockName name) {
  const FileState* file = core_.find_file(InodeNumber{name.number});
  return file != nullptr && file->has_own_changes() && may_travel(*file);
}

// A mount cannot commit under a shared lock, which it has with a delta only after a failed commit,
// nor once it is stopping, when its log may be closed. It passes on what it has received.
bool Transfers::may_skip_commit(InodeNumber inode, Mode keep) const {
  const FileState* file = core_.find_file(inode);
  const bool cannot_commit = core_.stopping || core_.clerk.held(inode_lock(inode)) == Mode::shared;
  if (file == nullptr || !file->is_dirty()) return cannot_commit;
  if (cannot_commit && !file->has_own_changes() && !file->has_reached_disk()) return true;
  return keep == Mode::none && may_travel(*file);
}

// The disk must not get a write again after the release. And whoever sees a write may rely on the
// names and attributes that its mount has changed before, as after a durable hand-over.
bool Transfers::needs_sync(const FileState& file) const {
  if (planted(Fault::delta_before_log)) return file.has_unflushed;
  return file.has_unflushed || (file.has_own_changes() && core_.log.durable() < file.written_after);
}

Task<Status> Transfers::prepare(InodeNumber inode) {
  const FileState* file = core_.find_file(inode);
  if (file == nullptr || !file->is_dirty() || !needs_sync(*file)) co_return Status();
  rarely<"fs: the log is synced before a delta is sent">();
  CO_TRY_STATUS(co_await core_.log.sync_all());
  if (FileState* synced = core_.find_file(inode)) synced->has_unflushed = false;
  co_return Status();
}

bool Transfers::may_release(InodeNumber inode, Mode keep, bool has_skipped_commit) const {
  const FileState* file = core_.find_file(inode);
  if (file == nullptr || !file->is_dirty()) return true;
  if (!has_skipped_commit) return !file->has_own_changes();  // The disk has refused the delta.
  return may_skip_commit(inode, keep) && !needs_sync(*file);
}

void Transfers::send(InodeNumber inode) {
  FileState* file = core_.find_file(inode);
  if (file == nullptr || !file->is_dirty()) return;
  const LockName name = inode_lock(inode);
  const std::uint64_t fence = core_.clerk.fence(name);
  const BlockRef block = core_.find_inode(inode);
  clerk::Deltas& deltas = core_.clerk.deltas();
  if (file->has_own_changes()) {
    CHECK(block);
    rarely<"fs: changes travel with the lock">();
    deltas.keep(name, {make_delta(*block, *file, fence), file->first_change});
  } else {
    rarely<"fs: a delta is passed on as it came">();
  }
  if (block && fence != 0) {
    deltas.send_image(name, {fence, image_of(*block), core_.clean_tails.contains(inode)});
  }
  file->forget_changes();
  core_.count_dirty(*file);
  core_.forget_if_idle(inode);
  write_back_.notify_clean();
}

Task<Result<bool>> Transfers::pass_on_refused(InodeNumber inode) {
  const LockName name = inode_lock(inode);
  const BlockRef block = core_.find_inode(inode);
  FileState& file = core_.file(inode);
  if (!block || !file.is_marked || !core_.clerk.deltas().travel_with(name)) co_return false;
  if (!core_.clerk.may_transfer(name)) co_return false;
  const std::uint64_t fence = core_.clerk.fence(name);
  const bool is_new = file.has_own_changes();
  if (is_new && (fence == 0 || !fits_in_delta(format::InodeView(block.bytes()), file))) {
    co_return false;
  }
  rarely<"fs: changes that the disk refuses travel">();
  CO_TRY_STATUS(co_await core_.log.sync_all());
  CO_TRY_STATUS(co_await core_.cache.write_back(name));
  if (is_new) core_.clerk.deltas().keep(name, {make_delta(*block, file, fence), file.first_change});
  write_back_.discard_changes(file);
  adopt_delta(core_, *block);
  co_return true;
}

// ---- Receiving ----

void Transfers::received(LockName name, const lock::InodeImage* image) {
  const InodeNumber inode{name.number};
  const format::BlockId id = format::inode_block(name.number);
  if (image != nullptr) core_.cache.install(id, name, image->block);
  const BlockRef block = core_.cache.find(id);
  if (!block) return rarely<"fs: a delta comes without its inode">();
  adopt_delta(core_, *block);
  const FileState* file = core_.find_file(inode);
  // Otherwise each mount that appends would first have the disk clear the tail.
  if (image != nullptr && image->has_clean_tail && file != nullptr && file->has_delta) {
    core_.clean_tails.insert(inode);
  }
}

// ---- Committing ----

// A delta travels for one interval at most. Its holder then has time to commit it unasked.
void Transfers::commit_overdue() {
  const TimePoint due = core_.world.clock.now() - write_back_interval_ * 3 / 2;
  std::vector<InodeNumber> overdue;
  for (const auto& [name, copy] : core_.clerk.deltas().copies()) {
    if (copy.first_change <= due) overdue.push_back(InodeNumber{name.number});
  }
  for (const InodeNumber inode : overdue) start_commit(inode, /*is_recalled=*/false);
}

void Transfers::recalled(LockName name) {
  start_commit(InodeNumber{name.number}, /*is_recalled=*/true);
}

void Transfers::start_commit(InodeNumber inode, bool is_recalled) {
  if (!core_.stopping && committing_.insert(inode).second) tasks_.spawn(commit(inode, is_recalled));
}

// An old copy is usually void, and finding that out takes the lock from no reader.
Task<void> Transfers::commit(InodeNumber inode, bool is_recalled) {
  if (!is_recalled) (void)co_await fetch_delta(core_, inode);
  if (is_recalled || core_.keeps_delta(inode)) co_await commit_exclusively(inode);
  // After a failure the next recall comes at once, and would keep the disk busy.
  if (core_.keeps_delta(inode) && !core_.stopping) {
    co_await sleep_for(core_.world, write_back_interval_ / 2);
  }
  committing_.erase(inode);
}

Task<void> Transfers::commit_exclusively(InodeNumber inode) {
  const auto pin = co_await core_.clerk.acquire(inode_lock(inode), Mode::exclusive);
  if (!pin) co_return;
  (void)co_await write_back_.commit_or_keep(inode);
  core_.forget_if_idle(inode);
  write_back_.notify_clean();
}

}  // namespace plumeria::fs
