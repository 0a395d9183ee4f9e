#include "programs/access/local/mounts.h"

#include <absl/strings/match.h>
#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>

#include <cstdlib>

#include "node/fuse/mounting/mount_flags.h"
#include "programs/access/asker.h"
#include "programs/access/local/sockets.h"
#include "programs/access/location.h"
#include "programs/admin/questions.h"
#include "runtime/base/log/log.h"
#include "runtime/os/file/host_file.h"
#include "runtime/os/file/host_path.h"
#include "runtime/os/process/this_process.h"
#include "schema/stats/outage.h"

namespace plumeria::access {
namespace {

constexpr Duration status_reply_timeout = 2s, warnings_timeout = 500ms;
// A mount that is to be evicted may well hang, so its own daemon gets little time.
constexpr Duration evictee_status_timeout = 1s;
// Like fsync(2), both wait for a server that is away.
constexpr Duration sync_timeout = 365 * 24h, remount_sync_timeout = 24h;

// Whether the mount can never be written, as a snapshot cannot. A snapshot's source ends with
// @NAME, but so may the path of a store, so the daemon is asked first.
bool is_unchangeable(const fuse::MountEntry& mount) {
  const auto status =
      ask_daemon(admin_address(mount.connection), admin::AskStatus(), status_reply_timeout);
  if (!status) return absl::StrContains(mount.source, '@');
  return status->is_unchangeable || (status->mount && status->mount->is_read_only);
}

// The daemon knows its lease and its way to the store. If it does not answer, the mount table has
// the store.
Result<Evictee> evictee_at(const fuse::MountEntry& mount, std::string store, Context context) {
  admin::NamedClient client{.label = os::host_name() + ":" + mount.directory,
                            .is_named_by_path = true};
  const std::string daemon = admin_address(mount.connection);
  // The note of another user's mount is elsewhere, and one that lies here is a former mount's.
  if (mount.owner == os::user_id()) client.daemon_id = published_daemon_id(daemon);
  const auto status = ask_daemon(daemon, admin::AskStatus(), evictee_status_timeout);
  if (status && (status->store || status->is_unchangeable)) {
    return fail(Errc::invalid,
                mount.directory + " shares its lock service with nobody; unmount it");
  }
  if (store.empty()) {  // A store that is named may be another one, with other leases.
    if (status && status->mount) client.lease = status->mount->clerk.join_result.lease;
    if (!status) TRY_STATUS(context.identity.adopt_from_mount(daemon, context.tell));
    if (!status && mount.owner == os::user_id()) allow_insecure(mount.source);
    store = status ? mount.directory : mount.source;
  }
  TRY(auto found, find_store(store, Naming::lock_service, std::move(context)));
  return Evictee{std::move(found), client};
}

}  // namespace

// The daemon's socket is only for the user who has mounted it. Other users ask through the mount.
Result<admin::StatusReport> status_of_mount(const fuse::MountEntry& mount) {
  const std::string address = admin_address(mount.connection);
  if (may_ask(address)) {
    auto status = ask_daemon(address, admin::AskStatus(), status_timeout);
    // A healthy mount of a pool does not know which others miss Ceph, so it asks the coordinator.
    if (status && status->coordinator && !status->outage) {
      const auto view = ask_daemon(address, admin::AskCluster::without_figures(), warnings_timeout);
      if (view) status->warnings = stats::outage_warnings(*view);
    }
    if (status || status.error().code != Errc::unavailable) return status;
  } else if (const auto text = fuse::status_through_mount(mount.directory, status_timeout)) {
    if (const auto status = json::decode<admin::StatusReport>(*text)) return *status;
  } else {
    return fail(Errc::unavailable, mount.directory + ": its daemon does not answer");
  }
  return fail(no_answer_of_mount(mount.directory));
}

std::unique_ptr<admin::Inquiry> ask_through_mount(const fuse::MountEntry& mount) {
  const std::string point = mount.directory;
  return make_inquiry(
      mount.source,
      [point] { return Approach{{admin_address_of_mount(point), /*is_local=*/true}}; },
      [point](const Error&) { return silence_of_mount(point); });
}

Result<std::string> default_target() {
  const std::string here = fuse::mount_point_above(os::normal_path("."));
  if (!here.empty()) return here;
  const char* const store = std::getenv("PLUMERIA_STORE");
  if (store != nullptr && *store != '\0') return std::string(store);
  const std::vector<fuse::MountEntry> mounts = fuse::all_mounts();
  if (mounts.size() == 1) return mounts.front().directory;
  return fail(Errc::invalid, mounts.empty() ? "nothing is mounted here: name a store"
                                            : "there are several mounts: name one, or a store");
}

// The daemon's socket comes first: opening a path can need the server, and a process that waits
// for the mount cannot be interrupted. Callers who cannot use the socket go through the mount.
Status sync_mount_of(const std::string& path) {
  TRY(const fuse::MountEntry mount, fuse::mount_containing(path));
  const admin::AskSyncfs question{.is_root = os::user_id() == 0};
  const auto answer = ask_daemon(admin_address(mount.connection), question, sync_timeout);
  if (answer) return {};
  if (answer.error().code == Errc::io) {
    const auto losses = ask_daemon(admin_address(mount.connection),
                                   admin::AskLosses{.acknowledges = true}, sync_timeout);
    if (losses && !losses->text.empty()) return fail_because(Errc::io, path + ": " + losses->text);
    return fail_because(Errc::io, absl::StrCat(path, ": not everything is durable (",
                                               answer.error().message(), "); see the mount's log"));
  }
  const Status synced = fuse::sync_through_mount(path);
  if (synced || !fuse::is_dead_mount(mount.directory)) return synced;
  return fail(no_answer_of_mount(mount.directory));
}

Status remount_at(const std::string& path, const std::string& options,
                  const std::string& snapshot) {
  TRY(const std::string directory, directory_path(path));
  const auto present = fuse::find_mount(directory);
  const bool is_past = present && is_unchangeable(*present);
  if (present && !snapshot.empty() && !(is_past && present->source.ends_with("@" + snapshot))) {
    return fail(Errc::invalid, absl::StrCat(directory, " is not snapshot ", snapshot,
                                            ", and a remount changes only flags"));
  }
  TRY_STATUS(fuse::remount(directory, options, is_past));
  const auto now = fuse::find_mount(directory);
  if (is_past || !now || !now->options.starts_with("ro")) return {};
  // A read-only remount often precedes a power-off, and the kernel does not notify every daemon of
  // it. So sync explicitly.
  const auto synced =
      ask_daemon(admin_address_of_mount(directory), admin::AskSync(), remount_sync_timeout);
  if (synced) return {};
  const std::string why = synced.error().message();
  return fail_because(Errc::io,
                      absl::StrCat(directory, " is read-only, but not all is written (", why, ")"));
}

Status check_mount_point(const std::string& directory, bool over_files) {
  if (fuse::is_mounted(directory)) {
    // Ask the daemon first, because touching the mount may block on a server that is down.
    if (ask_daemon(admin_address_of_mount(directory), admin::AskStatus(), status_reply_timeout) ||
        !fuse::is_dead_mount(directory)) {
      return fail_because(Errc::busy,
                          absl::StrCat(directory, ": something is mounted here already"));
    }
    if (fuse::unmount(directory, /*lazily=*/true) != 0) {
      return fail_because(
          Errc::busy, absl::StrCat(directory, ": the mount of a daemon that died is still here"));
    }
    log_warning(absl::StrCat(directory, ": the mount of a daemon that died was still here"));
  }
  if (!over_files && os::has_entries(directory)) {
    if (os::length_of(directory + "/store") && os::names_in(directory + "/registers")) {
      return fail_because(
          Errc::not_empty,
          directory + " is a store; name the store first, and then the mount point");
    }
    return fail(Errc::not_empty,
                absl::StrCat(directory, " (a mount hides what is in it; -o nonempty allows that)"));
  }
  return {};
}

Result<Evictee> find_evictee(const std::string& text, const std::string& store, Context context) {
  std::uint64_t number = 0;
  const bool is_number = absl::SimpleAtoi(text, &number);
  const std::string own_host = os::host_name() + ":";
  const std::string path =
      text.starts_with(own_host + "/") && store.empty() ? text.substr(own_host.size()) : text;
  const auto mount = fuse::find_mount(os::normal_path(path));
  if (mount && !is_number) return evictee_at(*mount, store, std::move(context));
  admin::NamedClient client{.label = text, .is_named_by_path = text.starts_with('/')};
  if (is_number) client.lease = lock::LeaseNumber{number};
  // The mount point of a daemon that has died may have been cleared away.
  if (client.is_named_by_path) client.label = own_host + os::normal_path(path);
  TRY(auto found, find_store(store, Naming::lock_service, std::move(context)));
  return Evictee{std::move(found), client};
}

std::string other_owner_hint(const fuse::MountEntry& mount) {
  if (mount.owner == os::user_id()) return {};
  return absl::StrCat(" (user ", mount.owner, " has mounted it; run the command as that user)");
}

Error no_answer_of_mount(const std::string& point) {
  const std::optional<fuse::MountEntry> mount = fuse::find_mount(point);
  const std::string hint = mount ? other_owner_hint(*mount) : "";
  const bool is_dead = fuse::is_dead_mount(point);
  if (!is_dead && !hint.empty() && !may_ask(admin_address(mount->connection))) {
    const char* const refusal = ": this user is not permitted to ask its daemon";
    return fail_because(Errc::not_permitted, absl::StrCat(point, refusal, hint)).error();
  }
  const char* why = is_dead ? "has died (mount it again)" : "does not answer";
  return {Errc::unavailable, absl::StrCat(point, ": its daemon ", why, hint)};
}

Error silence_of_mount(const std::string& point) {
  if (!may_ask(admin_address_of_mount(point))) return no_answer_of_mount(point);
  return {
      Errc::unavailable,
      point +
          ": its daemon does not answer, and every call there waits for it; see plumeria-evict(1)"};
}

}  // namespace plumeria::access
