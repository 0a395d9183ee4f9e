// From the loss of a lease until the next one serves (docs/design/leases.md, "A lost lease").
#include <algorithm>
#include <set>

#include "node/mount/mount_state.h"
#include "runtime/base/check.h"
#include "runtime/base/log/log.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::mount {

namespace {

// How long the kernel is given to invalidate its caches once the lease is lost.
constexpr Duration invalidation_timeout = 2s;
// The timeout of one attempt to join again while the disk is broken. It is short because an unmount
// waits for the attempt.
constexpr Duration join_on_broken_disk = 1s;
constexpr Duration join_pause_max = 16s;  // between two attempts

}  // namespace

Task<void> Mount::State::suspended(TimePoint deadline) {
  log_warning(absl::StrCat(options.label, ": the lease cannot be renewed; calls wait"));
  proxy.mapped_writes().set_nonblocking(true);
  if (knows_file_system()) scope->file_system->locks_changed();
  (void)co_await kernel.invalidate_all(deadline);
}

void Mount::State::resumed() {
  log_info(absl::StrCat(options.label, ": the lease is renewed"));
  proxy.mapped_writes().set_nonblocking(false);
  if (is_serving()) kernel.catch_up();
}

void Mount::State::lost(std::string_view reason) {
  log_error(absl::StrCat(options.label, ": the lease is lost (", std::string(reason), ")"));
  proxy.mapped_writes().set_nonblocking(false);
  if (!knows_file_system()) return;
  ++losses;
  proxy.serve_from(nullptr);
  if (disk_error) proxy.refuse_all(*disk_error);
  proxy.refuse_mapped();
  scope->file_system->lose();
  // If the lease is lost before its file system serves, start() or recover() deals with that.
  if (!is_serving()) return;
  enter(Phase::rejoining);
  tasks.spawn(rejoin());
}

// The disk knows first that a lease is over if the lock server's message is lost or late.
void Mount::State::fenced(lock::LeaseNumber lease) {
  std::weak_ptr<bool> guard = alive;
  world.executor.post([this, guard, lease] {
    if (guard.expired() || !knows_file_system()) return;
    if (scope->clerk->join_result().lease != lease) return;
    if (scope->clerk->usable()) rarely<"mount: the disk's fence is noticed first">();
    scope->clerk->declare_lost("the disk refuses it");
  });
}

// Tells people and processes what the end of a lease has taken. `why` is for the log.
void Mount::State::report_losses(const std::vector<fs::Loss>& lost_files,
                                 const std::vector<fs::Author>& authors, const std::string& why) {
  for (const fs::Loss& lost : lost_files) {
    if (lost.of_changes) lost_paths.report(lost.inode, why);
  }
  if (std::ranges::any_of(lost_files, &fs::Loss::of_changes) || !authors.empty())
    changes_lost(authors);
}

// Destroys the parts of a lease that is over. The disk must also discard the writes that it retains
// for resending under that lease, or they would fail every later flush.
Task<void> Mount::State::end_scope() {
  CHECK(knows_file_system());
  co_await scope->log->drain_writes();
  CHECK(!is_serving());
  CHECK(scope_calls == 0);
  earlier_losses_of_changes += scope->file_system->losses_noted();
  const lock::LeaseNumber lease = scope->clerk->join_result().lease;
  proxy.recorder().set_feed(nullptr);
  scope.reset();
  disk.forget(lease);
}

// Returns true when `scope` has a file system that is ready to serve, and false if the mount stops
// or gives up before that.
Task<bool> Mount::State::join_again() {
  std::string complaint;
  Duration pause = 1s;
  // A mount that is stopping tries once more, for the sake of its journal.
  for (bool must_try = has_calls_to_redo(); (!is_stopping() || must_try) && !has_given_up();
       must_try = false) {
    auto fresh = co_await new_scope(disk_error ? join_on_broken_disk : options.join_timeout);
    CHECK(scope == nullptr);
    if (fresh) {
      scope = std::move(*fresh);
      Status started = co_await scope->file_system->start();
      if (started && (scope->clerk->status().lost || has_given_up()))
        started = fail(Errc::lost, "the new lease");
      if (started) co_return true;
      log_error(absl::StrCat(options.label, ": ", started.error().message()));
      scope->file_system->lose();
      co_await scope->file_system->wait_for_tasks();
      co_await scope->clerk->wait_for_handler();
      co_await end_scope();
    } else if (const std::string why = fresh.error().message(); why != complaint) {
      log_error(absl::StrCat(options.label, ": cannot join again: ", why));
      complaint = why;
    }
    if (!fresh && fresh.error().code == Errc::not_permitted) {
      disk_error = Error{Errc::io, fresh.error().what};
      proxy.refuse_all(*disk_error);
    }
    // Each attempt may take a log slot that cannot be recovered before the disk works.
    for (Duration waited{}; waited < pause && !is_stopping(); waited += 1s) {
      co_await sleep_for(world, 1s);
    }
    if (disk_error) pause = std::min(2 * pause, join_pause_max);
  }
  co_return false;
}

