#include "cli/store.h"

#include <utility>

#include "base/coro/async.h"
#include "format/layout.h"
#include "fsck/scan/superblocks.h"
#include "lock/server_end.h"
#include "lock/view.h"
#include "store/directory/control_files.h"

namespace plumeria::cli {

// The first lease is recorded in the view before it writes anything and before it is fenced. So a
// store that shows signs of use must have a view.
Task<Status> check_view(stores::DirectoryStore& disk) {
  CO_TRY(const disk::Register view, co_await disk.read_register(lock::view_register));
  CO_TRY(const disk::Register end, co_await disk.read_register(lock::server_end_register));
  const bool was_used = end.version > 0 || disk.is_fenced(lock::LeaseNumber{1});
  if (view.version > 0 || !was_used) co_return Status();
  if (disk.was_clean()) (void)co_await disk.close();  // It stays as it was found.
  co_return fail(Errc::corrupt, disk.path() + "/registers/view (missing)");
}

namespace {

constexpr Duration holder_timeout = 300ms;  // for a holder to announce that it is exiting
constexpr Duration exit_timeout = 60s;      // for an exiting holder to finish writing
constexpr Duration store_look_again = 10ms;

}  // namespace

Result<std::unique_ptr<stores::DirectoryStore>> open_when_free(
    Runtime& runtime, const std::string& path, const stores::DirectoryStore::Options& options) {
  const TimePoint begun = runtime.executor.now();
  for (;;) {
    auto store = stores::DirectoryStore::open(runtime.executor, runtime.pool, path, options);
    if (store || store.error().code != Errc::in_use) return store;
    const bool ends = store.error().what.find(stores::ending_mark) != std::string::npos;
    const Duration waited = runtime.executor.now() - begun;
    if (waited > (ends ? exit_timeout : holder_timeout)) return store;
    runtime.executor.run_until_done(sleep_for(runtime.world(), store_look_again));
  }
}

Result<OpenStore> open_store(Runtime& runtime, const std::string& path, bool read_only,
                             bool had_broken) {
  OpenStore store;
  TRY(store.disk,
      open_when_free(runtime, path, {.read_only = read_only, .had_broken = had_broken}));
  TRY_STATUS(runtime.executor.run_until_done(check_view(*store.disk)));
  auto superblock = runtime.executor.run_until_done(fsck::read_superblock(*store.disk));
  if (!superblock) {
    Error error = superblock.error();
    error.what = path + (error.what.empty() ? "" : ": " + error.what);
    return fail(std::move(error));
  }
  store.superblock = *superblock;
  return store;
}

}  // namespace plumeria::cli
