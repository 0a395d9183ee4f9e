#include "lockd/term.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/number.h"
#include "base/rare.h"

namespace plumeria::lockd {

using lock::LeaseRecord;
using lock::LeaseState;
using lock::View;

namespace {

constexpr int claims_max = 10;

}  // namespace

Term::Term(World world, disk::VirtualDisk& disk, Callback on_end)
    : world_(world),
      disk_(disk),
      on_end_(std::move(on_end)),
      changing_(world.executor),
      wake_(world.executor),
      task_ended_(world.executor) {}

// ---- The beginning of a term ----

Task<Result<View>> Term::read() {
  Task<Result<disk::Register>> reading = disk_.read_register(lock::view_register);
  Result<disk::Register> found = co_await reading;
  if (!found) co_return fail(found.error());
  version_ = found->version;
  if (found->version == 0) co_return View{};
  co_return lock::decode_view(found->value);
}

// One attempt to become the server of a new epoch.
Task<Status> Term::claim(Duration lease_duration, bool all_are_gone, bool& claimed) {
  Task<Result<View>> reading = read();
  Result<View> found = co_await reading;
  if (!found) co_return fail(found.error());
  View next = *found;
  next.epoch = lock::Epoch{raw(next.epoch) + 1};
  next.lease_duration = std::max(next.lease_duration, lease_duration);
  // Expire the leases that surely have no living owner.
  for (LeaseRecord& record : next.leases) {
    if (all_are_gone || record.is_server || record.in_process) {
      if (record.state == LeaseState::live) record.state = LeaseState::expired;
    }
  }
  LeaseRecord self;
  self.is_server = true;
  self.label = "lock server";
  const LeaseNumber lease = next.add(self).lease;
  // A number that two servers try at once, or one tries twice, is recorded for one of them only.
  Task<Status> admitting = disk_.admit(lease);
  Status admitted = co_await admitting;
  if (!admitted) co_return admitted;
  Task<Result<std::uint64_t>> writing =
      disk_.write_register(lock::view_register, version_, lock::encode_view(next), lease);
  Result<std::uint64_t> written = co_await writing;
  if (!written && written.error().code == Errc::mismatch) co_return Status{};
  if (!written) co_return fail(written.error());
  view_ = std::move(next);
  version_ = *written;
  own_ = lease;
  claimed = true;
  co_return Status{};
}

Task<Status> Term::begin(Duration lease_duration, bool all_are_gone) {
  bool claimed = false;
  for (int attempt = 0; !claimed; ++attempt) {
    if (attempt == claims_max) {
      co_return fail(Errc::in_use, "register view: other lock servers keep changing it");
    }
    Task<Status> trying = claim(lease_duration, all_are_gone, claimed);
    Status status = co_await trying;
    if (!status) co_return status;
  }
  Task<Status> fencing = fence_the_dead();
  Status status = co_await fencing;
  co_return status;
}

// Former servers have no log, so they are gone once fenced. Other leases wait for their replay.
Task<Status> Term::fence_the_dead() {
  std::vector<LeaseNumber> dead, servers;
  for (const LeaseRecord& record : view_.leases) {
    if (record.state == LeaseState::live) continue;
    dead.push_back(record.lease);
    if (record.is_server) servers.push_back(record.lease);
  }
  for (LeaseNumber lease : dead) {
    Task<Status> fencing = disk_.fence(lease);
    Status fenced = co_await fencing;
    if (!fenced) co_return fenced;
  }
  Change forget = [servers](View& next) {
    for (LeaseNumber lease : servers) next.remove(lease);
  };
  Task<Status> changing = change(std::move(forget));
  Status status = co_await changing;
  co_return status;
}

// ---- The view ----

std::string Term::describe(LeaseNumber lease) const {
  return absl::StrCat("lease ", raw(lease), " (", view_.find(lease)->label, ")");
}

Task<Status> Term::change(Change apply) {
  if (waiting_ == nullptr) waiting_ = std::make_shared<Batch>();
  const std::shared_ptr<Batch> batch = waiting_;
  batch->changes.push_back(std::move(apply));
  Task<Mutex::Guard> locking = changing_.lock();
  Mutex::Guard guard = co_await locking;
  if (batch == waiting_) {
    waiting_ = nullptr;
    if (batch->changes.size() > 1) rarely<"lock server: changes of the view go together">();
    Task<Status> writing = write(*batch);
    batch->result = co_await writing;
  }
  co_return batch->result.value();
}

Task<Status> Term::write(Batch& batch) {
  for (;;) {
    if (deposed_) co_return fail(Errc::lost, "lock server: another one has taken over");
    View next = view_;
    for (Change& apply : batch.changes) apply(next);
    if (next == view_) co_return Status{};
    Bytes bytes = lock::encode_view(next);
    if (bytes.size() > disk::register_size_max) {
      co_return fail(Errc::no_space, "register view: too many leases");
    }
    Task<Result<std::uint64_t>> writing =
        disk_.write_register(lock::view_register, version_, std::move(bytes), own_);
    Result<std::uint64_t> written = co_await writing;
    if (written) {
      view_ = std::move(next);
      version_ = *written;
      co_return Status{};
    }
    if (written.error().code != Errc::mismatch) co_return fail(written.error());
    // The register was changed by our own write, whose acknowledgement was lost, or by a successor.
    Task<Result<View>> reading = read();
    Result<View> found = co_await reading;
    if (!found) co_return fail(found.error());
    if (!is_ours(*found)) {
      depose();
    } else {
      view_ = std::move(*found);
    }
  }
}

// ---- The end of a term ----

// A successor begins by ending our lease.
bool Term::is_ours(const View& found) const {
  const LeaseRecord* record = found.find(own_);
  return record != nullptr && record->state == LeaseState::live;
}

void Term::depose() {
  if (deposed_) return;
  deposed_ = true;
  on_end_();
  log_error(absl::StrCat("lock server of epoch ", raw(view_.epoch),
                         ": another one has taken over; this one serves no more"));
  wake_.notify_all();
}

void Term::check() { spawn(compare()); }

Task<void> Term::compare() {
  Task<Mutex::Guard> locking = changing_.lock();
  Mutex::Guard guard = co_await locking;
  Task<Result<disk::Register>> reading = disk_.read_register(lock::view_register);
  Result<disk::Register> found = co_await reading;
  if (!found || found->version == version_) co_return;
  Result<View> newest = lock::decode_view(found->value);
  if (newest && !is_ours(*newest)) depose();
}

// The task signals the event just before it ends, and the waiter resumes only after that.
Task<void> Term::run(Task<void> task) {
  co_await task;
  task_ended_.notify_all();
}

Task<void> Term::pause(Duration duration) {
  if (is_over()) co_return;
  std::weak_ptr<bool> guard = alive_;
  const TimerId until = world_.executor.at(world_.clock.now() + duration, [this, guard] {
    if (!guard.expired()) wake_.notify_all();
  });
  co_await wake_.next();
  world_.executor.cancel(until);
}

Task<Status> Term::end() {
  stopped_ = true;
  on_end_();
  wake_.notify_all();
  while (tasks_.running() > 0) co_await task_ended_.next();
  if (own_ == LeaseNumber::none || deposed_) co_return Status{};
  Change forget = [own = own_](View& next) { next.remove(own); };
  Task<Status> changing = change(std::move(forget));
  Status status = co_await changing;
  if (!status) co_return status;
  Task<Status> fencing = disk_.fence(own_);
  status = co_await fencing;
  co_return status;
}

}  // namespace plumeria::lockd
