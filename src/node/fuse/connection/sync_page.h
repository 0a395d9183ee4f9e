// Makes everything durable whenever the kernel writes the page of the mount's SyncLoop back, as it
// does at each sync(2) and syncfs(2) (docs/design/kernel.md, "The sync page").
//
// Invariant  While the mount is served, the page is dirty, or is in a WRITE whose sync has not
//            begun. So every caller waits for a sync that has begun after its call.
// Threads    The executor's, and one of its own for calls on the block device.
// Ownership  Borrows the connection, whose device has the SyncLoop.
#pragma once

#include <cstdint>
#include <functional>
#include <set>

#include "node/fuse/connection/connection.h"

namespace plumeria::fuse {

class SyncPage {
 public:
  // Begins to serve, first the WRITE that a former daemon has left unanswered.
  SyncPage(Connection& connection, std::function<Task<Status>()> sync);
  ~SyncPage() { leave(); }
  SyncPage(const SyncPage&) = delete;
  SyncPage& operator=(const SyncPage&) = delete;

  // For DESTROY, after which the unmount writes the page. From now on each WRITE succeeds at once.
  void unmounted();
  // For the end of the connection. Unless it was unmounted, each WRITE fails at once from now on.
  void ended();
  // Leaves all to a successor, or to nobody. It must precede the closing of the SyncLoop.
  void leave();
  std::size_t running() const { return tasks_.running(); }

 private:
  void read_request();
  Task<void> serve(std::uint64_t request, bool is_marked);
  Task<int> set_mark(std::uint64_t request);
  Task<void> clean();
  void answer(std::uint64_t request, int error);

  Connection& connection_;
  const SyncLoop& loop_;
  const std::function<Task<Status>()> sync_;
  ThreadPool threads_;
  std::set<std::uint64_t> unanswered_;
  bool is_unmounted_ = false, has_left_ = false;
  TaskScope tasks_;
};

}  // namespace plumeria::fuse
