// The state of a Mount, for the files that implement it. Each has one job:
//
//   mount.cc          starting, stopping, calls beside the file system's, and queries
//   revokes.cc        what happens before a lock is released
//   rejoin.cc         from the loss of a lease until the next one serves
//   giving_up.cc      why a mount ends its lease itself, or never joins again
//   journal_recovery.cc  having the journal of an ended lease redone
//   lock_recovery.cc  taking the file locks of an ended lease again
//   succession.cc     a take-over, and the death of a predecessor
#pragma once

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "file_system/cache/block_cache.h"
#include "file_system/fs/file_system.h"
#include "node/mount/counting_disk.h"
#include "node/mount/losses/lost_paths.h"
#include "node/mount/mount.h"
#include "node/mount/reconnecting_proxy.h"

namespace plumeria::mount {

// Everything that belongs to one lease.
struct LeaseScope {
  // The clerk is destroyed last, because the other parts hold its pins. Its calls of the revoke
  // handler use those parts, so they are abandoned first.
  ~LeaseScope() {
    if (clerk) clerk->abandon_calls();
  }

  std::unique_ptr<clerk::Clerk> clerk;
  std::unique_ptr<wal::Log> log;
  std::unique_ptr<cache::BlockCache> cache;
  std::unique_ptr<fs::FileSystem> file_system;
  std::vector<clerk::Pin> inherited_pins;  // of MountOptions::inherited_files
  bool has_served = false;                 // Until then nothing in the kernel depends on its locks.
};

//   starting --> serving --> rejoining --> redoing --> settling --> serving
//                   '-- suffer() -------------^
//
// The loss of a lease leads back to `rejoining` from the two after it.//
// From each of these, stop() and hand_over() lead to `stopping`, and only `leaving` follows that.
enum class Phase : std::uint8_t {
  starting,
  serving,
  rejoining,  // The lease is lost, and calls wait. A mount that has given up stays here.
  redoing,    // Calls wait while the journal is redone under a new lease.
  settling,   // A new lease serves, but the kernel may still cache what belongs to the lost one.
  stopping,
  leaving,  // Nothing more is written, and others may get the locks.
};

// Why a mount fails every call until it is unmounted. A later reason overrides an earlier one.
enum class GivenUp : std::uint8_t { no, after_loss, restored, store_gone };

struct Mount::State : clerk::RevokeHandler {
  State(World w, disk::VirtualDisk& d, net::Transport& t, net::PeerId server, KernelCache& k,
        MountOptions o)
      : world(w),
        disk(w, d),
        transport(t),
        lock_server(server),
        kernel(k),
        options(std::move(o)),
        lost_paths(k, options.label, options.unacknowledged),
        proxy(w.executor, k, lost_paths, holders, options.callers, options.journal,
              options.syncs_close, std::bind_front(&State::changes_lost, this)) {
    disk.on_fenced([this](lock::LeaseNumber lease) { fenced(lease); });
    disk.on_failure([this](const Error& error) { cannot_write(error); });
    if (options.seen_position != nullptr) {
      options.seen_position->on_rolled_back([this] { rolled_back(); });
    }
  }
  // Destroying a part releases its pins, which could begin a revoke, and a revoke uses all parts.
  ~State() override {
    if (options.seen_position != nullptr) options.seen_position->on_rolled_back({});
    if (scope) scope->clerk->abandon_calls();
  }

  World world;
  CountingDisk disk;
  net::Transport& transport;
  net::PeerId lock_server;
  KernelCache& kernel;
  MountOptions options;
  LostPaths lost_paths;
  LockHolders no_holders;
  LockHolders& holders = options.lock_holders != nullptr ? *options.lock_holders : no_holders;
  // The ended lease from which the locks of `holders` have yet to be reclaimed, if any.
  lock::LeaseNumber former_lease{};
  format::Superblock superblock;
  std::unique_ptr<LeaseScope> scope;
  // Declared after `scope`, because its writes of mapped pages use the file system until they are
  // destroyed.
  ReconnectingProxy proxy;
  std::uint64_t rejoins = 0, losses = 0;
  std::uint64_t earlier_losses_of_changes = 0;  // under earlier leases
  Phase phase = Phase::starting;
  GivenUp given_up = GivenUp::no;
  Mutex joining{world.executor};        // held while `scope` is replaced, and during a redo
  std::optional<Error> disk_error;      // why the lease was abandoned or denied; until one serves
  std::uint64_t restore_version = 0;    // of disk::restore_register, when the mount started
  std::optional<std::string> eviction;  // why the present lease was evicted
  std::uint64_t scope_calls = 0;        // in progress; they use `scope` past the proxy
  Event scope_call_ended{world.executor};
  std::optional<Inheritance> bequest;  // from bequeath() until resume()
  std::uint64_t resumptions = 0;
  ChangeQueue* change_queue = nullptr;  // from subscribe() on
  std::shared_ptr<bool> alive = std::make_shared<bool>(true);
  TaskScope tasks, page_writers;

