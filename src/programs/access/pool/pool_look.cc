#include "programs/access/pool/pool_look.h"

#include <absl/strings/str_cat.h>

#include <algorithm>

#include "programs/access/pool/pool_trust.h"
#include "programs/admin/questions.h"
#include "schema/stats/outage.h"
#include "virtual_disk/disk/space.h"

namespace plumeria::access {
namespace {

constexpr Duration coordinator_answer_timeout = 2s;
constexpr Duration usage_timeout = 2s;  // The figures need the monitors, and the rest does not.
constexpr Duration first_look_timeout = 3s;
constexpr Duration beat_look_again = 50ms;

bool names_coordinator(const lock::View& view) {
  return view.coordinator.lease != lock::LeaseNumber{};
}

// Returns whether it has answered as a coordinator.
Result<bool> ask_coordinator(PoolLook& look) {
  const std::string& address = look.approach.whereabouts.view.coordinator.address;
  if (address.empty()) return false;
  Asker asker(look.approach.tls);
  const auto answer = asker.ask(address, admin::AskStatus(), coordinator_answer_timeout);
  if (!answer && asker.has_met_other_version()) {
    return fail_because(Errc::version, absl::StrCat(look.status.store->path,
                                                    ": the coordinator at ", answer.error().what));
  }
  if (!answer || !answer->server) return false;
  look.status.server = answer->server;
  look.status.warnings = answer->warnings;
  look.approach.whereabouts.coordinator = address;
  return true;
}

// Returns whether the view names a coordinator that answers or beats.
Result<bool> find_coordinator(Runtime& runtime, OpenPool& store, PeerRole role, Duration timeout,
                              PoolLook& look) {
  lock::View& view = look.approach.whereabouts.view;
  TRY(view, store.read_view());
  if (!names_coordinator(view)) return false;
  PoolTrust trust(runtime, store);
  TRY_STATUS(trust.load(role));
  TRY(look.approach.tls, trust.identity({}));
  const TimePoint began = runtime.executor.now();
  TRY(bool has_answered, ask_coordinator(look));
  if (has_answered) return true;
  // The coordinator may be dead, or only out of this machine's reach. Its beat tells which.
  const TimePoint until = began + std::min(store.lease_duration() / 4, timeout);
  for (const lock::View seen = view;; runtime.run(sleep_for(runtime.world(), beat_look_again))) {
    TRY(view, store.read_view());
    if (view != seen) break;
    if (runtime.executor.now() >= until) return false;
  }
  if (!names_coordinator(view)) return false;
  TRY(has_answered, ask_coordinator(look));
  if (view.coordinator.address.empty() || has_answered) return true;
  look.status.outage = look.approach.whereabouts.outage =
      stats::diagnose({.is_on_pool = true,
                       .coordinator = view.coordinator.address,
                       .coordinator_silence = runtime.executor.now() - began});
  return true;
}

Result<PoolLook> look_within(Duration timeout, const std::string& url, Context context,
                             PeerRole role) {
  const Duration whole_timeout = std::exchange(context.ceph.timeout, timeout);
  Runtime runtime;
  OpenPool store(runtime, url, Purpose::inspect, context);
  TRY_STATUS(store.open());
  PoolLook look{{.what = "store " + url, .store = admin::StoreReport{url, store.superblock()}}};
  look.status.store->data_pool = stores::data_pool_name(store.disk().store());
  if (const auto usage = runtime.run(store.within(usage_timeout, store.disk().store().usage()))) {
    look.status.store->total = usage->total;
    look.status.store->available = usage->available;
    look.status.space = disk::space_of(*usage);
  }
  TRY(const bool has_coordinator, find_coordinator(runtime, store, role, whole_timeout, look));
  const lock::View& view = look.approach.whereabouts.view;
  look.status.coordinator.emplace(has_coordinator ? admin::coordinator_in(view) : std::nullopt);
  look.status.leases = admin::leases_in(view);
  look.status.scrub =
      store.run_in_time(admin::read_scrub_result(store.disk())).value_or(std::nullopt);
  TRY_STATUS(runtime.run(store.close(/*has_failed=*/false)));
  return look;
}

}  // namespace

// The first attempt is short, because its error names the step that waits, whichever that is.
Result<PoolLook> look_at_pool(const std::string& url, const Context& context, PeerRole role,
                              bool tells) {
  const Duration timeout = context.ceph.timeout, rest = timeout - first_look_timeout;
  if (!tells || rest < first_look_timeout) return look_within(timeout, url, context, role);
  Result<PoolLook> found = look_within(first_look_timeout, url, context, role);
  if (found || found.error().code != Errc::unavailable) return found;
  context.tell(absl::StrCat(found.error().message(), "; trying for another ", rest / 1s, " s"));
  return look_within(rest, url, context, role);
}

}  // namespace plumeria::access
