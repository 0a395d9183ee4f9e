#include "fuse/cache/directory_checks.h"

#include <algorithm>
#include <cerrno>
#include <utility>

#include "base/number.h"
#include "fuse/timeouts.h"

namespace plumeria::fuse {

std::shared_ptr<BlockingCall> invalidate_dentries(Connection& connection, std::vector<Name> names) {
  return connection.threads().start([&device = connection.device(), all = std::move(names)] {
    int first_error = 0;
    for (const Name& name : all) {
      const int error = device.invalidate_dentry(raw(name.parent), name.text);
      if (first_error == 0 && error != ENOENT && error != ENOTDIR) first_error = error;
    }
    return first_error;
  });
}

void DirectoryChecks::revalidates(const Request& request) {
  const TimePoint now = kernel_.now();
  std::erase_if(revalidating_,
                [now](const auto& entry) { return now - entry.second.when > cache_timeout_max; });
  if (request.thread != 0) revalidating_[request.thread] = {request.inode, now};
}

void DirectoryChecks::is_locked(fs::InodeNumber directory) {
  const auto check = checks_.find(directory);
  if (check != checks_.end()) check->second->waiters.rule_all_out();
}

Task<Status> DirectoryChecks::wait(Request request) {
  const fs::InodeNumber directory = request.inode;
  const auto last = revalidating_.find(request.thread);
  const bool has_revalidated = last != revalidating_.end() && last->second.directory == directory &&
                               kernel_.now() - last->second.when <= cache_timeout_max;
  const DentryTable::Stamp arrival = table_.stamp();
  while (!table_.is_checked(kernel_.now(), directory, arrival) && !kernel_.connection.has_ended()) {
    std::shared_ptr<Check>& running = checks_[directory];
    const bool is_new = running == nullptr;
    if (is_new) running = std::make_shared<Check>(kernel_.connection.executor());
    const std::shared_ptr<Check> check = running;
    if (check->has_timed_out) break;
    check->waiters.add(kernel_.now(), request.unique, request.thread, has_revalidated);
    if (is_new) tasks_.spawn(run(directory, check));
    while (!check->is_over) {
      if (check->has_timed_out || !check->waiters.contains(request.unique)) co_return Status();
      co_await check->changed.next();
    }
    CO_TRY_STATUS(check->status);
  }
  co_return Status();
}

Task<void> DirectoryChecks::run(fs::InodeNumber directory, std::shared_ptr<Check> check) {
  check->status = co_await compare_and_invalidate(directory, check.get());
  check->is_over = true;
  checks_.erase(directory);
  check->changed.notify_all();
}

Task<Status> DirectoryChecks::compare_and_invalidate(fs::InodeNumber directory, Check* check) {
  const DentryTable::Check begun = table_.begin_check(kernel_.now(), directory);
  CO_TRY(auto found, co_await kernel_.operations.find_names(directory, begun.names));
  std::vector<std::string> stale = table_.compare(directory, begun.names, found.value);
  found.pins.clear();
  // To invalidate the old name of a renamed directory would detach the mounts inside it.
  std::vector<Name> dentries;
  std::vector<fs::InodeNumber> followed;
  for (const std::string& name : stale) {
    const Name& dentry = dentries.emplace_back(fs::Dentry{directory, name});
    const fs::InodeNumber inode = kernel_.names.inode_at(dentry.dentry());
    if (!kernel_.is_alone() && kernel_.inodes.is_directory(inode)) followed.push_back(inode);
  }
  for (const fs::InodeNumber inode : followed) moves_.start(inode);
  const bool have_moved = co_await wait_for_moves(directory, std::move(followed), check);
  // A move may have replaced a stale dentry with a true one. If it is still running, the old name
  // has timed out by now.
  std::erase_if(dentries, [&](const Name& name) {
    return !table_.is_stale(name.dentry()) ||
           (!have_moved && moves_.is_following(kernel_.names.inode_at(name.dentry())));
  });
  if (!dentries.empty()) co_await invalidate(directory, std::move(dentries), check);
  for (const std::string& name : table_.end_check(directory, std::move(stale), begun.stamp)) {
    kernel_.names.remove({directory, name});
  }
  co_return Status();
}

Task<bool> DirectoryChecks::wait_for_moves(fs::InodeNumber directory,
                                           std::vector<fs::InodeNumber> moved, Check* check) {
  const auto have_moved = [&] {
    std::erase_if(moved, [this](fs::InodeNumber inode) { return !moves_.is_following(inode); });
    if (!moved.empty())
      release_holder(directory, moves_.blocked_for(moved.front(), directory), check);
    return moved.empty();
  };
  const bool has_ended = co_await kernel_.connection.poll(cache_timeout_max + stuck_timeout,
                                                          have_moved, &moves_.ended());
  if (!has_ended) kernel_.report_expired_wait(moved.front(), "the kernel to follow a rename");
  co_return has_ended;
}

void DirectoryChecks::release_holder(fs::InodeNumber directory, Duration blocked, Check* check) {
  if (kernel_.connection.replies().may_lock(directory)) return;
  if (check->waiters.release_holder(kernel_.now(), blocked)) check->changed.notify_all();
}

// The invalidation begins only when no request may hold the directory. Behind a thread that waits
// for one slow LOOKUP, all other LOOKUPs in the directory would wait too.
Task<void> DirectoryChecks::invalidate(fs::InodeNumber directory, std::vector<Name> stale,
                                       Check* check) {
  Connection& connection = kernel_.connection;
  const TimePoint began = kernel_.now();
  const TimePoint timed_out =
      std::clamp(table_.cached_until(directory), began, began + cache_timeout_max) + stuck_timeout;
  kernel_.statistics.invalidated_dentries += stale.size();
  std::shared_ptr<BlockingCall> call;
  while (!connection.has_ended() && (call == nullptr || !call->is_done())) {
    if (call == nullptr && !connection.replies().may_lock(directory)) {
      call = invalidate_dentries(connection, std::exchange(stale, {}));
    } else if (kernel_.now() >= timed_out && !check->has_timed_out) {
      kernel_.report_expired_wait(directory, "dentries to be invalidated");
      check->has_timed_out = true;
      check->changed.notify_all();
    } else if (call != nullptr && !check->waiters.empty() && !check->has_timed_out) {
      release_holder(directory, call->asleep_for(kernel_.now()), check);
    }
    co_await connection.pause(began, call == nullptr ? nullptr : &call->ended());
  }
  if (connection.has_ended() || call->error() == 0) co_return;
  kernel_.report_failure(directory, "invalidate dentries", call->error());
  co_await sleep_until(connection.executor(), timed_out);
}

}  // namespace plumeria::fuse
