// Tells a session when the mount has lost one of its changes, by failing its calls with EIO
// (docs/design/leases.md, "Who hears of a loss"). UnacknowledgedLosses decides whose calls fail.
//
// A FUSE request names only a thread. This class finds the thread's process, the *author*, at the
// time of the change, because the thread may have ended by the time of the loss. The file system
// keeps the author until the change is durable, and passes it to changes_lost() if that fails.
//
// Threads    The executor's.
// Ownership  Borrows the connection.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/flat_hash_map.h>

#include <utility>

#include "node/fuse/connection/connection.h"
#include "node/fuse/losses/lock_sharers.h"
#include "node/fuse/takeover/saved_session.h"
#include "node/mount/callers.h"
#include "node/mount/losses/lock_holders.h"
#include "node/mount/losses/unacknowledged_losses.h"
#include "runtime/base/coro/alarm.h"

namespace plumeria::fuse {

class LossReporter final : public mount::Callers {
 public:
  // `knows_users` is false with -o idmap, where most requests name no user.
  LossReporter(Connection& connection, bool knows_users)
      : connection_(connection), knows_users_(knows_users) {}

  Result<fs::Author> begin_change(std::uint64_t request, fs::ChangeKind kind) override;
  fs::Author author_of(std::uint64_t request) override;
  std::vector<fs::Author> mappers_of(fs::InodeNumber inode) const override;
  void changes_lost(const std::vector<fs::Author>& authors) override;
  std::optional<bool> shares_lost_lock(const fs::Author& author) override;
  Task<void> next_answer() override { return sharers_.next_answer(); }

  // The author of a change whose request has these two.
  fs::Author author_of(std::uint32_t thread, std::uint32_t uid);
  // Whether a loss has stopped the caller's session.
  bool is_stopped(const fs::Author& caller);
  // To be called when the losses of an earlier daemon have been restored.
  void forget_ended_sessions();
  mount::UnacknowledgedLosses& unacknowledged() { return unacknowledged_; }
  mount::LockHolders& holders() { return holders_; }

  // To be called for each reply, before it is sent. Returns the errno that the reply is to have.
  // That is `error`, except that a successful fsync gets EIO if its caller is stopped.
  int replying(const Request& request, int error, ByteView body);

  // For a take-over.
  void save(SavedSession& saved) const;
  void restore(const SavedSession& saved);

 private:
  void opened(const Request& request, fs::InodeNumber inode, fuse_open_out out);
  fs::Author with_session(fs::Author author);

  Connection& connection_;
  os::RealExecutor& executor_ = connection_.executor();
  const Replies& replies_ = connection_.replies();
  const bool knows_users_;
  mount::UnacknowledgedLosses unacknowledged_;
  mount::LockHolders holders_;
  LockSharers sharers_{connection_, holders_};
  // The process that has opened each O_RDWR handle, which can be mapped.
  absl::btree_map<std::pair<fs::InodeNumber, fs::HandleId>, fs::Author> mappers_;
  // A cache of the process, group and session of each thread. The process is 0 if /proc does not
  // show it. It is cleared often, because the kernel reuses thread ids.
  absl::flat_hash_map<std::uint32_t, fs::Author> processes_;
  Alarm clear_processes_{executor_, [this] { processes_.clear(); }};
  Alarm next_check_{executor_, [this] { forget_ended_sessions(); }};
};

}  // namespace plumeria::fuse
