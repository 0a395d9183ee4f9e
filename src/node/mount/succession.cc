// How a mount succeeds another on the same kernel connection: in a take-over
// (docs/design/take-over.md), and after the death of a daemon (docs/design/survival.md).
#include <set>

#include "file_system/fs/locks.h"
#include "node/mount/mount_state.h"
#include "runtime/base/check.h"
#include "schema/lock/view.h"

namespace plumeria::mount {

namespace {

constexpr Duration abandon_interval = 50ms;  // until a lease is gone

}  // namespace

// ---- Take-over ----

Status Mount::State::check_usable() const {
  const bool is_settled = phase == Phase::serving && !proxy.is_reclaiming();
  if (is_settled && !eviction && !has_given_up() && scope->clerk->usable()) return {};
  return fail_because(Errc::unavailable, "the mount has no usable lease; see `plumeria status`");
}

Inheritance Mount::State::inheritance_for(lock::LeaseNumber successor) const {
  return {.predecessor = scope->clerk->join_result().lease,
          .successor = successor,
          .is_read_only = scope->clerk->join_result().is_read_only,
          .handles = scope->file_system->handles(),
          .losses = scope->file_system->earlier_losses(),
          .unsynced_loss = scope->file_system->unsynced_loss(),
          .file_locks = scope->clerk->file_locks(),
          .lost_paths = lost_paths.last()};
}

// Also returns when this mount leaves, or fails all calls.
Task<void> Mount::State::abandon_until_gone(lock::LeaseNumber lease, const char* why) {
  while (phase != Phase::leaving && !disk_error) {
    const Result<disk::Register> stored = co_await disk.read_register(lock::view_register);
    const Result<lock::View> view = stored ? lock::decode_view(stored->value) : fail(Errc::io);
    if (view && view->find(lease) == nullptr) co_return;
    abandon(lease, fail_because(Errc::lost, why).error());
    co_await sleep_for(world, abandon_interval);
  }
}

// The successor may have copies of the `offered` file locks, which would refuse their own owners.
Task<void> Mount::State::remove_successor(lock::LeaseNumber successor,
                                          std::vector<lock::FileLock> offered) {
  const char* const why = "it has failed to take a mount over";
  if (offered.empty()) co_return co_await abandon_until_gone(successor, why);
  const std::uint64_t loss = losses;
  const Mutex::Guard pause = co_await proxy.pause_file_locks();
  co_await abandon_until_gone(successor, why);
  // The coordinator drops the copies only after it has written the view. Copying the first one back
  // changes nothing here, and fails from then on.
  offered.resize(1);
  while (loss == losses && is_serving()) {
    Task<Status> copying = scope->clerk->copy_file_locks(successor, offered);
    const Status is_there = co_await in_scope(std::move(copying));
    if (!is_there) break;
    co_await sleep_for(world, abandon_interval);
  }
}

bool Mount::give_back(fs::InodeNumber inode) {
  if (!state_->knows_file_system()) return false;
  state_->scope->clerk->give_back(fs::inode_lock(inode));
  return state_->scope->clerk->held(fs::inode_lock(inode)) != lock::Mode::none;
}

Task<Result<Inheritance>> Mount::bequeath(lock::LeaseNumber successor) {
  State& state = *state_;
  for (const std::uint64_t before = state.resumptions; before == state.resumptions;) {
    CO_TRY_STATUS(state.check_usable());
    if (!state.proxy.are_file_locks_paused() && state.scope->clerk->settle_file_locks()) {
      if (state.options.journal != nullptr) state.options.journal->clear();
      co_return state.bequest.emplace(state.inheritance_for(successor));
    }
    co_await sleep_for(state.world, 1ms);
  }
  co_return fail(Errc::interrupted, "the take-over");
}

bool Mount::may_hand_over(const Inheritance& bequeathed) const {
  return state_->check_usable() && state_->inheritance_for(bequeathed.successor) == bequeathed;
}

void Mount::resume(lock::LeaseNumber successor) {
  State& state = *state_;
  ++state.resumptions;
  Inheritance offered = std::exchange(state.bequest, std::nullopt).value_or(Inheritance());
  if (successor == lock::LeaseNumber::none) return;
  // File locks of a lost lease have no owner any more.
  if (!state.is_serving() || state.scope->clerk->join_result().lease != offered.predecessor) {
    offered.file_locks.clear();
  }
  state.tasks.spawn(state.remove_successor(successor, std::move(offered.file_locks)));
}

Task<void> Mount::hand_over() {
  State& state = *state_;
  CHECK(state.bequest.has_value());
  state.enter(Phase::stopping);
  if (state.options.journal != nullptr) state.options.journal->close();
  if (state.proxy.is_serving()) {
    state.scope->file_system->stop_reclaiming();
    (void)co_await state.in_scope(state.scope->file_system->report_reads());
    const Status dropped = co_await state.in_scope(state.scope->clerk->drop_all_file_locks());
    if (dropped) co_return;
  }
  co_await state.abandon_until_gone(state.bequest->predecessor, "its mount was taken over");
}

Task<Status> Mount::inherit(Inheritance inheritance) {
  State& state = *state_;
  CO_TRY_STATUS(state.check_usable());
  const clerk::JoinResult own = state.scope->clerk->join_result();
  // The predecessor would not remove copies that were made under another lease.
  if (inheritance.successor != lock::LeaseNumber::none && inheritance.successor != own.lease) {
    co_return fail_because(Errc::lost, "the new daemon has lost its lease");
  }
  if (own.is_read_only && !inheritance.is_read_only) {
    co_return fail_because(Errc::read_only, "the new daemon may only read, unlike the old one");
  }
  Task<Status> copying =
      state.scope->clerk->copy_file_locks(inheritance.predecessor, inheritance.file_locks);
  CO_TRY_STATUS(co_await state.in_scope(std::move(copying)));
  state.scope->file_system->inherit(inheritance.handles, inheritance.losses,
                                    inheritance.unsynced_loss);
  state.scope->inherited_pins.clear();
  // A needless writer lock would make a program look overwritten to a mount that rejoins.
  std::set<fs::InodeNumber> only_read;
  for (const fs::Handle& one : inheritance.handles) only_read.insert(one.inode);
  for (const fs::Handle& one : inheritance.handles) {
    if (one.writable) only_read.erase(one.inode);
  }
  for (const fs::InodeNumber inode : only_read) {
    state.scope->clerk->give_back(fs::writer_lock(inode));
  }
  state.lost_paths.inherit(inheritance.lost_paths);
  if (!state.open_journal()) state.options.journal->set_incomplete(true);
  co_return Status();
}

// If the lease is lost meanwhile, the next one does it again.
Task<void> Mount::protect_inherited() {
  if (state_->phase != Phase::redoing) {
    (void)co_await state_->proxy.protect_held();
  } else {
    state_->tasks.spawn(state_->recover_from_death());
  }
}

// ---- The death of a daemon ----

Task<void> Mount::State::recover_from_death() {
  Mutex::Guard guard = co_await joining.lock();
  co_await proxy.drained();
  co_await recover(std::move(guard), /*invalidated_all=*/true);
}

bool Mount::has_late_writes() const { return state_->proxy.mapped_writes().any_late(); }

// A late write has been answered, but is not in the file system yet.
std::optional<Risks> Mount::risks() const {
  State& state = *state_;
  const bool is_serving = state.proxy.is_serving() && !state.is_rejoining();
  const bool is_successor = state.phase == Phase::redoing && state.rejoins == 0;
  if ((!is_serving && !is_successor) || has_late_writes()) return {};
  const bool has_journal = state.options.journal != nullptr;
  std::vector<fs::Loss> losses =
      has_journal ? state.scope->file_system->earlier_losses() : state.scope->file_system->losses();
  // The successor would take earlier losses of changes for new ones.
  if (has_journal) std::erase_if(losses, [](const fs::Loss& one) { return one.of_changes; });
  const fs::FileSystem& file_system = *state.scope->file_system;
  const lock::SeenPosition* const seen = state.options.seen_position;
  return Risks{.uuid = state.superblock.uuid,
               .restore_version = state.restore_version,
               .position = seen != nullptr ? seen->get() : lock::StorePosition(),
               .losses = std::move(losses),
               .authors = has_journal ? std::vector<fs::Author>() : file_system.authors_at_risk(),
               .unsynced_loss = file_system.unsynced_loss(),
               .lost_paths = state.lost_paths.last()};
}

std::vector<fs::Handle> Mount::handles() const { return state_->scope->file_system->handles(); }

lock::LeaseNumber Mount::lease_of_file_locks() const {
  const bool is_reclaimed = state_->former_lease == lock::LeaseNumber::none;
  return is_reclaimed ? state_->scope->clerk->join_result().lease : state_->former_lease;
}

// In another store, or in a restored one, the inode numbers and generations that the kernel knows
// may belong to other files.
Status Mount::suffer(const Risks& lost, lock::LeaseNumber lease_of_file_locks, bool lacks_journal) {
  State& state = *state_;
  TRY_STATUS(state.check_usable());
  if (lost.uuid != state.superblock.uuid || lost.restore_version != state.restore_version) {
    return fail_because(Errc::mismatch,
                        "the store has been replaced or restored since the daemon died");
  }
  if (state.options.journal != nullptr) state.proxy.serve_from(nullptr);
  state.lost_paths.inherit(lost.lost_paths);
  state.scope->file_system->adopt({}, lost.losses, lost.unsynced_loss);
  state.report_losses(lost.losses, lost.authors, "the daemon has died");
  state.former_lease = lease_of_file_locks;
  if (state.options.journal == nullptr) {
    state.tasks.spawn(state.reclaim_file_locks());
    return {};
  }
  if (lacks_journal) state.options.journal->set_incomplete(true);
  state.enter(Phase::redoing);
  state.scope->has_served = false;
  state.proxy.will_serve_from(*state.scope->file_system);
  return {};
}

}  // namespace plumeria::mount