  void enter(Phase next) { phase = is_stopping() ? std::max(phase, next) : next; }
  bool is_serving() const { return phase == Phase::serving || phase == Phase::settling; }
  bool is_rejoining() const { return phase >= Phase::rejoining && phase <= Phase::settling; }
  bool is_stopping() const { return phase >= Phase::stopping; }

  Task<Result<std::unique_ptr<LeaseScope>>> new_scope(Duration timeout);
  void begin_to_serve(Phase next);
  Task<void> write_pages_back(fs::InodeNumber inode, std::function<void()> done);
  void fenced(lock::LeaseNumber lease);
  void cannot_write(const Error& error);
  Task<Status> check_not_restored(lock::LeaseNumber lease);
  void rolled_back();
  void evicted(const std::string& why);
  Task<void> end_evicted_lease();
  void give_up(GivenUp reason, std::string why);
  void changes_lost(const std::vector<fs::Author>& authors);
  void report_losses(const std::vector<fs::Loss>& lost_files,
                     const std::vector<fs::Author>& authors, const std::string& why);
  Task<void> end_failed_lease();
  bool has_given_up() const { return given_up != GivenUp::no || is_rolled_back(); }
  bool is_rolled_back() const {
    if (given_up == GivenUp::restored) return true;
    return options.seen_position != nullptr && options.seen_position->is_rolled_back();
  }
  void abandon(lock::LeaseNumber lease, const Error& why);
  Task<void> end_scope();
  Task<void> rejoin();
  Task<bool> join_again();
  Task<void> recover(Mutex::Guard held, bool invalidated_all);
  Task<void> recover_from_death();
  bool open_journal();
  Task<Status> redo();
  void report_lost_calls(const std::vector<fs::LostCall>& calls);
  bool has_calls_to_redo() const { return options.journal && options.journal->has_pending(); }
  Task<void> invalidate_rest(bool invalidated_all);
  Task<void> reclaim_file_locks();
  Task<Status> reclaim(LockHolder holder);
  void lose_file_locks(const LockHolder& holder);
  void give_up_locks_of_lost_stores();
  Task<void> drop_file_locks(lock::FileLock owner);
  Task<void> until_no_scope_calls();
  template <class R>
  Task<R> in_scope(Task<R> call);

  Status check_usable() const;
  Inheritance inheritance_for(lock::LeaseNumber successor) const;
  Task<void> abandon_until_gone(lock::LeaseNumber lease, const char* why);
  Task<void> remove_successor(lock::LeaseNumber successor, std::vector<lock::FileLock> offered);

  bool knows_file_system() const { return scope != nullptr && scope->file_system != nullptr; }
  bool is_needed(lock::LockName name) const;
  std::vector<fs::InodeNumber> lost_files_without_lost_locks() const;
  Invalidation what_to_invalidate(fs::InodeNumber inode, lock::Mode keep) const;

  void granted(lock::LockName name, bool is_intact) override;
  void revoke_begins(lock::LockName name, lock::Mode keep) override;
  Task<void> prepare_release(lock::LockName name, lock::Mode keep) override;
  void revoke_ended(lock::LockName name, lock::Mode keep) override;
  bool may_take(lock::LockName name) override;
  // A redo or a reclaim would take a refusal for a loss.
  bool can_bear_refusals() const override {
    return phase == Phase::serving && !proxy.is_reclaiming();
  }
  void forget_if_unused(lock::LockName inode) override {
    kernel.prune_unused(fs::InodeNumber{inode.number});
  }
  Task<void> suspended(TimePoint deadline) override;
  void resumed() override;
  void lost(std::string_view reason) override;
};

// Keeps `scope` alive during the call, and until its caller waits again.
template <class R>
Task<R> Mount::State::in_scope(Task<R> call) {
  ++scope_calls;
  R result = co_await call;
  --scope_calls;
  scope_call_ended.notify_all();
  co_return result;
}

}  // namespace plumeria::mount