// Saves the open handles and the list of lost files from the lost lease, and continues under a new
// lease.
Task<void> Mount::State::rejoin() {
  std::optional<Mutex::Guard> guard = co_await joining.lock();
  CHECK(knows_file_system());
  (void)co_await kernel.invalidate_all(world.clock.now() + invalidation_timeout);
  // The clerk that reports the loss may still be on the stack, and this function destroys it.
  co_await yield_to(world.executor);
  co_await proxy.drained();
  co_await until_no_scope_calls();
  const lock::LeaseNumber lease = scope->clerk->join_result().lease;
  if (former_lease == lock::LeaseNumber::none) former_lease = lease;
  std::vector<fs::Handle> handles = scope->file_system->handles();
  // What the journal has is lost only if its redo says so, or never comes.
  const bool will_redo = options.journal != nullptr && !has_given_up();
  const std::vector<fs::Loss> lost_files =
      will_redo ? scope->file_system->earlier_losses() : scope->file_system->losses();
  const std::optional<Errc> unsynced_loss = scope->file_system->unsynced_loss();
  if (!will_redo) {
    report_losses(lost_files, scope->file_system->authors_at_risk(),
                  absl::StrCat("lease ", raw(lease), " has ended"));
  }
  co_await scope->file_system->wait_for_tasks();
  co_await scope->clerk->wait_for_handler();
  // Invalidate again: the replies to the last calls have entered the kernel's cache since.
  const bool invalidated_all =
      co_await kernel.invalidate_all(world.clock.now() + invalidation_timeout);
  if (disk_error && invalidated_all) abandon(lease, *disk_error);
  if (eviction && invalidated_all) abandon(lease, fail_because(Errc::lost, *eviction).error());
  eviction.reset();
  co_await end_scope();
  if (!co_await join_again()) {
    guard.reset();
    co_return co_await invalidate_rest(invalidated_all);
  }
  if (will_redo) {
    scope->file_system->inherit(handles, lost_files, unsynced_loss);  // They are counted already.
    scope->file_system->adopt({}, {}, {});
  } else {
    scope->file_system->adopt(handles, lost_files, unsynced_loss);
  }
  ++rejoins;
  enter(Phase::redoing);
  co_await recover(*std::move(guard), invalidated_all);
}

// Redoes the journal under the lease of `scope`, which has adopted the handles, and then serves.
Task<void> Mount::State::recover(Mutex::Guard held, bool invalidated_all) {
  fs::FileSystem& file_system = *scope->file_system;
  proxy.will_serve_from(file_system);
  std::optional guard(std::move(held));
  const Status redone = co_await redo();
  for (std::set<fs::HandleId> released; !(released = proxy.take_released()).empty();) {
    for (const fs::HandleId handle : released) (void)co_await file_system.release(handle);
  }
  if (!redone || scope->clerk->status().lost) {
    rarely<"mount: the lease is lost during a redo">();
    scope->clerk->declare_lost("the journal could not be redone under it");
    if (is_stopping()) co_return;
    enter(Phase::rejoining);
    co_return tasks.spawn(rejoin());
  }
  for (fs::InodeNumber inode : proxy.take_refused()) file_system.note_lost(inode);
  log_warning(absl::StrCat(options.label, ": joined again with a new lease; ",
                           file_system.lost_files().size(), " open files lost changes"));
  const bool has_failed = has_given_up();  // for a loss that the redo has found
  if (!has_failed) disk_error.reset();
  proxy.set_reclaiming(true);
  begin_to_serve(Phase::settling);
  guard.reset();
  if (has_failed) co_return give_up(given_up, disk_error->what);
  tasks.spawn(reclaim_file_locks());
  if (rejoins > 0) file_system.readmit_writers();
  if (rejoins > 0) kernel.catch_up();  // A successor has begun that at its start.
  co_await invalidate_rest(invalidated_all);
}

// Finishes invalidating the kernel's cache. A page may have been waiting for a request that only
// the new file system can answer, and dirty pages may be queued behind it.
Task<void> Mount::State::invalidate_rest(bool invalidated_all) {
  const std::uint64_t loss = losses;
  while (!invalidated_all && loss == losses && !is_stopping()) {
    rarely<"mount: the kernel invalidates late after a lost lease">();
    invalidated_all = co_await kernel.invalidate_all(world.clock.now() + invalidation_timeout);
  }
  if (loss != losses || is_stopping() || has_given_up()) co_return;
  give_up_locks_of_lost_stores();  // The kernel may have written pages back only now.
  proxy.accept_mapped();
  enter(Phase::serving);
}

}  // namespace plumeria::mount
