#include "programs/access/offline_upgrade.h"

#include <absl/strings/str_cat.h>

#include <algorithm>

#include "file_system/fsck/upgrade/offline_upgrade.h"
#include "lock_service/lockd/election/term.h"

namespace plumeria::access {
namespace {

enum class UpgradeNeed : std::uint8_t { none, of_old_files, of_old_files_in_use, of_old_release };

// Writes nothing.
Result<UpgradeNeed> need_of(Store& store) {
  Runtime runtime;
  Result<std::unique_ptr<OpenStore>> opened = store.open(runtime, Purpose::inspect);
  if (!opened && opened.error().code == Errc::in_use) {
    return fail_because(Errc::in_use, opened.error().message() + "; unmount or stop that first");
  }
  TRY(const std::unique_ptr<OpenStore> open, std::move(opened));
  const Result<lockd::Sighting> seen = runtime.run(lockd::read_view(open->disk()));
  TRY_STATUS(runtime.run(open->close(/*has_failed=*/false)));
  if (!seen) return fail(open->named(seen.error()));
  if (seen->view.release < previous_release) return UpgradeNeed::of_old_release;
  if (!fsck::may_have_old_files(open->superblock())) return UpgradeNeed::none;
  // Old files are no reason to end the lease of a mount that waits for its server.
  const bool is_used = std::ranges::any_of(seen->view.leases, [](const lock::LeaseRecord& record) {
    return record.is_of_live_clerk() && !record.in_process;
  });
  return is_used ? UpgradeNeed::of_old_files_in_use : UpgradeNeed::of_old_files;
}

Result<OfflineOutcome> upgrade_alone(Store& store) {
  Runtime runtime;
  TRY(const std::unique_ptr<OpenStore> open, store.open(runtime, Purpose::upgrade));
  fsck::OfflineUpgrade upgrade(runtime.world(), open->disk(), open->superblock(), open->is_shared(),
                               store.context().tell);
  const Result<bool> is_replaced =
      runtime.run(upgrade.begin()).and_then([&] { return open->replace_shared_authority(); });
  const Status done = runtime.run(upgrade.finish(is_replaced.transform([](bool) {})));
  const Status closed = runtime.run(open->close(/*has_failed=*/!done));
  if (!done && done.error().code == Errc::corrupt) {
    return fail_because(Errc::corrupt, absl::StrCat(store.name(), ": ", done.error().message(),
                                                    "; run `plumeria fsck --repair ", store.name(),
                                                    "`, and then this command again"));
  }
  if (!done) return fail(open->named(done.error()));
  TRY_STATUS(closed);
  return OfflineOutcome{.has_changed = true, .has_new_authority = *is_replaced};
}

}  // namespace

Result<OfflineOutcome> upgrade_offline(Store& store) {
  const Location::Kind kind = store.location().kind;
  if (kind != Location::Kind::directory && kind != Location::Kind::pool) return OfflineOutcome();
  TRY(const UpgradeNeed need, need_of(store));
  if (need == UpgradeNeed::none) return OfflineOutcome();
  if (need == UpgradeNeed::of_old_release) return upgrade_alone(store);
  if (need == UpgradeNeed::of_old_files) {
    Result<OfflineOutcome> outcome = upgrade_alone(store);
    if (outcome || outcome.error().code != Errc::in_use) return outcome;
  }
  store.context().tell(store.name() +
                       " may have files of release 1.1 or earlier; they are brought up to date "
                       "when this command is run while nobody uses the store");
  return OfflineOutcome();
}

}  // namespace plumeria::access
