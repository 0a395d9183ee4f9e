#include "programs/access/local/unmount.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "programs/access/asker.h"
#include "programs/access/local/journal_file.h"
#include "programs/access/local/mount_note.h"
#include "programs/access/local/mounts.h"
#include "programs/access/local/sockets.h"
#include "programs/access/location.h"
#include "programs/admin/questions.h"
#include "runtime/os/file/host_file.h"
#include "runtime/os/loop/real_world.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::access {
namespace {

// The mount point of a snapshot that is read through `mount`'s daemon, or empty if there is none.
std::string snapshot_read_through(const fuse::MountEntry& mount) {
  for (const fuse::MountEntry& other : fuse::named_like_snapshots_of(mount)) {
    const auto status =
        ask_daemon(admin_address(other.connection), admin::AskStatus(), status_timeout);
    if (!status || status->snapshot) return other.directory;
  }
  return {};
}

class Unmount {
 public:
  Unmount(const fuse::MountEntry& mount, const UnmountOptions& options, const Tell& tell)
      : mount_(mount), options_(options), tell_(tell) {}

  Status run() {
    const std::string snapshot = is_last_ ? snapshot_read_through(mount_) : "";
    if (!snapshot.empty() && !fuse::is_dead_mount(path_)) {
      return fail_because(Errc::busy,
                          absl::StrCat(path_, ": the snapshot at ", snapshot,
                                       " is read through this mount; unmount it first"));
    }
    // Ask the daemon before unmounting, so that its exit cannot be missed and no successor answers
    // in its place.
    const os::RealExecutor clock;
    const TimePoint deadline = clock.now() + options_.timeout;
    for (;;) {
      const auto waiting = waiter_.ask(address_, admin::AskEnd(), options_.timeout);
      if (waiting) return with_daemon();
      if (clock.now() >= deadline || !awaits_successor()) {
        return without_daemon(waiting.error());
      }
    }
  }

 private:
  // Whether a daemon has been at the silent socket, and its mount lives on. Only the successor can
  // write what that daemon has left. The look at the mount takes some time.
  bool awaits_successor() const {
    return !options_.lazy && !waiter_.has_met_other_version() && mount_.owner == os::user_id() &&
           published_daemon_id(address_) && !fuse::is_dead_mount(path_);
  }

  Status with_daemon() {
    Asker beside;
    const auto status = beside.ask(address_, admin::AskStatus(), options_.timeout);
    const bool has_lost = status && status->mount && status->mount->losses_of_changes > 0;
    // The daemon may end as soon as the mount is detached.
    const Status acknowledged = status && options_.lazy ? check_losses(beside) : Status();
    TRY_STATUS(detach());
    TRY_STATUS(options_.lazy ? acknowledged : wait_until_written(status ? &beside : nullptr));
    if (has_lost) {
      tell_(path_ +
            ": changes were lost while it was mounted, with a lease or to a broken disk; its log "
            "names the files");
    }
    return {};
  }

  // `daemon` is null unless it has answered before.
  Status wait_until_written(Asker* daemon) {
    if (daemon != nullptr) {  // If other mount points remain, the daemon syncs and does not end.
      const auto synced = daemon->ask(address_, admin::AskSync(), options_.timeout);
      if (!synced && synced.error().code == Errc::io) return unconfirmed(synced.error());
      if (synced && !synced->is_ending) {
        TRY_STATUS(check_losses(*daemon));
        if (!is_last_) return {};
        tell_(path_ +
              " is unmounted and all is written; its daemon goes on for a mount in another "
              "namespace, or one that was detached with files open");
        return {};
      }
    }
    const Status ended = waiter_.await_end(address_);
    return ended ? ended : unconfirmed(ended.error());
  }

  // A daemon of release 1.3 hangs up on the question.
  Status check_losses(Asker& daemon) {
    const auto losses = daemon.ask(address_, admin::AskLosses(), options_.timeout);
    if (!losses || losses->text.empty()) return {};
    return unconfirmed(fail_because(Errc::io, losses->text).error());
  }

  // There is nothing to wait for, unless the daemon speaks another protocol version.
  Status without_daemon(const Error& silence) {
    os::FileDescriptor process;
    if (is_last_ && waiter_.has_met_other_version()) {
      process = os::process_at_socket(socket_path_of(address_));
    }
    const bool was_dead = fuse::is_dead_mount(path_);
    // The journal may be named after another mount point of the daemon.
    const std::string journal = note_of(mount_).value_or(MountNote()).journal;
    TRY_STATUS(detach());
    if (options_.lazy) return {};
    if (was_dead && (JournalFile::has_leftovers(path_) || JournalFile::is_left_over(journal))) {
      return fail_because(Errc::io,
                          path_ +
                              " is unmounted, but not all is written: its daemon had died; mount "
                              "it again, which writes the rest, and run `plumeria sync`");
    }
    if (was_dead) {
      tell_(path_ + " is unmounted; its daemon had died");
      return {};
    }
    if (!process) return unconfirmed(silence);
    if (!os::wait_for_end(process, options_.timeout)) return unconfirmed({Errc::again, ""});
    return fail_because(Errc::io, path_ +
                                      " is unmounted and its daemon has ended; it was of another "
                                      "version, so only its log tells whether all is written");
  }

  Status detach() {
    const Duration timeout = options_.lazy ? 1s : std::max<Duration>(options_.timeout, 1s);
    const int error = fuse::unmount_within(path_, options_.lazy, timeout);
    if (error == 0) return {};
    const std::string text = absl::StrCat(path_, ": ", std::strerror(error));
    if (error == EBUSY) {
      return fail_because(Errc::busy, text + " (files of it are open; --lazy detaches it now)");
    }
    return fail_because(Errc::io, text + (error == EPERM ? other_owner_hint(mount_) : ""));
  }

  Status unconfirmed(const Error& error) const {
    std::string text = path_ + " is unmounted, but ";
    if (error.code == Errc::again) {
      text +=
          "its daemon is still writing back, or waits for its server to do so; leave it running: "
          "it ends by itself then";
      const auto status = ask_daemon(admin_address(mount_.connection), admin::AskStatus(), 1s);
      if (status && status->outage) absl::StrAppend(&text, " (", status->outage->text, ")");
    } else if (error.code == Errc::io) {
      absl::StrAppend(&text, "not all is written: ", error.message());
    } else {
      absl::StrAppend(&text, "its daemon did not say that everything is written: ", error.message(),
                      other_owner_hint(mount_));
    }
    return fail_because(Errc::io, text);
  }

  const fuse::MountEntry& mount_;
  const UnmountOptions& options_;
  const Tell& tell_;
  const std::string path_ = mount_.directory, address_ = admin_address(mount_.connection);
  const bool is_last_ = fuse::mounts_of(mount_.connection).size() <= 1;  // in this namespace
  Asker waiter_;
};

}  // namespace

Status unmount_and_wait(const std::string& directory, const UnmountOptions& options,
                        const Tell& tell) {
  TRY(const std::string path, directory_path(directory));
  const std::optional<fuse::MountEntry> mount = fuse::find_mount(path);
  if (!mount) return fail_because(Errc::io, path + ": no Plumeria file system is mounted here");
  return Unmount(*mount, options, tell).run();
}

}  // namespace plumeria::access
