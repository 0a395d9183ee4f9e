// The new daemon's side of a take-over (docs/design/take-over.md).
//
// Ownership  Borrows what it uses, and is destroyed when the executor runs no more.
// Threads    The executor's. inherit_settings() blocks, and comes before any thread.
// Errors     Each names the mount point. One that comes before the message Go leaves the old daemon
//            serving. After Go the old daemon leaves in any case.
#pragma once

#include <functional>
#include <optional>

#include "node/fuse/mounting/mount_table.h"
#include "node/fuse/session.h"
#include "node/fuse/watchdog/watchdog.h"
#include "programs/daemon/shell/launch.h"
#include "programs/daemon/shell/take_over_messages.h"

namespace plumeria::daemon::take_over {

// Asks the daemon of the mount at `settings.point` how it was started, and fills in from that what
// the user has not set. Fails if the user has set something that a take-over cannot change.
// Credentials in the environment count as set only if the user has named the store (`has_target`).
Result<Offer> inherit_settings(bool has_target, MountSettings& settings, LaunchOptions& launch,
                               access::Context& context);

// Asks the daemon of this mount how it was started, and leaves it serving. It blocks.
Result<Offer> ask_for_offer(const fuse::MountEntry& mount);
// An option that only a new mount can set, and that `given` has but the mount lacks; or null.
const char* changed_option(const MountSettings& given, const fuse::MountEntry& mount,
                           const Offer& old);

struct SuccessorUses {
  os::RealExecutor& executor_;
  Launch& launch_;
  fuse::Session& session_;
  fuse::Watchdog& watchdog_;
  const MountSettings& settings_;
  const Offer& offer_;
  // Called when the state is restored. It lets the mount survive this daemon, if that is wanted.
  std::function<void()> prepare_for_death_;
  bool lacks_journal_;  // The file that the offer names is gone.
};

class Successor : private SuccessorUses {
 public:
  explicit Successor(SuccessorUses uses) : SuccessorUses(std::move(uses)) {}

  // Returns when the session has the mount's descriptor of /dev/fuse and may be started.
  // `lease_margin` is as in fuse::Session::start(). Requires: `mount` has been started.
  Task<Status> take_device(mount::Mount& mount, Duration lease_margin);
  // Lets the old daemon leave, and waits briefly for that. Requires: Mount::protect_inherited().
  Task<void> relieve();

 private:
  Task<Status> negotiate(mount::Mount& mount, Duration lease_margin);

  std::optional<os::PacketSocket> socket_;
};

}  // namespace plumeria::daemon::take_over
