// A store of any kind, and all that commands and daemons can do with it.
//
// There are four ways in: open() its disk, join() it under a lease, stand() for coordinator, and
// ask() its lock servers. The acts are built on these, unless a kind has a way of its own. What
// does not apply to a kind fails with Errc::invalid, and says what to do instead.
//
// A new kind of store is a subclass; see ARCHITECTURE.md, "What a change touches".
//
// Ownership  A Store holds no connection, file or thread, so it survives a fork. What it returns
//            borrows only the Runtime that it was given.
// Threads    Every call blocks, and must not come from a task.
// Errors     Each message names the store.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "node/mount/mount.h"
#include "node/serve/coordinator_finder.h"
#include "programs/access/context.h"
#include "programs/access/link.h"
#include "programs/access/location.h"
#include "programs/access/open_store.h"
#include "programs/access/runtime.h"
#include "programs/admin/inquiry.h"
#include "programs/admin/questions.h"
#include "programs/admin/status.h"
#include "runtime/os/net/certificates.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::access {

struct JoinOptions {
  enum class As {
    command,
    program,  // It only takes locks, and may lack the right to use Link::disk().
    mount,
    read_only_mount,  // A store that cannot be written is shown as it is.
    watchdog,         // It leaves a missing coordinator to the living mounts.
  };
  As as = As::command;
  // The rest is for a store whose coordinator is elected.
  std::string label;           // as in serve::FinderOptions
  std::string listen;          // for `lockd --listen` of a candidate that it starts; may be empty
  std::string log = "syslog";  // for its --log
};

struct SeatOptions {
  std::string listen;           // empty: a free port at the address from which the disk is reached
  std::string address;          // to publish; empty: where it listens
  bool is_provisional = false;  // started by a Link, for `vacancy`
  serve::Vacancy vacancy;
};

// Errc::invalid unless `address` is empty, or one at which other machines can reach a coordinator.
Status check_coordinator_address(const std::string& address);

using Upgrade = lockd::UpgradeReport;

class Store {
 public:
  struct Traits {
    bool elects_coordinator = false;
    bool measures_snapshots = true;  // disk::Snapshot::bytes is known
    bool is_read_only = false;       // for this machine's certificate
    bool scrubs_its_data = false;    // The storage below reads all of them regularly.
  };
  // Asks the user whether to remove `what`, and fails if not.
  using Confirm = std::function<Status(const std::string& what)>;
  // Nothing if a user was revoked, with all its certificates.
  using Revoked = std::optional<admin::AskRevoke::Answer>;

  Store(Location location, Context context)
      : location_(std::move(location)), context_(std::move(context)) {}
  virtual ~Store() = default;

  const Location& location() const { return location_; }
  const std::string& name() const { return location_.name; }
  Context& context() { return context_; }
  virtual Traits traits() const { return {}; }

  // ---- Ways in ----

  Result<std::unique_ptr<OpenStore>> open(Runtime& runtime, Purpose purpose,
                                          const OpenOptions& options = {});
  // Returns when a clerk can join. A directory is held by this process from then on.
  virtual Result<std::unique_ptr<Link>> join(Runtime& runtime, const JoinOptions& options) = 0;
  // Joins a copy of a snapshot, whose changes stay in memory. An empty name means the present.
  Result<std::unique_ptr<Link>> join_snapshot(Runtime& runtime, const std::string& snapshot);
  // Only if it elects its coordinator.
  virtual Result<std::unique_ptr<Seat>> stand(Runtime& runtime, const SeatOptions& options);
  // Asks in `role`, where the caller has a choice. By default it asks the store's local daemon.
  virtual std::unique_ptr<admin::Inquiry> ask(PeerRole role);

  // ---- Acts ----

  virtual Result<admin::StatusReport> status() = 0;
  // Makes an empty file system. Only the options that a user chooses need to be set.
  virtual Status create(const mount::FormatOptions& options);
  virtual Status destroy(const Confirm& confirm);
  // Raises the store to the release of this program, or reports who is in the way.
  virtual Result<Upgrade> upgrade() = 0;
  // Returns the successor when it has taken over. `to` is as in serve::Candidate::hand_over().
  virtual Result<admin::CoordinatorReport> move_coordinator(const std::string& to);

  Result<std::vector<disk::Snapshot>> list_snapshots();
  virtual Result<admin::NewSnapshot> create_snapshot(const std::string& snapshot);
  virtual Status delete_snapshot(const std::string& snapshot);
  // With ScrubResult::unfinished it may be called from another thread, if the store is in use.
  virtual Status record_scrub(const admin::ScrubResult& result);

  // Only if the store is the authority of its own certificates.
  virtual Result<os::Authority> authority();
  // Returns when the revocation is durable. `whom` is a certificate's ID, or a Ceph user.
  virtual Result<Revoked> revoke(const std::string& whom) = 0;

 protected:
  // The caller opens it.
  virtual std::unique_ptr<OpenStore> prepare(Runtime& runtime, Purpose purpose,
                                             const OpenOptions& options) = 0;
  static Task<Status> write_file_system(World world, disk::VirtualDisk& disk,
                                        mount::FormatOptions options);
  Duration upgrade_timeout() const { return context_.server_timeout + lockd::upgrade_wait_max; }

  const Location location_;
  Context context_;
};

Result<std::unique_ptr<Store>> find_store(const std::string& text, Naming naming, Context context);

// These two also take any path in a mount, whose daemon then answers.
Result<admin::StatusReport> status_of(const std::string& text, const Context& context);
Result<std::unique_ptr<admin::Inquiry>> inquire_at(const std::string& text, const Context& context);

}  // namespace plumeria::access
