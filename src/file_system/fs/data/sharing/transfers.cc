#include "file_system/fs/data/sharing/transfers.h"

#include <vector>

#include "file_system/fs/data/sharing/block_images.h"
#include "runtime/base/check.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::fs {

Transfers::Transfers(TransfersUses uses, bool is_enabled) : TransfersUses(uses) {
  if (!is_enabled || lease_.is_read_only()) return;
  clerk_.deltas().set_handler(this);
  // Every read of an inode ends here, also one that is made ahead of its use.
  cache_.on_read([this](const cache::Block& block) {
    if (!planted(Fault::transfer_not_adopted_at_read)) adoption_.adopt(block);
  });
}

Transfers::~Transfers() {
  cache_.on_read({});
  clerk_.deltas().set_handler(nullptr);
}

// ---- Sending ----

bool Transfers::may_travel(const File& file) const {
  const LockName name = inode_lock(file.inode());
  if (!clerk_.may_transfer(name) || cache_.is_dirty(name)) return false;
  if (world_.clock.now() - file.changes().first_change >= write_back_interval_) return false;
  const BlockRef block = inodes_.find(file.inode());
  if (!block || !fits_in_delta(block, file)) return false;
  if (!file.has_own_changes()) return true;
  if (!order_.may_travel(file.inode())) return false;
  // Each run may begin and end in a page that is new.
  const std::uint64_t space =
      file.data().bytes() + 2 * file.data().runs().size() * format::block_size;
  const bool may_keep =
      files_.keeps_delta(file.inode()) || clerk_.deltas().copies().size() < copies_max;
  return may_keep && free_space_.surely_has(space) && clerk_.fence(name) != 0;
}

bool Transfers::would_send(LockName name) {
  const File& file = files_[InodeNumber{name.number}];
  return file.has_own_changes() && may_travel(file);
}

// A mount cannot commit under a shared lock, which it has with a delta only after a failed commit,
// nor once it is stopping, when its log may be closed. It passes on what it has received.
bool Transfers::may_skip_commit(InodeNumber inode, Mode keep) const {
  const File& file = files_[inode];
  const bool cannot_commit = lease_.is_stopping() || clerk_.held(inode_lock(inode)) == Mode::shared;
  if (!file.is_dirty()) return cannot_commit;
  if (cannot_commit && !file.has_own_changes() && !file.changes().have_reached_disk()) return true;
  return keep == Mode::none && may_travel(file);
}

// The disk must not get a write again after the release. And whoever sees a write may rely on the
// names and attributes that its mount has changed before, as after a durable hand-over.
bool Transfers::needs_sync(const File& file) const {
  if (planted(Fault::delta_before_log)) return file.changes().has_unflushed;
  return file.changes().has_unflushed ||
         (file.has_own_changes() && log_.durable() < file.changes().written_after);
}

Task<Result<Transfers::Prepared>> Transfers::prepare(InodeNumber inode, Mode keep) {
  const Prepared prepared(inode, keep, may_skip_commit(inode, keep));
  if (!prepared.travels_) CO_TRY_STATUS(co_await committer_.commit(inode, Reason::release));
  const FileRef file = files_.find(inode);
  if (!file || !file->is_dirty()) co_return prepared;
  if (prepared.travels_ && needs_sync(*file)) {
    rarely<"fs: the log is synced before a delta is sent">();
    CO_TRY_STATUS(co_await log_.sync_all());
    file->flushed();
  } else if (!prepared.travels_ && file->refusal()) {
    CO_TRY(const bool is_passed_on, co_await pass_on_refused(*file));
    if (is_passed_on) co_return prepared;
    if (refusals_.keeps(*file, /*is_lock_wanted=*/true)) co_return fail(Errc::again);
    CO_TRY_STATUS(co_await refusals_.give_up(*file));
  }
  co_return prepared;
}

std::optional<Transfers::Settled> Transfers::settle(Prepared prepared) const {
  const InodeNumber inode = prepared.inode_;
  const Settled settled(inode, inodes_.find(inode));  // first, since a mere look may evict it
  const File& file = files_[inode];
  if (!file.is_dirty()) return settled;
  // After a commit, only a delta that the disk has refused may be left.
  const bool may_leave = prepared.travels_
                             ? may_skip_commit(inode, prepared.keep_) && !needs_sync(file)
                             : !file.has_own_changes();
  return may_leave ? std::optional(settled) : std::nullopt;
}

