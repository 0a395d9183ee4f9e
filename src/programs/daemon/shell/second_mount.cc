#include "programs/daemon/shell/second_mount.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <tuple>
#include <vector>

#include "node/fuse/mounting/bind_mount.h"
#include "programs/access/asker.h"
#include "programs/access/local/mount_note.h"
#include "programs/access/local/sockets.h"
#include "programs/access/local/unmount.h"
#include "programs/admin/questions.h"
#include "programs/daemon/shell/successor.h"
#include "runtime/base/log/log.h"
#include "runtime/os/file/host_directory.h"
#include "schema/lock/view.h"

namespace plumeria::daemon {
namespace {

constexpr Duration turn_interval = 20ms, first_mount_interval = 500ms;
// A daemon that is told to end while its mount is in use detaches that, and needs 5 s more.
constexpr Duration detached_mount_timeout = 7s;

bool is_on_top(const fuse::MountEntry& mount) {
  const std::optional<fuse::MountEntry> top = fuse::find_mount(mount.directory);
  return top && top->connection == mount.connection;
}

std::unexpected<Error> cannot_share(const std::string& why) {
  return fail_because(Errc::busy, why);
}

constexpr const char* separate_advice =
    "; -o separate makes a file system of its own, but then `cp` or `mv` of a file onto itself "
    "through the two mounts destroys it";

// An option of `given` that the daemon of `first` does not fulfil, or null. Options that only tune
// that daemon do not count.
const char* unmet_option(MountSettings given, const fuse::MountEntry& first,
                         const take_over::Offer& daemon) {
  const fuse::MountPoint& point = given.point;
  if (const char* const flag = fuse::flag_beyond(first, point.flags)) return flag;
  const bool syncs_less = daemon.device.syncfs_route() == fuse::SyncfsRoute::none &&
                          !daemon.syncs_close && point.wants_syncfs &&
                          fuse::probe_syncfs_route() != fuse::SyncfsRoute::none;
  const std::pair<const char*, bool> lacks[] = {
      {"syncfs", syncs_less},
      {"dirsync", given.mount.syncs_names && !daemon.syncs_names && !daemon.syncs_close},
      {"syncclose", given.syncs_close == true && !daemon.syncs_close},
      {"no-transfer", !given.mount.transfers && daemon.transfers},
      {"onloss", given.fails_after_loss == !daemon.fails_after_loss},
      {"survive", given.survives == daemon.declines_survival},
      {"events", given.raises_events == true && !daemon.raises_events},
      {"locallocks", given.wants_local_locks == !daemon.wants_local_locks},
      {"asyncdio",
       point.wants_async_dio.value_or(false) != ((daemon.device.flags & FUSE_ASYNC_DIO) != 0)},
      {"context", point.selinux_options != daemon.device.selinux_options}};
  for (const auto& [option, is_lacking] : lacks) {
    if (is_lacking) return option;
  }
  given.point.flags = 0;
  given.subdirectory.clear();
  return take_over::changed_option(given, first, daemon);
}

}  // namespace

// Without a directory for its sockets, a mount can only look at those that have started.
Status SecondMount::take_turn() {
  os::make_socket_directory();
  if (!os::is_socket_directory_trusted()) return {};
  const std::string path = absl::StrCat(
      os::socket_directory(), "/", absl::Hex(access::store_mark(uuid_, os::user_id())), ".start");
  (void)os::make_directory(path);
  const TimePoint deadline = runtime_.executor.now() + settings_.mount.join_timeout;
  for (;; pause(turn_interval)) {
    Result<os::FileDescriptor> locked = os::try_lock_directory(path);
    const bool is_taken = !locked && locked.error().code == Errc::again;
    if (locked) turn_ = *std::move(locked);
    if (!is_taken) return {};
    if (runtime_.executor.now() < deadline) continue;
    return cannot_share(
        absl::StrCat("another mount of this store is still starting here", separate_advice));
  }
}

// Any user can give a mount any source, so that of a stranger's mount says nothing.
bool SecondMount::shows_the_store(const fuse::MountEntry& mount) const {
  if (const auto note = access::note_of(mount)) {
    return note->store == access::store_mark(uuid_, mount.owner);
  }
  return mount.source == settings_.point.source &&
         (mount.owner == 0 || mount.owner == os::user_id());
}

Result<std::optional<fuse::MountEntry>> SecondMount::find_first() {
  TRY_STATUS(take_turn());
  if (fuse::is_mounted(settings_.point.directory)) {
    return fail_because(Errc::busy,
                        settings_.point.directory + ": something is mounted here already");
  }
  std::vector<fuse::MountEntry> mounts = fuse::all_mounts();
  std::erase_if(mounts, [this](const fuse::MountEntry& mount) {
    return !shows_the_store(mount) || beside_executor([mount] {
      return is_on_top(mount) && fuse::is_dead_mount(mount.directory);
    });
  });
  const auto fitness = [this](const fuse::MountEntry& mount) {
    return std::tuple(is_on_top(mount), mount.is_whole,
                      fuse::flag_beyond(mount, settings_.point.flags) == nullptr);
  };
  if (!mounts.empty()) return std::ranges::max(mounts, {}, fitness);
  const TimePoint deadline = runtime_.executor.now() + detached_mount_timeout;
  while (access::has_detached_mount(access::store_mark(uuid_, os::user_id()))) {
    if (runtime_.executor.now() >= deadline) {
      return cannot_share(absl::StrCat(
          "programs still use a mount of this store that was detached, so end them first",
          separate_advice));
    }
    pause(first_mount_interval);
  }
  return std::nullopt;
}

// A copy of a store's files has its uuid too. So this takes a lease, and has the first mount look
// for that at its own coordinator. That mount may be between two daemons, or two connections.
Status SecondMount::check_lock_service(const fuse::MountEntry& first) {
  const std::string label = lock::recorded_label(os::process_label("mount"));
  const Duration timeout = settings_.mount.join_timeout;
  mount::Visit& visit = visit_.emplace(runtime_.world(), link_.disk(), link_.transport(),
                                       link_.lock_server(), label, /*has_log=*/false);
  TRY_STATUS(runtime_.run(visit.begin(timeout)));
  const lock::LeaseNumber lease = visit.clerk().join_result().lease;
  const auto ask = [address = access::admin_address(first.connection), timeout] {
    return access::ask_daemon(address, admin::AskCluster::without_figures(), timeout);
  };
  const TimePoint deadline = runtime_.executor.now() + timeout;
  Result<stats::ClusterView> view = beside_executor(ask);
  // A daemon that has never been at the socket will not come.
  const bool may_answer = access::published_daemon_id(access::admin_address(first.connection)) &&
                          os::is_socket_directory_trusted();
  while (!(view && view->trouble.empty()) && may_answer && runtime_.executor.now() < deadline) {
    pause(first_mount_interval);
    view = beside_executor(ask);
  }
  (void)runtime_.run(visit.end());
  if (!view) return cannot_share("its daemon does not answer in " + os::socket_directory());
  if (!view->trouble.empty()) return cannot_share(view->trouble);
  const stats::ClientView* const seen = view->find(lease);
  if (seen != nullptr && seen->label == label) return {};
  return cannot_share("it has another lock service, so one of the two stores is a copy");
}

Status SecondMount::bind_to(const fuse::MountEntry& first) {
  if (first.owner != os::user_id()) {
    return cannot_share(absl::StrCat("user ", first.owner, " has mounted it"));
  }
  if (!is_on_top(first)) return cannot_share("another mount covers it");
  if (os::user_id() != 0) return cannot_share("only root can make a bind mount");
  if (!launch_.metrics_address().empty()) return cannot_share("metrics need a daemon");
  if (access::JournalFile::has_leftovers(settings_.point.directory, uuid_)) {
    return cannot_share("a daemon that died has left changes at " + settings_.point.directory +
                        ", which only a mount with a daemon of its own can write");
  }
  TRY_STATUS(check_lock_service(first));
  // A daemon makes no offer while it takes the mount over, or hands it on.
  const auto ask = [first] { return take_over::ask_for_offer(first); };
  const TimePoint deadline = runtime_.executor.now() + settings_.mount.join_timeout;
  Result<take_over::Offer> daemon = beside_executor(ask);
  while (!daemon && runtime_.executor.now() < deadline) {
    pause(first_mount_interval);
    daemon = beside_executor(ask);
  }
  if (!daemon) return cannot_share(daemon.error().message());
  return beside_executor([first, daemon, given = settings_]() -> Status {
    // Even the same subdir may be another directory by now, if the first one was renamed.
    if (!first.is_whole || !daemon->device.root_path.empty()) {
      return cannot_share("it shows only a part of the store (mount the whole store first)");
    }
    if (const char* const option = unmet_option(given, first, *daemon)) {
      return cannot_share(absl::StrCat("it differs in the option ", option));
    }
    TRY(const os::FileDescriptor shown, fuse::open_in_mount(first, given.subdirectory));
    const Status bound = fuse::bind_mount(shown.get(), given.point.directory, given.point.flags,
                                          fuse::BindFlags::exact);
    return bound ? bound : cannot_share(bound.error().message());
  });
}

Status SecondMount::share(const fuse::MountEntry& first) {
  const Status bound = bind_to(first);
  let_others_start();
  if (bound) {
    launch_.still_waits(absl::StrCat(settings_.point.directory,
                                     " shares the daemon of the mount at ", first.directory));
  } else if (bound.error().code == Errc::busy) {
    return cannot_share(absl::StrCat(
        "the store is mounted at ", first.directory,
        " already, and that mount cannot be shared: ", bound.error().message(), separate_advice));
  }
  return bound;
}

Status SecondMount::attend(const fuse::MountEntry& first) {
  const std::string& directory = settings_.point.directory;
  const auto is_there = [&] {
    return std::ranges::contains(fuse::mounts_of(first.connection), directory,
                                 &fuse::MountEntry::directory);
  };
  process_.on_stop([this](int) { is_stop_asked_ = true; });
  for (; is_there(); pause(first_mount_interval)) {
    if (is_stop_asked_) {
      const access::Tell tell = [](std::string_view text) { log_warning(text); };
      const Status unmounted = access::unmount_and_wait(directory, {}, tell);
      if (unmounted || unmounted.error().code != Errc::busy) return unmounted;
      return access::unmount_and_wait(directory, {.lazy = true}, tell);
    }
    // Touching the mount would keep it busy.
    if (!access::may_ask(access::admin_address(first.connection)) &&
        fuse::is_dead_mount(directory)) {
      return fail_because(Errc::io, directory + ": its daemon has died");
    }
  }
  return {};
}

}  // namespace plumeria::daemon
