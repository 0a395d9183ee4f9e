#include "file_system/fs/data/commit/committer.h"

#include <algorithm>
#include <utility>

#include "runtime/base/check.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

// A sync of more dirty bytes writes them in place at once, since logging would write them twice.
constexpr std::uint64_t logged_sync_bytes_max = 1u << 20;

// How a commit gets the exclusive lock of its inode.
enum class Locking : std::uint8_t {
  held,      // The caller has it.
  tried,     // Errc::busy if it is in use.
  awaited,   // The commit queues for it.
  yielding,  // The commit queues for it, unless a revoke has begun, which commits the file itself.
};

// What the reason for a commit decides.
struct CommitRules {
  Locking locking{};
  Waiter waiter = Waiter::none;
  // A refusal of the disk is an error, because an application relies on the commit.
  bool reports_refusal = false;
  // Changes under ranges are written under those. Otherwise the request for the whole lock has the
  // ranges revoked, which commits them.
  bool keeps_ranges = false;
  // All files are being committed, so the lock of one that has become clean is not fetched.
  bool is_of_all = false;
};

constexpr CommitRules rules_of(Reason reason) {
  switch (reason) {
    case Reason::fsync:
      return {.locking = Locking::held, .waiter = Waiter::fsync, .reports_refusal = true};
    case Reason::order:
      return {.locking = Locking::held, .waiter = Waiter::order, .reports_refusal = true};
    case Reason::edit:
    case Reason::release:
      return {.locking = Locking::held};
    case Reason::age:
      return {.locking = Locking::tried, .keeps_ranges = true};
    case Reason::overdue:
      return {.locking = Locking::yielding};
    case Reason::recall:
      return {.locking = Locking::awaited};
    case Reason::sync:
      return {.locking = Locking::awaited,
              .reports_refusal = true,
              .keeps_ranges = true,
              .is_of_all = true};
    case Reason::snapshot:
      return {.locking = Locking::yielding, .keeps_ranges = true, .is_of_all = true};
  }
  return {};
}

}  // namespace

Task<Status> Committer::commit(InodeNumber inode, Reason reason) {
  if (reason == Reason::order && planted(Fault::order_without_data)) co_return Status();
  if (reason == Reason::order) order_overwrites(inode);
  if (reason == Reason::order && files_[inode].changes().is_only_space) co_return Status();
  const CommitRules rules = rules_of(reason);
  if (rules.keeps_ranges && files_[inode].state() == File::State::ranged) {
    const Status done = co_await ranged_files_.write_out(inode);
    if (!done && refusals_.is_refusal(done.error()) && !rules.reports_refusal) co_return Status();
    if (!done || reason == Reason::age) co_return done;
  }
  std::optional<Pin> pin;
  if (rules.locking != Locking::held) {
    CO_TRY(pin, co_await take_lock(inode, reason));
    if (!pin) co_return Status();
  }
  // The lock is held whole, so no change under a range is left. A lost lease holds no locks, and
  // the disk refuses its writes.
  if (files_[inode].is_dirty() && clerk_.lasts()) {
    CHECK(clerk_.held(inode_lock(inode)) == Mode::exclusive);
    CHECK(files_[inode].state() != File::State::ranged);
  }
  Waiter waiter = waiter_of(inode, reason);
  Status written = co_await writer_.write_out(inode, waiter);
  // Its writer has heard of no error, and later changes rely on it. So it goes into the log.
  if (!written && files_.is_sealed(inode) && refusals_.is_refusal(written.error())) {
    rarely<"fs: the disk refuses a sealed file">();
    waiter = Waiter::order;
    written = co_await writer_.write_out(inode, waiter);
  }
  if (!written) co_return co_await handle_failure(inode, reason, written.error());
  // Only the exact space and expected data may be left to a later commit, and only by a waiter.
  CHECK(!files_[inode].is_dirty() || files_[inode].changes().is_only_space);
  CHECK(!files_[inode].is_dirty() || waiter != Waiter::none);
  co_return Status();
}

// A sealed file is committed without waiting for the disk, because other changes may wait for it. A
// revoke has to wait for the disk anyway, and writes in place, which takes fewer round trips. That
// will not do for changes of which a crash must keep all or none, or whose object may be stuck.
Waiter Committer::waiter_of(InodeNumber inode, Reason reason) const {
  if (rules_of(reason).waiter != Waiter::none) return rules_of(reason).waiter;
  const File& file = files_[inode];
  const bool is_atomic = file.changes().is_atomic;
  const bool needs_record = is_atomic || file.has_delta() || writer_.may_be_stuck(inode);
  if (files_.is_sealed(inode) ? reason != Reason::release || needs_record
                              : is_atomic && writer_.fits_in_record(file)) {
    return Waiter::order;
  }
  return reason == Reason::sync && syncs_through_log(inode) ? Waiter::fsync : Waiter::none;
}

