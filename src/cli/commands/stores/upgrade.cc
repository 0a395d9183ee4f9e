// plumeria upgrade STORE
#include <cstdio>

#include "access/pool/ceph_access.h"
#include "access/pool/open_pool.h"
#include "cli/admin/snapshot_place.h"
#include "cli/command.h"
#include "cli/store.h"
#include "os/process/this_process.h"

namespace plumeria::cli {
namespace {

// The claim deposes a coordinator that is only paused, and ends every lease that was granted under
// the shared authority.
Task<Result<bool>> upgrade_pool(World world, PoolStore& store) {
  CO_TRY_STATUS(co_await store.open_disk());
  CO_TRY_STATUS(co_await store.check_may_coordinate());
  CO_TRY(const PoolStore::Secrets secrets, co_await store.secrets());
  if (!secrets.shared_authority) co_return false;
  CO_TRY(fsck::StoreUse use, co_await store.observe_unused());
  fsck::StoreClaim claim(world, store.disk());
  Status upgraded = co_await claim.take(std::move(use), os::process_label("upgrade"));
  if (upgraded) upgraded = co_await store.upgrade();
  const Status released = co_await claim.release();
  CO_TRY_STATUS(upgraded);
  CO_TRY_STATUS(released);
  co_return true;
}

// Returns whether there was anything to do.
Result<bool> upgrade_store(const std::string& named) {
  TRY(const Target target, resolve_store(named));
  TRY(const SnapshotPlace place, find_snapshot_place(target.text));
  Runtime runtime;
  if (place.kind == SnapshotPlace::Kind::unused_store) {
    TRY_STATUS(open_store(runtime, place.text, /*read_only=*/true));
  }
  if (place.kind != SnapshotPlace::Kind::pool) return false;
  PoolStore store(runtime, place.text, ceph_options().timeout);
  return runtime.executor.run_until_done(upgrade_pool(runtime.world(), store));
}

Exit run_upgrade(const std::string& store) {
  const Result<bool> has_changed = upgrade_store(store);
  if (!has_changed) return complain(has_changed.error());
  std::printf(
      "%s is %s\n", store.c_str(),
      *has_changed ? "upgraded; issue the certificates of its programs anew" : "up to date");
  return Exit::ok;
}

}  // namespace

void add_upgrade(CLI::App& app, Exit& exit) {
  auto store = std::make_shared<std::string>();
  CLI::App* command =
      app.add_subcommand("upgrade", "Bring a store that an earlier version has made up to date");
  command->footer(
      "On a pool this confines read-only Ceph keys to reading. Nobody may use the store "
      "meanwhile,\n"
      "and earlier versions cannot mount it afterwards. If it is interrupted, run it again.\n"
      "  plumeria upgrade rados://plumeria/home\n" +
      exit_codes());
  command->add_option("STORE", *store, "its directory, or rados://POOL/NAME")
      ->required()
      ->check(not_empty())
      ->type_name("");
  add_ceph_options(*command);
  command->callback([store, &exit] { exit = run_upgrade(*store); });
}

}  // namespace plumeria::cli
