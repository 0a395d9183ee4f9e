#include "programs/daemon/shell/successor.h"

#include <absl/strings/str_cat.h>

#include "node/fuse/mounting/mount_flags.h"
#include "programs/access/asker.h"
#include "programs/access/local/mount_note.h"
#include "programs/access/local/mounts.h"
#include "programs/access/local/sockets.h"
#include "programs/access/pool/ceph_access.h"
#include "runtime/base/log/log.h"
#include "runtime/os/net/peer_user.h"

namespace plumeria::daemon::take_over {
namespace {

// For the old daemon to leave. The command need not wait for that, but scripts like it to.
constexpr Duration exit_timeout = 3s;

std::unexpected<Error> cannot_take_over(const std::string& directory, const Error& why) {
  return fail_because(why.code, absl::StrCat(directory, " is not taken over: ", why.message()));
}

// An offer names files to write, so no stranger's is taken.
Result<os::PacketSocket> connect_to_daemon(std::uint32_t connection) {
  const std::string path = access::take_over_socket(connection);
  TRY(os::PacketSocket socket, os::PacketSocket::connect(path));
  TRY(const os::LocalPeer peer, os::local_peer_of(socket.fd()));
  if (peer.user != os::user_id()) return fail(Errc::not_permitted, path + " is another user's");
  return socket;
}

}  // namespace

Result<Offer> ask_for_offer(const fuse::MountEntry& mount) {
  Result<os::PacketSocket> socket = connect_to_daemon(mount.connection);
  if (socket) return expect<Offer>(socket->receive(answer_timeout));
  if (mount.owner != os::user_id()) {
    return fail_because(Errc::not_permitted, "it is not yours" + access::other_owner_hint(mount));
  }
  if (fuse::is_dead_mount(mount.directory)) {
    return fail(Errc::unavailable, "its daemon has died; mount it again");
  }
  return fail(Errc::unavailable, "its daemon does not answer in " + os::socket_directory() +
                                     ", which the two must share (see PLUMERIA_RUN)");
}

const char* changed_option(const MountSettings& given, const fuse::MountEntry& mount,
                           const Offer& old) {
  const fuse::MountPoint& point = given.point;
  const std::pair<const char*, bool> changes[] = {
      {"the flags of a mount; -o remount does", !fuse::has_flags(mount.options, point.flags)},
      {"subdir", !given.subdirectory.empty() && given.subdirectory != old.device.root_path &&
                     (mount.is_whole || !mount.root.ends_with(given.subdirectory))},
      {"snapshot", !given.snapshot.empty() && given.snapshot != old.snapshot},
      {"nosnapdir", !given.has_snapshot_directory && old.has_snapshot_directory},
      {"nosyncfs", !point.wants_syncfs && old.device.syncfs_route() != fuse::SyncfsRoute::none},
      {"idmap", point.wants_idmap && !old.wants_idmap},
      {"noasyncdio", point.wants_async_dio == false && (old.device.flags & FUSE_ASYNC_DIO) != 0},
      {"trash", point.wants_plain_root && old.device.root_node != FUSE_ROOT_ID},
      {"allow_other", point.allows_others && !old.allows_others && os::user_id() != 0},
      {"context",
       !point.selinux_options.empty() && point.selinux_options != old.device.selinux_options}};
  for (const auto& [what, is_changed] : changes) {
    if (is_changed) return what;
  }
  return nullptr;
}

namespace {

void fill_in(const Offer& old, MountSettings& settings, LaunchOptions& launch) {
  const auto inherit = [](std::string& value, const std::string& former) {
    if (value.empty()) value = former;
  };
  // The user may have named a bind mount.
  const auto original = fuse::find_mount(old.directory);
  if (original && original->connection == old.device.connection) {
    settings.point.directory = old.directory;
  }
  settings.point.allows_others = old.allows_others;
  settings.point.wants_idmap = old.wants_idmap;
  settings.snapshot = old.snapshot;
  settings.subdirectory = old.device.root_path;
  settings.has_snapshot_directory = old.has_snapshot_directory;
  settings.mount.syncs_names |= old.syncs_names;
  if (!settings.syncs_close && (old.syncs_close || old.declines_syncclose)) {
    settings.syncs_close = old.syncs_close;
  }
  settings.mount.transfers &= old.transfers;
  settings.mount.cache_size = old.cache_size;
  settings.mount.fails_after_loss = old.fails_after_loss;
  if (!settings.survives && old.declines_survival) settings.survives = false;
  if (!settings.wants_local_locks) settings.wants_local_locks = old.wants_local_locks;
  if (!settings.raises_events) settings.raises_events = old.raises_events;
  inherit(settings.coordinator_listen, old.coordinator_listen);
  inherit(launch.log, old.log);
  inherit(launch.pid_file, old.pid_file);
  if (launch.metrics.empty()) launch.metrics_have_paths |= old.metrics_have_paths;
  inherit(launch.metrics, old.metrics);
  if (!launch.nice) launch.nice = old.nice;
  launch.predecessor = old.pid;
}

// A daemon that used a file of its own mount would wait for itself.
Status check_files_are_outside(const fuse::MountEntry& mount, const LaunchOptions& launch,
                               const access::Context& context) {
  const auto certificate = context.identity.report();
  const std::pair<const char*, std::string> files[] = {
      {"program", "/proc/self/exe"},
      {"pid file", launch.pid_file},
      {"log", launch.foreground ? "/proc/self/fd/2" : launch.log},
      {"standard input", launch.foreground ? "/proc/self/fd/0" : ""},
      {"standard output", launch.foreground ? "/proc/self/fd/1" : ""},
      {"certificate", certificate ? certificate->directory : ""},
      {"Ceph configuration", context.ceph.config},
      {"Ceph keyring", context.ceph.keyring}};
  for (const auto& [what, path] : files) {
    if (path.empty() || path == "syslog" || !fuse::lies_on(path, mount.connection)) continue;
    return fail(Errc::invalid, absl::StrCat("the daemon's ", what, " must lie outside the mount"));
  }
  return {};
}

Result<Offer> inherit_from_daemon(bool has_target, MountSettings& settings, LaunchOptions& launch,
                                  access::Context& context) {
  const std::optional<fuse::MountEntry> mount = fuse::find_mount(settings.point.directory);
  if (!mount) return fail_because(Errc::no_entry, "no Plumeria file system is mounted here");
  TRY(Offer offer, ask_for_offer(*mount));
  if (const char* const option = changed_option(settings, *mount, offer)) {
    return fail(Errc::invalid, absl::StrCat("a take-over cannot change ", option));
  }
  if (const auto note = access::note_of(*mount)) settings.is_separate |= note->store == 0;
  fill_in(offer, settings, launch);
  access::adopt_server_user(offer.server_user);
  // For programs of 1.3, which turned it on unasked. Only a new mount can turn it off.
  if (!offer.death && !settings.point.wants_async_dio &&
      (offer.device.flags & FUSE_ASYNC_DIO) != 0) {
    context.tell(
        "warning: this mount keeps asyncdio, with which io_uring does not advance the file "
        "position; unmount it and mount it again, unless you want that option");
  }
  const std::string daemon = access::admin_address(mount->connection);
  if (!has_target || !context.identity.tls()) {
    TRY_STATUS(context.identity.adopt_from_mount(daemon, context.tell));
  }
  if (!context.identity.tls()) access::allow_insecure(offer.store);
  if (offer.death) {
    const auto ceph = json::decode<admin::AskCeph::Answer>(offer.death->ceph);
    if (!ceph) return fail(Errc::corrupt, "the settings for Ceph");
    access::inherit_ceph_access(*ceph, has_target, context.ceph);
    context.known_position = offer.death->position;
  } else if (os::is_socket_directory_trusted()) {
    TRY(const auto ceph, access::ask_daemon(daemon, admin::AskCeph(), answer_timeout));
    access::inherit_ceph_access(ceph, has_target, context.ceph);
  }
  TRY_STATUS(check_files_are_outside(*mount, launch, context));
  return offer;
}

}  // namespace

Result<Offer> inherit_settings(bool has_target, MountSettings& settings, LaunchOptions& launch,
                               access::Context& context) {
  TRY(settings.point.directory, access::directory_path(settings.point.directory));
  Result<Offer> offer = inherit_from_daemon(has_target, settings, launch, context);
  if (!offer) return cannot_take_over(settings.point.directory, offer.error());
  return offer;
}

Task<Status> Successor::negotiate(mount::Mount& mount, Duration lease_margin) {
  CO_TRY(socket_, connect_to_daemon(offer_.device.connection));
  CO_TRY(const Offer offer, expect<Offer>(co_await socket_->receive(executor_, answer_timeout)));
  if (offer.pid != offer_.pid) co_return fail_because(Errc::busy, "another take-over came first");
  CO_TRY_STATUS(send(*socket_, Hello{settings_.mount.label, settings_.mount.daemon_id}));
  for (fuse::SyncLoop& loop = session_.sync_loop(); offer.device.has_sync_page && !loop;) {
    Result<os::Packet> part = co_await socket_->receive(executor_, preparation_timeout);
    CO_TRY_STATUS(expect<Loop>(part));
    loop.add(std::move(part->attached));
  }
  watchdog_.keep(session_.sync_loop());
  Result<os::Packet> packet = co_await socket_->receive(executor_, 2 * preparation_timeout);
  CO_TRY(State state, expect<State>(packet));
  packet->body = Bytes();
  session_.spill().inherit(std::move(packet->attached), state.spilled);
  co_await session_.restore(mount.operations(), lease_margin, &state);
  CO_TRY_STATUS(co_await mount.inherit(state.inheritance()));
  if (state.lost) CO_TRY_STATUS(mount.suffer(*state.lost, state.mount.predecessor, lacks_journal_));
  prepare_for_death_();
  watchdog_.expect_from(*socket_, offer_.device.connection);

  // From here on the old daemon decides. To leave without its answer could lose the device.
  launch_.detach();
  (void)send(*socket_, Ready());
  // Go stays in the socket until the watchdog has the device, so that a death cannot lose it.
  Result<os::Packet> go = co_await socket_->receive(executor_, 24h, /*peeks=*/true);
  CO_TRY_STATUS(expect<Go>(go));
  if (!go->attached) co_return fail(Errc::corrupt, "a message without the device");
  CO_TRY_STATUS(session_.own(std::move(go->attached), std::move(state.requests)));
  watchdog_.watch(session_.device());
  (void)socket_->receive(Duration());
  launch_.take_pid_file();
  co_return Status();
}

Task<Status> Successor::take_device(mount::Mount& mount, Duration lease_margin) {
  const Status taken = co_await negotiate(mount, lease_margin);
  if (!taken) {
    if (socket_) refuse(*socket_, taken.error());
    watchdog_.release();
    session_.disown();
    co_return cannot_take_over(settings_.point.directory, taken.error());
  }
  // Its file locks would refuse their own owners. If it hangs, they end with its lease.
  const Duration timeout = answer_timeout + mount.status().clerk.join_result.lease_duration;
  const auto freed = expect<Freed>(co_await socket_->receive(executor_, timeout));
  if (!freed)
    log_warning("the old daemon has not finished the take-over: " + freed.error().message());
  co_return Status();
}

Task<void> Successor::relieve() {
  (void)send(*socket_, Protected());
  for (;;) {
    const Result<os::Packet> packet = co_await socket_->receive(executor_, exit_timeout);
    if (!packet) break;
    const Bye bye = expect<Bye>(packet).value_or(Bye());
    for (const fs::InodeNumber directory : bye.missed_renames) {
      co_await session_.kernel_cache().follow_directory(directory);
    }
  }
  socket_.reset();
}

}  // namespace plumeria::daemon::take_over
