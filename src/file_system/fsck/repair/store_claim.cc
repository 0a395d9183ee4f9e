#include "file_system/fsck/repair/store_claim.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "lock_service/lockd/election/beat.h"
#include "lock_service/lockd/election/election.h"
#include "lock_service/lockd/election/term.h"
#include "runtime/base/coro/async.h"
#include "schema/lock/lease_clock.h"

namespace plumeria::fsck {
namespace {

// The labels of the mounts and programs whose leases are live.
std::vector<std::string> live_clerks(const lock::View& view) {
  std::vector<std::string> labels;
  for (const lock::LeaseRecord& record : view.leases) {
    const bool is_clerk = !record.is_server && !record.in_process;
    if (is_clerk && record.state == lock::LeaseState::live) labels.push_back(record.label);
  }
  return labels;
}

bool has_live_lease(const lock::View& view) {
  return std::ranges::any_of(view.leases, [](const lock::LeaseRecord& record) {
    return record.state == lock::LeaseState::live;
  });
}

}  // namespace

// Every renewal that was answered was sent before the view last changed. So once the view has stood
// still for a lease duration, all leases have run out.
Task<Result<StoreUse>> observe_use(World world, disk::VirtualDisk& disk) {
  lockd::BeatWatch watch;
  for (;;) {
    CO_TRY(lockd::Sighting seen, co_await lockd::read_view(disk));
    watch.saw(world.clock.now(), seen);
    const Duration lease = seen.view.lease_duration;
    const bool has_clerks = !live_clerks(seen.view).empty();
    const bool is_unused =
        !has_live_lease(seen.view) ||
        watch.stillness() >= (has_clerks ? lease : lockd::stillness_to_claim(lease));
    const bool is_about_to_end =
        seen.view.coordinator.is_provisional && !has_clerks && watch.term_age() < lease + 2s;
    const bool is_in_use = watch.has_moved() && seen.has_coordinator() && !is_about_to_end;
    if (is_unused || is_in_use) co_return StoreUse{!is_unused, std::move(seen.view), seen.version};
    co_await sleep_for(world, lockd::look_interval(lease));
  }
}

Status refuse_if_in_use(const StoreUse& use) {
  if (!use.is_in_use) return {};
  constexpr std::size_t named_max = 5;
  std::vector<std::string> users = live_clerks(use.view);
  if (users.size() > named_max) {
    const std::size_t more = users.size() - named_max;
    users.resize(named_max);
    users.push_back(absl::StrCat(more, " more"));
  }
  const lock::Coordinator& coordinator = use.view.coordinator;
  const lock::LeaseRecord* holder = use.view.find(coordinator.lease);
  if (coordinator.address.empty() && holder != nullptr) {
    users.push_back(holder->label);
  } else if (!coordinator.is_provisional || users.empty()) {
    users.push_back(absl::StrCat("the lock server at ", coordinator.address));
  }
  return fail(Errc::in_use, absl::StrCat("the store is used by ", absl::StrJoin(users, ", "),
                                         " (unmount or stop these first)"));
}

struct StoreClaim::State {
  State(World w, disk::VirtualDisk& d) : world(w), disk(d), term(w, d, [] {}) {}

  World world;
  disk::VirtualDisk& disk;
  std::optional<lockd::Beat> beat;
  lockd::Term term;  // Destroyed first, because its tasks use the beat.
};

StoreClaim::StoreClaim(World world, disk::VirtualDisk& disk)
    : state_(std::make_unique<State>(world, disk)) {}
StoreClaim::~StoreClaim() = default;

Task<Status> StoreClaim::take(StoreUse use, std::string label) {
  State& s = *state_;
  CO_TRY_STATUS(refuse_if_in_use(use));
  const Duration recorded = use.view.lease_duration;
  const Duration lease_duration =
      recorded > Duration::zero() ? recorded : lock::LeaseTerms().duration;
  lockd::Candidacy candidacy{.label = std::move(label)};
  const Status won =
      co_await s.term.win(use.version, std::move(candidacy), lease_duration, /*all_are_gone=*/true);
  if (!won && won.error().code == Errc::mismatch) {
    co_return fail(Errc::in_use, "another process has just begun to use the store");
  }
  CO_TRY_STATUS(won);
  s.beat.emplace(s.world, s.term, lease_duration, lockd::Beat::Handlers());
  s.beat->start();
  for (const lock::LeaseRecord& other : use.view.leases) {
    CO_TRY_STATUS(co_await s.disk.fence(other.lease));
  }
  co_return Status{};
}

Task<Status> StoreClaim::take_alone() {
  return state_->term.begin(Duration::zero(), /*all_are_gone=*/true);
}

lock::LeaseNumber StoreClaim::lease() const { return state_->term.own_lease(); }
const lock::View& StoreClaim::view() const { return state_->term.view(); }
bool StoreClaim::is_deposed() const { return state_->term.is_deposed(); }

Task<Status> StoreClaim::change(std::function<void(lock::View&)> apply) {
  return state_->term.change(std::move(apply));
}

Task<Status> StoreClaim::release() {
  // If this fails, the fence of the lease merely takes longer.
  if (lease() != lock::LeaseNumber::none) (void)co_await state_->disk.unbind(lease());
  CO_TRY_STATUS(co_await state_->term.end());
  co_return Status{};
}

Task<void> StoreClaim::stop_beating() { return state_->term.halt(); }

}  // namespace plumeria::fsck
