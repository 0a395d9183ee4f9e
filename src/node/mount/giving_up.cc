// Why a mount ends its lease itself, and why it may never join again.
#include <algorithm>

#include "node/mount/mount_state.h"
#include "runtime/base/log/log.h"
#include "runtime/base/testing/rare.h"
#include "schema/lock/messages.h"
#include "virtual_disk/disk/restore_mark.h"

namespace plumeria::mount {

// A mount that cannot write abandons its lease, so that other mounts can have its locks. Calls then
// fail instead of waiting for a disk that may be broken for good.
void Mount::State::cannot_write(const Error& error) {
  if (error.code == Errc::fenced || error.code == Errc::shut_down || !knows_file_system()) return;
  const lock::LeaseNumber lease = scope->clerk->join_result().lease;
  std::weak_ptr<bool> guard = alive;
  world.executor.post([this, guard, lease, error] {
    if (guard.expired() || !knows_file_system()) return;
    if (scope->clerk->join_result().lease != lease || scope->clerk->status().lost) return;
    rarely<"mount: its lease is abandoned for an error of the disk">();
    disk_error = Error{error.code == Errc::no_space ? Errc::no_space : Errc::io, error.what};
    scope->clerk->declare_lost(absl::StrCat("nothing can be written: ", error.message()));
  });
}

// A restore ends all leases first, so a look under each new lease misses none. If the look fails,
// `lease` is abandoned.
Task<Status> Mount::State::check_not_restored(lock::LeaseNumber lease) {
  const Result<disk::Register> mark = co_await disk.read_register(disk::restore_register);
  if (mark && mark->version == restore_version) co_return Status();
  if (!mark) {
    abandon(lease, mark.error());
    co_return fail(mark.error());
  }
  const std::string why = "the store has gone back in time: it was restored from a snapshot";
  const Error restored = fail_because(Errc::io, why).error();
  abandon(lease, restored);
  log_error(absl::StrCat(options.label, ": ", why, "; ", rolled_back_advice));
  give_up(GivenUp::restored, why);
  co_return fail(restored);
}

// The mount does not join again. Inode numbers and generations that the kernel knows may be given
// to other files of the copy, and open files and working directories would then lead to those.
void Mount::State::rolled_back() {
  rarely<"mount: the store has gone back in time">();
  log_error(absl::StrCat(options.label, ": ", lock::rolled_back_text, "; ", rolled_back_advice));
  give_up(GivenUp::restored, lock::rolled_back_text);
}

// The coordinator repeats the notice, so a mount that does not serve yet can ignore it.
void Mount::State::evicted(const std::string& why) {
  if (!is_serving() || eviction) return;
  log_warning(absl::StrCat(options.label, ": ", why, "; writing back, and giving the lease up"));
  eviction = why;
  tasks.spawn(end_evicted_lease());
}

// Most is written back before calls are paused. If that hangs, the lease runs out instead.
Task<void> Mount::State::end_evicted_lease() {
  const std::uint64_t loss = losses;
  (void)co_await proxy.commit_everything();
  if (loss == losses && !is_stopping()) (void)co_await proxy.pause_and_commit();
  if (loss == losses && !is_stopping()) scope->clerk->declare_lost(*eviction);
}

// Fails every call from now on, also those that wait for the lease.
void Mount::State::give_up(GivenUp reason, std::string why) {
  given_up = std::max(given_up, reason);
  disk_error = Error{Errc::io, why};
  proxy.refuse_all(*disk_error);
  if (knows_file_system()) scope->clerk->declare_lost(std::move(why));
}

// Called for every loss of changes, even if `authors` is empty, because onloss=fail must not depend
// on knowing who made them.
void Mount::State::changes_lost(const std::vector<fs::Author>& authors) {
  if (options.callers != nullptr) options.callers->changes_lost(authors);
  if (!options.fails_after_loss || has_given_up() || phase == Phase::starting) return;
  log_error(absl::StrCat(options.label, ": ", failed_after_loss_text));
  given_up = GivenUp::after_loss;
  disk_error = fail_because(Errc::io, failed_after_loss_text).error();
  proxy.refuse_all(*disk_error);
  if (is_serving()) tasks.spawn(end_failed_lease());
}

// Ends the lease of a mount that has failed after a loss (onloss=fail). It first commits the
// changes of other files, which can still be saved. Ending the lease then invalidates the kernel's
// caches, so that reads fail too.
Task<void> Mount::State::end_failed_lease() {
  // The loss was reported from inside the file system, so let that call return first.
  co_await yield_to(world.executor);
  if (!is_stopping()) (void)co_await proxy.pause_and_commit();
  if (is_serving()) scope->clerk->declare_lost("the mount has failed after a loss");
}

// Asks the lock server to fence the lease and replay its log now, so that other mounts need not
// wait for it to expire. If the message is lost, the lease expires as usual. Requires: nothing that
// was cached under the lease is served any more.
void Mount::State::abandon(lock::LeaseNumber lease, const Error& why) {
  if (given_up == GivenUp::store_gone || is_rolled_back()) return;
  lock::Header header{.lease = lease};
  if (options.seen_position != nullptr) header.position = options.seen_position->get();
  lock::Outbox outbox;
  outbox.add(lock::Abandon{why.message()});
  for (Bytes& bytes : outbox.take(header)) {
    transport.send(lock_server, net::Channel::lock, std::move(bytes));
  }
}

void Mount::store_is_gone(const std::string& why) {
  if (state_->given_up == GivenUp::store_gone) return;
  log_error(absl::StrCat(state_->options.label, ": ", why, "; every call fails; unmount it"));
  state_->give_up(GivenUp::store_gone, why);
}

}  // namespace plumeria::mount
