#include "programs/access/store.h"

#include <absl/strings/str_cat.h>

#include <cstdlib>

#include "lock_service/clerk/clerk.h"
#include "node/mount/mount.h"
#include "node/serve/snapshot_server.h"
#include "programs/access/asker.h"
#include "programs/access/kinds.h"
#include "programs/access/local/mounts.h"
#include "programs/access/local/sockets.h"
#include "runtime/os/file/host_path.h"
#include "runtime/os/net/address.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::access {
namespace {

constexpr Duration path_lookup_timeout = 1s;

class SnapshotLink final : public Link {
 public:
  SnapshotLink(World world, std::unique_ptr<OpenStore> store, std::optional<disk::SnapshotId> id,
               std::string name)
      : store_(std::move(store)),
        id_(id),
        name_(std::move(name)),
        server_(world, store_->disk(), id) {}

  Task<Status> start() { return server_.start(); }
  Task<Status> stop() override {
    const Status stopped = co_await server_.stop();
    (void)co_await store_->close(/*has_failed=*/false);
    co_return stopped;
  }

  Traits traits() const override { return {}; }
  disk::VirtualDisk& disk() override { return server_.disk(); }
  disk::VirtualDisk* disk_with_snapshots() override { return id_ ? nullptr : &store_->disk(); }
  net::Transport& transport() override { return server_.transport(); }
  net::PeerId lock_server() override { return server_.lock_server(); }
  lock::SeenPosition* seen_position() override { return store_->seen_position(); }
  void report_to(admin::StatusReport& to) override {
    to.is_unchangeable = true;
    if (id_) to.snapshot = admin::StatusReport::Snapshot{*id_, name_};
    store_->report_to(to);
  }

 private:
  const std::unique_ptr<OpenStore> store_;
  const std::optional<disk::SnapshotId> id_;
  const std::string name_;
  serve::SnapshotServer server_;
};

using Act = std::function<Status(Runtime&, clerk::Clerk&, disk::VirtualDisk&)>;

// A store that nobody holds is opened, and recovered if need be, as for a mount. Without
// `takes_signals`, they are left to another thread.
Status act_under_lease(Store& store, const Act& act, bool takes_signals = true) {
  Runtime runtime;
  // Exiting in the middle would block everybody until the lease expires, so the act gets a moment
  // to finish.
  bool others_may_wait = false;
  if (takes_signals) {
    runtime.on_signal([&runtime, &others_may_wait](int signal) {
      if (!others_may_wait) std::_Exit(128 + signal);
      runtime.end_soon(signal);
    });
  }
  TRY(const std::unique_ptr<Link> link, store.join(runtime, {}));
  // Ask the disk first: it tells an unprivileged client why it is refused.
  TRY_STATUS(runtime.run(link->disk().usage()));
  mount::Visit visit(runtime.world(), link->disk(), link->transport(), link->lock_server(),
                     absl::StrCat("snapshot command ", os::process_id()));
  TRY_STATUS(runtime.run(visit.begin(store.context().server_timeout)));
  others_may_wait = true;
  const Status done = act(runtime, visit.clerk(), link->disk());
  const Status left = runtime.run(visit.end());
  others_may_wait = false;
  const Status stopped = runtime.run(link->stop());
  if (takes_signals) runtime.signals.let_through();  // Further acts may follow.
  return !done ? done : !left ? left : stopped;
}

std::unexpected<Error> not_on_a_pool(const std::string& name) {
  return fail(Errc::invalid, name + " is not on a pool, so its server is its coordinator");
}

}  // namespace

Result<std::unique_ptr<Store>> find_store(const std::string& text, Naming naming, Context context) {
  if (!context.data_pool.empty() && !stores::is_rados_url(text)) {
    return fail(Errc::invalid,
                text + " cannot have a data pool (--data-pool is for rados://POOL/NAME)");
  }
  TRY(const Location location, locate(text, naming, context));
  switch (location.kind) {
    case Location::Kind::directory:
      return store_in_directory(location, context);
    case Location::Kind::mounted:
      return store_in_mount(location, context);
    case Location::Kind::served:
      return store_at_server(location, context);
    case Location::Kind::pool:
      return store_on_pool(location, context);
  }
  return fail(Errc::not_supported, text);
}

Result<admin::StatusReport> status_of(const std::string& text, const Context& context) {
  if (may_be_path(text)) {
    // In a working directory on a mount an address is not looked up as a file, because that would
    // wait while the mount's store is away.
    if (looks_like_address(text) && os::check_address(text) &&
        !fuse::mount_point_above(os::normal_path(text)).empty()) {
      TRY(const std::string address, os::absolute_address(text));
      return store_at_server({Location::Kind::served, address, address}, context)->status();
    }
    const auto mount = fuse::mount_leading_to(text, path_lookup_timeout);
    if (mount && *mount) return status_of_mount(**mount);
    if (!mount && text.find('/') != text.npos) return fail(mount.error());  // A word may be a host.
  }
  TRY(const std::unique_ptr<Store> store, find_store(text, Naming::server, context));
  return store->status();
}

