#include "cli/unrecovered_store.h"

#include "access/runtime.h"
#include "cli/store.h"
#include "fsck/scan/superblocks.h"
#include "net/loopback.h"

namespace plumeria::cli {
namespace {

struct NoRecoverer final : lockd::Recoverer {
  Task<Status> recover(lock::LeaseNumber, std::uint32_t) override { co_return fail(Errc::again); }
};

Task<Result<nlohmann::json>> change_in_own_term(lockd::LockServer& locks,
                                                stores::DirectoryStore& disk,
                                                const UnrecoveredChange& change) {
  CO_TRY_STATUS(co_await locks.prepare());
  Result<nlohmann::json> result = co_await change(locks, disk);
  Status ended = co_await locks.stop();
  if (ended && disk.was_clean()) ended = co_await disk.close();
  if (result && !ended) co_return fail(ended.error());
  co_return result;
}

}  // namespace

Result<nlohmann::json> change_unrecovered(const std::string& path,
                                          const UnrecoveredChange& change) {
  Runtime runtime;
  TRY(const std::unique_ptr<stores::DirectoryStore> disk, open_when_free(runtime, path, {}));
  TRY_STATUS(runtime.executor.run_until_done(check_view(*disk)));
  // The rollback that brings a lost superblock back may need the room of a snapshot.
  const auto superblock = runtime.executor.run_until_done(fsck::read_superblock(*disk));
  if (!superblock && superblock.error().code == Errc::version) return fail(superblock.error());
  net::Loopback loopback(runtime.executor);
  NoRecoverer nobody;
  lockd::LockServerOptions options;
  if (superblock) {
    options.lease_duration = std::chrono::milliseconds(superblock->lease_milliseconds);
  }
  lockd::LockServer locks(runtime.world(), loopback.server(), *disk, nobody, options);
  return runtime.executor.run_until_done(change_in_own_term(locks, *disk, change));
}

}  // namespace plumeria::cli
