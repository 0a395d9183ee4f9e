#include "cli/pool/pool_status.h"

#include <algorithm>
#include <utility>

#include "cli/admin/admin.h"
#include "cli/output/pool_report.h"
#include "cli/pool/ceph_access.h"
#include "cli/pool/pool_store.h"
#include "cli/pool/pool_trust.h"

namespace plumeria::cli {
namespace {

constexpr Duration coordinator_answer_timeout = 2s;
constexpr Duration usage_timeout = 2s;  // The figures need the monitors, and the rest does not.
constexpr Duration beat_look_again = 50ms;

bool names_coordinator(const lock::View& view) {
  return view.coordinator.lease != lock::LeaseNumber{};
}

void ask_coordinator(PoolStatus& status) {
  const std::string& address = status.view.coordinator.address;
  if (address.empty()) return;
  AdminClient client(address, status.tls);
  const auto answer = client.ask({{"ask", "status"}}, coordinator_answer_timeout);
  if (answer && answer->contains("server")) status.server = (*answer)["server"];
}

// Returns the first view that differs from `seen`, or `seen` itself at `until`.
Task<Result<lock::View>> next_view(World world, PoolStore& store, lock::View seen,
                                   TimePoint until) {
  for (;;) {
    CO_TRY(lock::View view, co_await store.read_view());
    if (view != seen || world.clock.now() >= until) co_return view;
    co_await sleep_for(world, beat_look_again);
  }
}

Status find_coordinator(Runtime& runtime, PoolStore& store, PeerRole role, PoolStatus& status) {
  os::RealExecutor& executor = runtime.executor;
  TRY(status.view, executor.run_until_done(store.read_view()));
  if (!names_coordinator(status.view)) return {};
  PoolTrust trust(runtime.world(), store);
  TRY_STATUS(executor.run_until_done(trust.load(role)));
  TRY(status.tls, trust.identity({}));
  const TimePoint until = executor.now() + std::min(store.lease_duration() / 4, store.timeout());
  ask_coordinator(status);
  status.has_coordinator = status.server.has_value();
  if (status.has_coordinator) return {};
  // The coordinator may be dead, or only out of this machine's reach. Its beat tells which.
  const lock::View seen = status.view;
  TRY(status.view, executor.run_until_done(next_view(runtime.world(), store, seen, until)));
  status.has_coordinator = status.view != seen && names_coordinator(status.view);
  if (status.has_coordinator) ask_coordinator(status);
  return {};
}

}  // namespace

Result<PoolStatus> look_at_pool(const std::string& url, PeerRole role) {
  Runtime runtime;
  PoolStore store(runtime, url, ceph_options().timeout);
  TRY_STATUS(runtime.executor.run_until_done(store.open()));
  const Result<disk::Usage> usage =
      runtime.executor.run_until_done(store.within(usage_timeout, store.disk().store().usage()));
  PoolStatus status;
  status.store = pool_store_report(url, store.superblock(), usage ? &*usage : nullptr);
  if (usage) status.space = disk::space_of(*usage);
  TRY_STATUS(find_coordinator(runtime, store, role, status));
  runtime.executor.run_until_done(store.close());
  return status;
}

}  // namespace plumeria::cli
