#include "access/pool/pool_status.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "access/pool/ceph_access.h"
#include "access/pool/open_pool.h"
#include "access/pool/pool_trust.h"
#include "admin/server.h"
#include "cli/output/pool_report.h"
#include "json/json.h"

namespace plumeria::cli {
namespace {

constexpr Duration coordinator_answer_timeout = 2s;
constexpr Duration usage_timeout = 2s;  // The figures need the monitors, and the rest does not.
constexpr Duration first_look_timeout = 3s;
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
  if (answer) status.warnings = codec::member<std::vector<std::string>>(*answer, "warnings");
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
  const TimePoint began = executor.now();
  const TimePoint until = began + std::min(store.lease_duration() / 4, ceph_options().timeout);
  ask_coordinator(status);
  status.has_coordinator = status.server.has_value();
  if (status.has_coordinator) return {};
  // The coordinator may be dead, or only out of this machine's reach. Its beat tells which.
  const lock::View seen = status.view;
  TRY(status.view, executor.run_until_done(next_view(runtime.world(), store, seen, until)));
  status.has_coordinator = status.view != seen && names_coordinator(status.view);
  const std::string& address = status.view.coordinator.address;
  if (!status.has_coordinator || address.empty()) return {};
  ask_coordinator(status);
  if (status.server) return {};
  status.outage = stats::diagnose(
      {.is_on_pool = true, .coordinator = address, .coordinator_silence = executor.now() - began});
  return {};
}

Result<PoolStatus> look_within(Duration timeout, const std::string& url, PeerRole role) {
  Runtime runtime;
  PoolStore store(runtime, url, timeout);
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

}  // namespace

// The first attempt is short, because its error names the step that waits, whichever that is.
Result<PoolStatus> look_at_pool(const std::string& url, PeerRole role, const Tell& tell) {
  const Duration timeout = ceph_options().timeout, rest = timeout - first_look_timeout;
  if (!tell || rest < first_look_timeout) return look_within(timeout, url, role);
  Result<PoolStatus> found = look_within(first_look_timeout, url, role);
  if (found || found.error().code != Errc::unavailable) return found;
  tell(absl::StrCat(found.error().message(), "; trying for another ", rest / 1s, " s"));
  return look_within(rest, url, role);
}

}  // namespace plumeria::cli
