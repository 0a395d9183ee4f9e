#include "lock_service/lockd/election/term.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::lockd {

using lock::LeaseRecord;
using lock::LeaseState;
using lock::View;

namespace {

constexpr int claims_max = 10;

// Turns `view` into that of the next epoch, and returns the lease of its coordinator.
LeaseNumber succeed(View& view, std::string label, Duration lease_duration, bool all_are_gone) {
  view.epoch = lock::Epoch{raw(view.epoch) + 1};
  view.lease_duration = std::max(view.lease_duration, lease_duration);
  // Expire the leases that nobody may rely on any more.
  for (LeaseRecord& record : view.leases) {
    if (all_are_gone || record.is_server || record.in_process) {
      if (record.state == LeaseState::live) record.state = LeaseState::expired;
    }
  }
  LeaseRecord self;
  self.is_server = true;
  self.label = std::move(label);
  return view.add(std::move(self)).lease;
}

}  // namespace

Task<Result<Sighting>> read_view(disk::VirtualDisk& disk) {
  CO_TRY(const disk::Register found, co_await disk.read_register(lock::view_register));
  if (found.version == 0) co_return Sighting{};
  CO_TRY(View view, lock::decode_view(found.value));
  co_return Sighting{found.version, std::move(view)};
}

Term::Term(World world, disk::VirtualDisk& disk, Callback on_end)
    : world_(world),
      disk_(disk),
      on_end_(std::move(on_end)),
      changing_(world.executor),
      fencing_(world.executor),
      wake_(world.executor),
      task_ended_(world.executor) {}

// ---- The beginning of a term ----

Task<Result<View>> Term::read() {
  CO_TRY(Sighting found, co_await read_view(disk_));
  version_ = found.version;
  co_return std::move(found.view);
}

// Writes the first view of this term, if the register is still as it was last read. A number that
// two servers try at once, or one tries twice, is recorded for one of them only. So the loser must
// not fence it.
Task<Status> Term::enter(View next, LeaseNumber own) {
  CO_TRY_STATUS(co_await disk_.admit(own));
  Bytes bytes = lock::encode_view(next);
  CO_TRY(version_,
         co_await disk_.write_register(lock::view_register, version_, std::move(bytes), own));
  view_ = std::move(next);
  own_ = own;
  co_return Status{};
}

// One attempt to become the server of a new epoch.
Task<Status> Term::claim(Duration lease_duration, bool all_are_gone, bool& claimed) {
  CO_TRY(View next, co_await read());
  const LeaseNumber own = succeed(next, "lock server", lease_duration, all_are_gone);
  const Status entered = co_await enter(std::move(next), own);
  claimed = entered.has_value();
  co_return claimed || entered.error().code == Errc::mismatch ? Status{} : entered;
}

Task<Status> Term::win(std::uint64_t version, Candidacy candidacy, Duration lease_duration,
                       bool all_are_gone) {
  const Error lost_race{Errc::mismatch, "register view: another process has changed it"};
  CO_TRY(View next, co_await read());
  if (version_ != version) co_return fail(lost_race);
  const LeaseNumber own = succeed(next, candidacy.label, lease_duration, all_are_gone);
  const bool inherits = std::ranges::any_of(next.leases, [own](const LeaseRecord& record) {
    return record.lease != own && record.state == LeaseState::live;
  });
  if (!inherits) next.lease_duration = lease_duration;
  store_clock_.inherit(next.coordinator.beat);
  next.coordinator = {candidacy.address, store_clock_.now(), candidacy.is_provisional, own};
  const Status entered = co_await enter(std::move(next), own);
  is_elected_ = entered.has_value();
  if (entered || entered.error().code != Errc::fenced) co_return entered;
  // Meanwhile the number has gone to another process, whose lease has already ended.
  CO_TRY_STATUS(co_await read());
  if (version_ != version) co_return fail(lost_race);
  co_return fail(Errc::corrupt, absl::StrCat("register view: its next lease, ", raw(own),
                                             ", is refused; is the store being removed?"));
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

Task<Status> Term::fence_predecessors() {
  const Mutex::Guard guard = co_await fencing_.lock();
  std::vector<LeaseNumber> former;
  for (const LeaseRecord& record : view_.leases) {
    if (record.is_server && record.lease != own_) former.push_back(record.lease);
  }
  if (former.empty()) co_return Status{};
  for (const LeaseNumber lease : former) CO_TRY_STATUS(co_await disk_.fence(lease));
  Change forget = [former](View& next) {
    for (const LeaseNumber lease : former) next.remove(lease);
  };
  co_return co_await change(std::move(forget));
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
    if (is_elected_) next.coordinator.beat = store_clock_.now();
    if (!is_elected_ && next == view_) co_return Status{};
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
    if (written.error().code == Errc::fenced) {  // Only a successor fences a coordinator.
      depose();
      continue;
    }
    if (written.error().code != Errc::mismatch) co_return fail(written.error());
    // The register was changed by our own write, whose acknowledgement was lost, or by a successor.
    CO_TRY(View found, co_await read());
    if (!is_ours(found)) {
      depose();
    } else {
      view_ = std::move(found);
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
  log_line(is_elected_ ? Severity::warning : Severity::error,
           absl::StrCat("lock server of epoch ", raw(view_.epoch),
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

void Term::stop() {
  if (std::exchange(stopped_, true)) return;
  on_end_();
  wake_.notify_all();
}

Task<void> Term::halt() {
  stop();
  while (tasks_.running() > 0) co_await task_ended_.next();
}

Task<Status> Term::end() {
  stop();
  if (is_elected_) {
    // The tasks may take long. The lease stays in the view meanwhile, so a successor fences it. If
    // this change fails, the successor waits for the beat instead.
    Change resign = [](View& next) { next.coordinator = {.beat = next.coordinator.beat}; };
    (void)co_await change(std::move(resign));
  }
  co_await halt();
  if (own_ == LeaseNumber::none || deposed_) co_return Status{};
  Change forget = [own = own_](View& next) { next.remove(own); };
  Task<Status> changing = change(std::move(forget));
  Status status = co_await changing;
  if (is_elected_ && deposed_) co_return Status{};
  if (!status) co_return status;
  Task<Status> fencing = disk_.fence(own_);
  status = co_await fencing;
  co_return status;
}

}  // namespace plumeria::lockd
