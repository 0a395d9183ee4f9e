#include "file_system/fs/namespace/upgrade_walk.h"

#include <absl/container/btree_set.h>
#include <absl/strings/str_cat.h>
#include <sys/stat.h>

#include "runtime/base/log/log.h"

namespace plumeria::fs {
namespace {

constexpr std::size_t files_visited_together = 64;

// Awaits `visit`. If that fails because of damage, it logs a warning and succeeds.
Task<Status> unless_damaged(InodeNumber inode, Task<Status> visit) {
  const Status done = co_await visit;
  if (done || (done.error().code != Errc::io && done.error().code != Errc::corrupt)) co_return done;
  log_warning(absl::StrCat("inode ", raw(inode), " is not upgraded: ", done.error().message()));
  co_return Status();
}

}  // namespace

// `seen` keeps the walk from visiting a directory twice, or for ever. It can meet one again if that
// is renamed during the walk, or if damage has given it a second name.
Task<Status> UpgradeWalk::run() {
  absl::btree_set<InodeNumber> seen;
  for (std::vector<InodeNumber> left(1, root_inode); !left.empty();) {
    const InodeNumber directory = left.back();
    left.pop_back();
    if (!seen.insert(directory).second) continue;
    CO_TRY_STATUS(co_await unless_damaged(directory, visit_entries(directory, left)));
  }
  co_return Status();
}

// Visits the regular files of one directory, and appends its directories to `subdirectories`.
Task<Status> UpgradeWalk::visit_entries(InodeNumber directory,
                                        std::vector<InodeNumber>& subdirectories) {
  for (std::uint64_t cookie = 0;;) {
    // If all inodes are cached, the walk never waits. It yields here so that other calls get a
    // turn.
    co_await yield_to(world_.executor);
    if (is_stopped_) {
      co_return fail_because(Errc::shut_down, "the mount is ending; repeat `plumeria upgrade`");
    }
    CO_TRY(const std::vector<ListedName> names, co_await list(directory, cookie));
    if (names.empty()) co_return Status();
    cookie = names.back().found.cookie;
    std::vector<Task<Status>> visits;
    for (const ListedName& name : names) {
      const InodeNumber inode = name.found.inode;
      if (name.found.type == S_IFDIR >> 12) subdirectories.push_back(inode);
      if (name.found.type == S_IFREG >> 12)
        visits.push_back(unless_damaged(inode, visit_file(inode)));
    }
    CO_TRY_STATUS(co_await run_all(world_.executor, std::move(visits)));
  }
}

Task<Result<std::vector<ListedName>>> UpgradeWalk::list(InodeNumber directory,
                                                        std::uint64_t cookie) {
  CO_TRY(const Pin pin, co_await clerk_.acquire(inode_lock(directory), Mode::shared));
  CO_TRY(const BlockRef block, co_await inodes_.read(directory));
  if (!InodeView(block.bytes()).is_directory()) co_return std::vector<ListedName>();
  co_return co_await directories_.list_names(block, cookie, files_visited_together);
}

// Looks at the file under a shared lock first, so that other mounts keep their cached copies if
// nothing is to be done. Only otherwise does it take the exclusive lock. Both passes check the
// inode, because it may have been freed or reused since it was listed.
Task<Status> UpgradeWalk::visit_file(InodeNumber inode) {
  for (const Mode mode : {Mode::shared, Mode::exclusive}) {
    ChangeGate::Change change;
    if (mode == Mode::exclusive) {
      CO_TRY(change, co_await change_gate_.begin_change());
    }
    CO_TRY(const Pin pin, co_await clerk_.acquire(inode_lock(inode), mode));
    CO_TRY(const BlockRef block, co_await inodes_.read(inode));
    const InodeView view(block.bytes());
    if (!view.is_regular() || view.links() == 0 || !Expectations::lacks_any(view)) break;
    if (mode == Mode::shared) continue;
    CO_TRY_STATUS(co_await committer_.commit(inode, Reason::edit));
    CO_TRY_STATUS(co_await expectations_.record_existing(block));
  }
  co_return Status();
}

}  // namespace plumeria::fs
