#include "node/fuse/handlers/file_notices.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "node/fuse/protocol/call_kinds.h"

namespace plumeria::fuse {

FileNotices::FileNotices(CacheParts& cache, AttributeRequests& attributes)
    : Handler(cache), attributes_(attributes) {
  cache_.follow_file = [this](const lock::FileChange& change, Callback done) {
    tasks_.spawn(follow(change, std::move(done)));
  };
  cache_.after_closes = [this](fs::InodeNumber inode, Callback done) {
    tasks_.spawn(wait_for_closes(inode, std::move(done)));
  };
}

// The kernel queues RELEASE before close(2) returns or the process is reaped, unless read-ahead or
// the write-back of a page still uses the handle. The reply to that queues it then. So the first
// round waits for those requests, and the second for the RELEASEs that they have kept back.
Task<void> FileNotices::wait_for_closes(fs::InodeNumber inode, Callback done) {
  Connection& connection = kernel_.connection;
  const auto is_answered = [&](std::uint64_t unique) {
    return !connection.replies().unanswered().contains(unique);
  };
  co_await yield_to(connection.executor());  // The clerk is calling.
  for (const bool is_first : {true, false}) {
    co_await connection.until_thawed();
    co_await connection.drain_waiting();
    std::vector<std::uint64_t> awaited;
    for (const auto& [unique, request] : connection.replies().unanswered()) {
      const bool is_io = request.opcode == FUSE_READ || request.opcode == FUSE_WRITE;
      const bool may_keep_open =
          request.opcode == FUSE_RELEASE ||
          (is_first && is_io && !is_direct(request.opcode, request.arguments()));
      if (request.inode == inode && may_keep_open) awaited.push_back(unique);
    }
    const auto are_answered = [&] { return std::ranges::all_of(awaited, is_answered); };
    (void)co_await connection.poll(for_ever, are_answered);
  }
  if (!connection.has_ended()) done();
}

// No other machine is to wait for this one's CPU. So the writer does not wait for late readers, nor
// for a caller that has yet to take the reply to its SETATTR, and whose call thus races with it.
Task<void> FileNotices::follow(lock::FileChange change, Callback done) {
  const fs::InodeNumber inode{change.inode};
  cuts_.erase(inode);
  const auto is_taken = [&] { return !kernel_.is_in_flight(Effect::sets_attributes, inode); };
  bool may_wait = !cache_.sizes.has_late_readers(inode);
  if (may_wait) {
    const bool has_followed = co_await follow_unlocked(change);
    if (has_followed) co_await cache_.appends.forget_former_ends(inode);
    // A SETATTR that waits for the writer's mount in turn would keep the correction out.
    if (has_followed || attributes_.will_set_attributes(inode)) co_return done();
    may_wait = co_await kernel_.connection.poll(reply_timeout, is_taken);
  }
  if (!may_wait) {
    done();
    // That reply would undo the correction, and keep the lock from the writer meanwhile.
    (void)co_await kernel_.connection.poll(stall_max, is_taken);
  }
  co_await correct(inode);
  if (may_wait) done();
}

// The size is the file's only if this mount has not had the lock since the notice was sent. The
// notice arrives ahead of such a grant, so nothing here may suspend before it has looked.
Task<bool> FileNotices::follow_unlocked(lock::FileChange change) {
  const fs::InodeNumber inode{change.inode};
  KernelSizes& sizes = cache_.sizes;
  if (kernel_.connection.is_frozen() || operations_.has_lock(inode)) co_return false;
  if (change.kind == lock::FileChangeKind::grown && sizes.may_raise_unlocked(inode)) {
    co_await sizes.make_at_least(inode, change.size);
    co_return !sizes.may_be_less(inode, change.size);
  }
  if (change.kind != lock::FileChangeKind::cut) co_return false;
  const std::uint64_t cut = cuts_[inode] = ++last_cut_;
  const auto is_latest = [this, inode, cut] {
    const auto found = cuts_.find(inode);
    return found != cuts_.end() && found->second == cut;
  };
  std::function<bool()> is_valid = [this, inode, is_latest, revokes = sizes.revokes()] {
    return is_latest() && cache_.sizes.revokes() == revokes && !operations_.has_lock(inode);
  };
  const bool is_cut = co_await sizes.cut_unlocked(inode, change.size, std::move(is_valid));
  if (is_latest()) cuts_.erase(inode);
  co_return is_cut;
}

// After a take-over the successor corrects all open files itself.
Task<void> FileNotices::correct(fs::InodeNumber inode) {
  co_await yield_to(kernel_.connection.executor());  // The clerk may be calling.
  // Each correction takes a thread, so those of thousands of open files take turns.
  const bool takes_turns = cache_.catching_up > corrections_max;
  if (takes_turns) co_await turns_.acquire();
  co_await correct_now(inode);
  if (takes_turns) turns_.release();
}

Task<void> FileNotices::correct_now(fs::InodeNumber inode) {
  Connection& connection = kernel_.connection;
  (void)co_await connection.poll(for_ever, [this] { return !kernel_.is_leaving; });
  co_await connection.until_thawed();
  if (connection.has_ended() || !kernel_.handles.is_open(inode) || is_in_snapshots(inode)) {
    co_return;
  }
  Request request;
  request.unique = std::exchange(next_unique_, next_unique_ + 2);
  request.inode = inode;
  co_await attributes_.correct(request, inode);
  co_await cache_.appends.forget_former_ends(inode);
}

}  // namespace plumeria::fuse