void Transfers::send(Settled settled) {
  const InodeNumber inode = settled.inode_;
  const FileRef file = files_.find(inode);
  if (!file || !file->is_dirty()) return;
  const LockName name = inode_lock(inode);
  const std::uint64_t fence = clerk_.fence(name);
  const BlockRef& block = settled.block_;
  clerk::Deltas& deltas = clerk_.deltas();
  if (file->has_own_changes()) {
    CHECK(block);
    rarely<"fs: changes travel with the lock">();
    deltas.keep(name, {make_delta(*block, *file, fence), file->changes().first_change});
  } else {
    rarely<"fs: a delta is passed on as it came">();
  }
  if (block && fence != 0) {
    deltas.send_image(name, {fence, image_of(*block), files_.has_clean_tail(inode)});
  }
  file->forget_changes();
}

// Makes a delta of refused changes, of whatever age, as if it had come with the lock. Returns false
// if they cannot travel.
Task<Result<bool>> Transfers::pass_on_refused(File& file) {
  const LockName name = inode_lock(file.inode());
  const BlockRef block = inodes_.find(file.inode());
  if (!block || !file.is_marked() || !clerk_.deltas().travel_with(name)) co_return false;
  if (!clerk_.may_transfer(name)) co_return false;
  const std::uint64_t fence = clerk_.fence(name);
  const bool is_new = file.has_own_changes();
  if (is_new && (fence == 0 || !fits_in_delta(block, file))) co_return false;
  rarely<"fs: changes that the disk refuses travel">();
  CO_TRY_STATUS(co_await log_.sync_all());
  CO_TRY_STATUS(co_await cache_.write_back(name));
  if (is_new)
    clerk_.deltas().keep(name, {make_delta(*block, file, fence), file.changes().first_change});
  refusals_.discard(file);
  adoption_.adopt(*block);
  co_return true;
}

// ---- Receiving ----

void Transfers::received(LockName name, const lock::InodeImage* image) {
  const InodeNumber inode{name.number};
  const format::BlockId id = format::inode_block(name.number);
  if (image != nullptr) cache_.install(id, name, image->block);
  const BlockRef block = cache_.find(id);
  if (!block) return rarely<"fs: a delta comes without its inode">();
  adoption_.adopt(*block);
  const File& file = files_[inode];
  // Otherwise each mount that appends would first have the disk clear the tail.
  if (image != nullptr && image->has_clean_tail && file.has_delta()) {
    files_.tail_cleared(inode);
  }
}

// ---- Committing ----

// A delta travels for one interval at most. Its holder then has time to commit it unasked.
void Transfers::recall_overdue() {
  const TimePoint due = world_.clock.now() - write_back_interval_ * 3 / 2;
  std::vector<InodeNumber> overdue;
  for (const auto& [name, copy] : clerk_.deltas().copies()) {
    if (copy.first_change <= due) overdue.push_back(InodeNumber{name.number});
  }
  for (const InodeNumber inode : overdue) start_recall(inode, /*is_wanted=*/false);
}

void Transfers::recalled(LockName name) {
  start_recall(InodeNumber{name.number}, /*is_wanted=*/true);
}

void Transfers::start_recall(InodeNumber inode, bool is_wanted) {
  if (!lease_.is_stopping() && recalling_.insert(inode).second)
    tasks_.spawn(recall(inode, is_wanted));
}

// An old copy is usually void, and finding that out takes the lock from no reader.
Task<void> Transfers::recall(InodeNumber inode, bool is_wanted) {
  if (!is_wanted) {
    const Result<Pin> pin = co_await clerk_.acquire(inode_lock(inode), Mode::shared);
    if (pin && files_.keeps_delta(inode)) (void)co_await adoption_.load(inode);
  }
  if (is_wanted || files_.keeps_delta(inode))
    (void)co_await committer_.commit(inode, Reason::recall);
  // After a failure the next recall comes at once, and would keep the disk busy.
  if (files_.keeps_delta(inode) && !lease_.is_stopping()) {
    co_await sleep_for(world_, write_back_interval_ / 2);
  }
  recalling_.erase(inode);
}

}  // namespace plumeria::fs