Result<std::unique_ptr<admin::Inquiry>> inquire_at(const std::string& text,
                                                   const Context& context) {
  if (may_be_path(text)) {
    const auto mount = fuse::mount_leading_to(text, path_lookup_timeout);
    if (mount && *mount) return ask_through_mount(**mount);
  }
  TRY(const std::unique_ptr<Store> store, find_store(text, Naming::server, context));
  return store->ask(PeerRole::read_only);
}

Status check_coordinator_address(const std::string& address) {
  if (address.empty()) return {};
  TRY(const os::Place place, os::parse_address(address));
  if (place.unix_path.empty()) return {};
  return fail(Errc::invalid, address + " (a coordinator on a pool needs HOST:PORT)");
}

Result<std::unique_ptr<OpenStore>> Store::open(Runtime& runtime, Purpose purpose,
                                               const OpenOptions& options) {
  std::unique_ptr<OpenStore> store = prepare(runtime, purpose, options);
  TRY_STATUS(store->open(options.checks_version));
  return store;
}

Result<std::unique_ptr<Link>> Store::join_snapshot(Runtime& runtime, const std::string& snapshot) {
  TRY(auto store, open(runtime, snapshot.empty() ? Purpose::read : Purpose::read_snapshots));
  std::optional<disk::SnapshotId> id;
  if (!snapshot.empty()) {
    TRY(const disk::Snapshot found, runtime.run(mount::find_snapshot(store->disk(), snapshot)));
    id = found.id;
  }
  auto link = std::make_unique<SnapshotLink>(runtime.world(), std::move(store), id, snapshot);
  TRY_STATUS(runtime.run(link->start()));
  return link;
}

Result<std::unique_ptr<Seat>> Store::stand(Runtime&, const SeatOptions&) {
  return not_on_a_pool(name());
}

std::unique_ptr<admin::Inquiry> Store::ask(PeerRole) {
  return make_inquiry(
      name(),
      [path = name()]() -> Result<Approach> {
        TRY_STATUS(check_may_use(path));
        return Approach{{admin_address(path), /*is_local=*/true}};
      },
      [path = name()](const Error& error) {
        return Error(error.code, path + ": no daemon of this user serves or mounts it, or answers");
      });
}

Status Store::create(const mount::FormatOptions&) { return fail(Errc::exist, name()); }

Status Store::destroy(const Confirm&) {
  return fail(Errc::invalid,
              name() + " is not rados://POOL/NAME; rm -r removes a store in a directory");
}

Result<admin::CoordinatorReport> Store::move_coordinator(const std::string&) {
  return not_on_a_pool(name());
}

Result<std::vector<disk::Snapshot>> Store::list_snapshots() {
  Runtime runtime;
  TRY(const std::unique_ptr<OpenStore> store, open(runtime, Purpose::read_snapshots));
  auto all = runtime.run(store->disk().list_snapshots());
  (void)runtime.run(store->close(!all));
  return all;
}

Result<admin::NewSnapshot> Store::create_snapshot(const std::string& snapshot) {
  mount::SnapshotMade made;
  const Act make = [&](Runtime& runtime, clerk::Clerk& clerk, disk::VirtualDisk& disk) -> Status {
    TRY(made, runtime.run(mount::make_snapshot(runtime.world(), clerk, disk, snapshot, {})));
    return {};
  };
  TRY_STATUS(act_under_lease(*this, make));
  return admin::NewSnapshot::of(made, snapshot);
}

Status Store::delete_snapshot(const std::string& snapshot) {
  return act_under_lease(
      *this, [&](Runtime& runtime, clerk::Clerk& clerk, disk::VirtualDisk& disk) {
        return runtime.run(mount::remove_snapshot(runtime.world(), clerk, disk, snapshot));
      });
}

Status Store::record_scrub(const admin::ScrubResult& result) {
  return act_under_lease(
      *this,
      [&](Runtime& runtime, clerk::Clerk& clerk, disk::VirtualDisk& disk) {
        return runtime.run(admin::write_scrub_result(disk, result, clerk.join_result().lease));
      },
      /*takes_signals=*/!result.unfinished);
}

Result<os::Authority> Store::authority() {
  return fail(Errc::invalid, name() + " is no authority; `plumeria cert init` makes one");
}

Task<Status> Store::write_file_system(World world, disk::VirtualDisk& disk,
                                      mount::FormatOptions options) {
  // No clerk or server gets this lease number: theirs count up from 1.
  constexpr lock::LeaseNumber maker{~0ull};
  options.lease = maker;
  options.now = world.clock.wall();
  options.hash_seed = world.random.next();
  options.uid = os::user_id();
  options.gid = os::group_id();
  CO_TRY_STATUS(co_await disk.admit(maker));
  CO_TRY_STATUS(co_await mount::format_store(disk, std::move(options)));
  CO_TRY_STATUS(co_await disk.flush());
  CO_TRY_STATUS(co_await disk.unbind(maker));
  co_return co_await disk.fence(maker);
}

}  // namespace plumeria::access
