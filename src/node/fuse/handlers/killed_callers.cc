#include "node/fuse/handlers/killed_callers.h"

#include "node/fuse/connection/thread_state.h"
#include "node/fuse/timeouts.h"

namespace plumeria::fuse {

// FLUSH drops the file locks of a descriptor that is closed, and its next user counts on that.
void KilledCallers::watch(std::uint64_t unique) {
  const Replies::Unanswered* request = replies_.find_killable(unique);
  if (request == nullptr || request->thread == 0 || request->opcode == FUSE_FLUSH) return;
  const bool is_first = watched_.empty();
  watched_.emplace(unique, kernel_.now());
  if (is_first) tasks_.spawn(look_while_watched());
}

// A request that is merely slow gets the time of one interval to end in the ordinary way.
Task<void> KilledCallers::look_while_watched() {
  while (!watched_.empty() && !kernel_.connection.has_ended()) {
    const TimePoint before = kernel_.now();
    co_await sleep_until(kernel_.connection.executor(), before + kill_check_interval);
    is_killed_.clear();
    int looks = 0;
    for (auto one = watched_.begin(); one != watched_.end();) {
      one = one->second <= before && !look_at(one->first) ? watched_.erase(one) : std::next(one);
      // watch() may add entries meanwhile. It starts no second task while any is left.
      if (++looks % looks_in_a_step_max == 0 && one != watched_.end()) {
        co_await kernel_.connection.pause(kernel_.now());
      }
    }
  }
}

bool KilledCallers::look_at(std::uint64_t unique) {
  const Replies::Unanswered* request = replies_.find_killable(unique);
  if (request == nullptr) return false;
  if (is_paused_) return true;
  const auto [thread, is_new] = is_killed_.try_emplace(request->thread);
  if (is_new) thread->second = is_being_killed(request->thread);
  if (!thread->second) return true;
  if (!cache_.pages.pending_writes().withdraw(unique)) return false;
  const fs::InodeNumber inode = request->inode;
  if (request->opcode == FUSE_WRITE) {
    const std::uint64_t offset = request->arguments().get<fuse_write_in>().offset;
    cache_.sizes.write_failed(inode, request->thread, offset);
  }
  replies_.kill(unique);
  cache_.gates.killed(inode, unique);
  return false;
}

}  // namespace plumeria::fuse