// Whether a sync treats the file as an fsync does. On a pool, the first write to a new place may
// have to add keys to the index first. That takes several round trips, to objects that all mounts
// share.
bool Committer::syncs_through_log(InodeNumber inode) const {
  return disk_.traits().is_write_through && budget_.bytes() <= logged_sync_bytes_max &&
         writer_.needs_alloc_group(inode);
}

// Returns no pin if nothing is left to commit.
Task<Result<std::optional<Pin>>> Committer::take_lock(InodeNumber inode, Reason reason) {
  const LockName name = inode_lock(inode);
  const CommitRules rules = rules_of(reason);
  if (rules.locking == Locking::tried) {
    std::optional<Pin> pin = clerk_.try_local(name, Mode::exclusive);
    if (!pin) co_return fail(Errc::busy);
    co_return std::move(pin);
  }
  const bool yields = rules.locking == Locking::yielding;
  while (!rules.is_of_all || files_.needs_commit(inode)) {
    Task<Result<Pin>> taking = yields ? clerk_.acquire_unless_revoked(name, Mode::exclusive)
                                      : clerk_.acquire(name, Mode::exclusive);
    Result<Pin> pin = co_await taking;
    if (pin) co_return *std::move(pin);
    if (!rules.is_of_all || !yields || pin.error().code != Errc::again) co_return fail(pin.error());
    // The revoke commits the file, or sends a delta.
    if (clerk_.revoking(name)) co_await change_gate_.next_lock_change();
  }
  co_return std::nullopt;
}

Task<Status> Committer::handle_failure(InodeNumber inode, Reason reason, Error why) {
  const FileRef file = files_.get(inode);
  if (refusals_.is_refusal(why) && file->is_dirty()) {
    refusals_.note(*file, why);
    if (!file->is_marked()) (void)co_await refusals_.mark(*file);  // The next attempt repeats it.
  }
  if (!refusals_.is_refusal(why) || rules_of(reason).reports_refusal) co_return fail(why);
  if (!file->refusal()) co_return Status();
  if (reason == Reason::edit) co_return co_await refusals_.mark(*file);
  if (refusals_.keeps(*file, /*is_lock_wanted=*/false)) co_return Status();
  co_return co_await refusals_.give_up(*file);
}

void Committer::order_overwrites(InodeNumber inode) {
  if (writer_.has_unflushed_overwrites(inode) && !planted(Fault::order_without_overwrites)) {
    log_.flush_before(wal::next(log_.end()));
  }
}

Task<void> Committer::commit_before_waiting(InodeNumber pinned) {
  if (files_[pinned].has_own_changes()) (void)co_await commit(pinned, Reason::order);
}

Task<Result<std::vector<Pin>>> Committer::pin_all(std::vector<InodeNumber> inodes) {
  std::ranges::sort(inodes);
  std::vector<Pin> pins;
  for (std::size_t committed = 0; const InodeNumber inode : inodes) {
    std::optional<Pin> pin = clerk_.try_local(inode_lock(inode), Mode::exclusive);
    while (!pin && committed < pins.size()) co_await commit_before_waiting(inodes[committed++]);
    if (!pin) {
      CO_TRY(pin, co_await clerk_.acquire(inode_lock(inode), Mode::exclusive));
    }
    pins.push_back(*std::move(pin));
  }
  co_return pins;
}

Task<Result<EditableInode>> Committer::make_editable(const BlockRef& block) {
  if (files_[number_of(block.bytes())].has_delta()) return end_delta(block);
  return Task<Result<EditableInode>>::ready(EditableInode(files_, block));
}

Task<Result<EditableInode>> Committer::make_movable(const BlockRef& block, format::QuotaTag to) {
  const FileView map = files_.view(block.bytes());
  const format::QuotaTag from = InodeView(block.bytes()).quota_tag();
  const bool enters = to.id != QuotaId::none && to != from && map.segment() != 0;
  const bool has_preallocated = enters && map.space() > page_up(map.size());
  return has_preallocated ? give_up_preallocation(block) : make_editable(block);
}

Task<Result<EditableInode>> Committer::give_up_preallocation(BlockRef block) {
  CO_TRY(const EditableInode editable, co_await make_editable(block));
  const FileRef file = files_.get(number_of(block.bytes()));
  file->end_preallocation(InodeView(block.bytes()));
  CO_TRY_STATUS(co_await commit(file->inode(), Reason::edit));
  co_return editable;
}

Task<Result<EditableInode>> Committer::end_delta(BlockRef block) {
  rarely<"fs: a delta is committed before its inode changes">();
  CO_TRY_STATUS(co_await commit(number_of(block.bytes()), Reason::edit));
  co_return EditableInode(files_, block);
}

}  // namespace plumeria::fs
