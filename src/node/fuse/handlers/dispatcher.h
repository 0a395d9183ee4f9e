// Takes each request apart and starts the handler that answers it, as a task of its own.
//
// Threads    The executor's.
// Ownership  Borrows the CacheParts and the LossReporter. Owns the handlers and their tasks.
#pragma once

#include "node/fuse/events/echo_gate.h"
#include "node/fuse/handlers/attribute_requests.h"
#include "node/fuse/handlers/data_requests.h"
#include "node/fuse/handlers/directory_locks.h"
#include "node/fuse/handlers/file_notices.h"
#include "node/fuse/handlers/killed_callers.h"
#include "node/fuse/handlers/lock_requests.h"
#include "node/fuse/handlers/name_requests.h"
#include "node/fuse/handlers/statfs_requests.h"
#include "node/fuse/handlers/sync_requests.h"
#include "node/fuse/handlers/xattr_requests.h"
#include "node/fuse/takeover/saved_session.h"

namespace plumeria::fuse {

class Dispatcher : public Handler {
 public:
  // `init` is the reply to INIT.
  Dispatcher(CacheParts& cache, LossReporter& losses, const fuse_init_out& init);

  void dispatch(Request request, Arguments& arguments);
  events::EchoGate& echo_gate() { return echo_gate_; }
  Task<Status> sync(std::uint32_t uid) { return syncs_.sync({.uid = uid}); }
  Task<Status> sync_for_page() { return syncs_.sync_for_page(); }
  // To be called when the connection has ended. Resumes every request that waits for the kernel or
  // for a file lock.
  void stop();
  // The number of running handlers. Those of killed requests are not counted, because they may wait
  // until the mount is stopped.
  std::size_t running() const { return tasks_.running() - replies_.killed(); }

  // From pause() until resume(), waits for file locks are suspended. If the filter returns true for
  // a new request, its handler starts only at let_through() or resume().
  using Filter = std::function<bool(const Request&, Arguments)>;
  void pause(Filter holds_back);
  void let_through(std::uint64_t unique);
  void resume();
  bool holds_back(std::uint64_t unique) const { return held_back_.contains(unique); }
  bool has_suspended(std::uint64_t unique) const { return locks_.has_suspended(unique); }

  // For a take-over.
  void save(SavedSession& saved) const;
  void restore(const SavedSession& saved);

 private:
  // Returns false if the request needs a reply.
  bool dispatch_unanswered(const Request& request, Arguments& arguments);
  bool is_skipped(std::uint32_t opcode) const;
  Task<void> within_ration(Request request, Task<void> handler);
  // For a request below .snapshots. `bytes` are its arguments.
  Task<void> handle_if_permitted(Request request, Bytes bytes);
  void forget(fs::InodeNumber inode, std::uint64_t count);
  // Each returns the handler, not yet started, and leaves what is not of its group to the next.
  Task<void> handle_names(Request& request, Arguments& arguments);
  Task<void> handle_data(Request& request, Arguments& arguments);
  Task<void> handle_xattrs(Request& request, Arguments& arguments);
  Task<void> handle_rest(Request& request, Arguments& arguments);

  const bool is_setxattr_extended_;
  LossReporter& losses_;
  AttributeRequests attributes_{cache_};
  FileNotices notices_{cache_, attributes_};
  events::EchoGate echo_gate_{cache_, attributes_};
  LockRequests locks_{kernel_.connection.executor(), operations_, replies_, attributes_, losses_};
  DirectoryLocks directory_locks_{cache_, locks_, losses_.holders()};
  DataRequests data_{cache_, attributes_, locks_, losses_.holders()};
  Placeholders placeholders_{cache_};
  NameRequests names_{cache_, attributes_, placeholders_};
  XattrRequests xattrs_{cache_, attributes_};
  SyncRequests syncs_{cache_, losses_};
  StatfsRequests statfs_{cache_};
  KilledCallers killed_callers_{cache_};
  Filter holds_back_;
  std::map<std::uint64_t, Task<void>> held_back_;  // by Request::unique
  TaskScope tasks_;
};

}  // namespace plumeria::fuse
