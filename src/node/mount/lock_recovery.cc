// Taking the file locks of an ended lease again (docs/design/leases.md, "Lost file locks").
#include <set>

#include "file_system/fs/locks.h"
#include "node/mount/mount_state.h"
#include "runtime/base/coro/run_all.h"
#include "runtime/base/log/log.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"
#include "schema/format/inode.h"

namespace plumeria::mount {

namespace {

constexpr std::size_t reclaims_together = 256;

// Errc::stale if the handle's file has been freed. After a success nobody can free it: the inode's
// lock protects an open file until it is revoked, and then its open lock does. The file
// system knows no handle of a directory, but protects one that the kernel has in the same way.
Task<Status> check_still_there(LeaseScope* scope, fs::InodeNumber number, fs::HandleId handle,
                               std::uint64_t cached_generation) {
  if (number == fs::root_inode) co_return Status();
  const fs::Handle* const opened = scope->file_system->find_handle(handle);
  const bool has_handle = opened != nullptr;
  const std::uint64_t generation = has_handle ? opened->generation : cached_generation;
  const lock::LockName name = fs::inode_lock(number);
  CO_TRY(const clerk::Pin pin, co_await scope->clerk->acquire(name, lock::Mode::shared));
  CO_TRY(const cache::BlockRef block,
         co_await scope->cache->get(format::inode_block(raw(number)), name));
  const format::InodeView inode(block.bytes());
  if ((*block).never_written() || inode.is_free() || inode.generation() != generation) {
    co_return fail(Errc::stale);
  }
  if (!has_handle && !inode.is_directory()) co_return fail(Errc::bad_handle);
  co_return Status();
}

}  // namespace

// Takes the file locks of `former_lease` again, while calls wait. If this lease is lost meanwhile,
// the next one starts over.
Task<void> Mount::State::reclaim_file_locks() {
  proxy.set_reclaiming(true);
  const std::uint64_t loss = losses;
  give_up_locks_of_lost_stores();
  std::vector<LockHolder> all = holders.save();
  std::erase_if(all, [](const LockHolder& one) { return one.held.empty(); });
  while (!all.empty()) {
    std::vector<Task<Status>> reclaims;
    for (; !all.empty() && reclaims.size() < reclaims_together; all.pop_back()) {
      reclaims.push_back(reclaim(std::move(all.back())));
    }
    (void)co_await in_scope(run_all(world.executor, std::move(reclaims)));
    if (loss != losses) co_return;
  }
  former_lease = {};
  scope->file_system->adopt_file_locks();
  proxy.set_reclaiming(false);
}

// The coordinator knows a file only by its number, which may have gone to another file meanwhile.
Task<Status> Mount::State::reclaim(LockHolder holder) {
  const fs::InodeNumber inode{holder.owner.inode};
  Status held = co_await check_still_there(scope.get(), inode, holder.handle,
                                           kernel.cached_generation(inode));
  if (!held && held.error().code == Errc::lost) co_return held;
  if (!held || planted(Fault::locks_not_reclaimed)) {
    held = fail(Errc::again);
  } else {
    held = co_await scope->clerk->reclaim_file_locks(former_lease, std::move(holder.held));
  }
  // Its owner may have closed the file during the wait.
  if (!held && held.error().code == Errc::again && holders.find(holder.owner) != nullptr) {
    lose_file_locks(holder);
  }
  co_return held;
}

void Mount::State::lose_file_locks(const LockHolder& holder) {
  rarely<"mount: a file lock is lost">();
  const std::string path = kernel.path_of(fs::InodeNumber{holder.owner.inode});
  log_error(absl::StrCat(kernel.path_below(options.label, path), " lost its file locks; process ",
                         holder.author.process, " can change nothing until it closes the file"));
  holders.apply({LockHolders::lost, holder.owner});
  changes_lost({});
}

// A lock on a file that has lost stores into its mapping may tell others that the mapping is in use
// and therefore sound, as that of SQLite's index does. So it is not kept.
void Mount::State::give_up_locks_of_lost_stores() {
  const std::vector<fs::InodeNumber> lost_files = scope->file_system->lost_files();
  const std::set<fs::InodeNumber> with_lost_changes(lost_files.begin(), lost_files.end());
  for (const LockHolder& one : holders.save()) {
    const fs::InodeNumber inode{one.owner.inode};
    if (one.held.empty() || !one.has_stores || !with_lost_changes.contains(inode)) continue;
    lose_file_locks(one);
    tasks.spawn(drop_file_locks(one.owner));
  }
}

Task<void> Mount::State::drop_file_locks(lock::FileLock owner) {
  (void)co_await proxy.drop_file_locks(fs::InodeNumber{owner.inode}, owner.is_flock, owner.owner);
}

}  // namespace plumeria::mount
