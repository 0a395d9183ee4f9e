#include "programs/csi/target.h"

#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <sys/mount.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>

#include "node/fuse/mounting/control_files.h"
#include "node/fuse/mounting/mount_flags.h"
#include "programs/access/asker.h"
#include "programs/access/local/sockets.h"
#include "programs/admin/questions.h"
#include "runtime/base/log/log.h"
#include "runtime/os/file/host_path.h"

namespace plumeria::csi {
namespace {

constexpr Duration unpublish_sync_timeout = 10s;

Status make_mount_point(const std::string& path) {
  struct statx found{};
  if ((::mkdir(path.c_str(), 0700) != 0 && errno != EEXIST) ||
      ::statx(AT_FDCWD, path.c_str(), AT_SYMLINK_NOFOLLOW | AT_STATX_DONT_SYNC, STATX_TYPE,
              &found) != 0) {
    return fail(Errc::invalid, os::host_error(errno, "make the directory", path).message());
  }
  const bool is_mounted = (found.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
  if (S_ISDIR(found.stx_mode) && !is_mounted && !os::has_entries(path)) return {};
  return fail_because(Errc::exist, "the target has another mount, or is not an empty directory");
}

// New files inherit the group, so kubelet need not walk the volume.
Status give_to_group(const Directory& data, std::uint32_t group) {
  TRY(const auto before, data.attributes());
  const mode_t mode = before.st_mode | S_ISGID | S_IRWXG;
  if (before.st_gid == group && before.st_mode == mode) return {};
  TRY_STATUS(data.check(::fchown(data.fd(), static_cast<uid_t>(-1), group), "set the group"));
  return data.check(::fchmod(data.fd(), mode & ALLPERMS), "set the mode");
}

// The new mount leaves the peer group of its source. Otherwise one that covers it later would
// propagate to the volume's other targets, which may be read-only.
Status bind_mount(const Directory& data, const std::string& path, unsigned long flags) {
  const os::FileDescriptor tree(
      ::open_tree(data.fd(), "", AT_EMPTY_PATH | OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC));
  mount_attr wanted{.attr_set = fuse::mount_attributes(flags) & ~MOUNT_ATTR__ATIME,
                    .propagation = MS_PRIVATE};
  if (!tree || ::mount_setattr(tree.get(), "", AT_EMPTY_PATH, &wanted, sizeof wanted) != 0 ||
      ::move_mount(tree.get(), "", AT_FDCWD, path.c_str(), MOVE_MOUNT_F_EMPTY_PATH) != 0) {
    return fail(os::host_error(errno, "mount the volume", path));
  }
  return {};
}

unsigned long flags_of(const fuse::MountEntry& entry) {
  unsigned long flags = 0;
  fuse::apply_flags(entry.options, flags);
  return flags;
}

// What keeps the daemon of this mount from serving it; empty if nothing does.
std::string problem_of_daemon(const fuse::MountEntry& entry) {
  const auto status = access::ask_daemon(access::admin_address(entry.connection),
                                         admin::AskStatus(), access::status_timeout);
  if (!status) return "the node's daemon does not answer: " + status.error().message();
  if (status->outage) return status->outage->text;
  const std::string lease = status->mount ? admin::lease_state(*status->mount) : "live";
  return lease == "live" ? "" : "the lease of the node's daemon is " + lease;
}

}  // namespace

Status Target::check_path() const {
  if (path_.find('\0') != std::string::npos || path_ != os::normal_path(path_)) {
    return fail(Errc::invalid, "the target must be an absolute path in its shortest form");
  }
  const std::string parent = std::filesystem::path(path_).parent_path();
  const auto is_above = [this](const auto& one) { return path_.starts_with(one.directory + "/"); };
  if (std::ranges::any_of(fuse::all_mounts(), is_above) ||
      os::real_directory(parent).value_or(parent) != parent) {
    return fail(Errc::invalid, "the target must not lie in a Plumeria mount, or behind a link");
  }
  return {};
}

bool Target::is_in_its_place(const fuse::MountEntry& entry) const {
  return entry.root.ends_with(absl::StrCat("/volumes/", id_.text(), "/data"));
}

// A volume that was deleted while it was published has lost its id, and passes for any.
std::optional<fuse::MountEntry> Target::find() const {
  auto entry = fuse::find_mount(path_);
  if (!entry || is_in_its_place(*entry)) return entry;
  const std::filesystem::path shown = entry->root;
  const bool is_in_trash = shown.parent_path().parent_path().filename() == "trash";
  return shown.filename() == "data" && is_in_trash ? entry : std::nullopt;
}

Status Target::cover_if_dead(const fuse::MountEntry& entry) const {
  // A daemon that listens is alive. If it hangs, statvfs() would too.
  if (access::may_ask(access::admin_address(entry.connection))) return {};
  fuse::abort_abandoned_connections();
  struct statvfs unused{};
  if (::statvfs(path_.c_str(), &unused) == 0 || errno != ENOTCONN) return {};
  if (!is_in_its_place(entry)) return fail_because(Errc::no_entry, "the volume was deleted");
  TRY(const Directory data, volumes_.open_data(id_));
  return bind_mount(data, path_, flags_of(entry));
}

Status Target::publish(const PublishOptions& options) const {
  TRY_STATUS(check_path());
  const bool is_read_only = fuse::is_read_only(options.flags);
  if (const auto entry = find(); entry && is_in_its_place(*entry)) {
    if (fuse::has_flags(entry->options, options.flags) &&
        fuse::is_read_only(flags_of(*entry)) == is_read_only) {
      return cover_if_dead(*entry);
    }
    return fail_because(Errc::exist, "it is published there with the options " + entry->options);
  }
  TRY(const Directory data, volumes_.open_data(id_));
  if (!is_read_only) TRY_STATUS(data.check(::faccessat(data.fd(), ".", W_OK, 0), "write"));
  TRY_STATUS(make_mount_point(path_));
  if (options.group && !is_read_only) TRY_STATUS(give_to_group(data, *options.group));
  return bind_mount(data, path_, options.flags);
}

Status Target::unpublish() const {
  TRY_STATUS(check_path());
  // The node may be switched off after its last pod. But a pod must be able to leave a node that
  // has lost the store, and the daemon keeps what it cannot write yet.
  if (const auto entry = find()) {
    const auto synced = access::ask_daemon(access::admin_address(entry->connection),
                                           admin::AskSync(), unpublish_sync_timeout);
    if (!synced) log_warning(path_ + " is not synced: " + synced.error().message());
  }
  while (find()) {
    const int error = fuse::unmount(path_, /*lazily=*/true);
    if (error != 0) return fail(os::host_error(error, "unmount", path_));
  }
  if (::rmdir(path_.c_str()) == 0 || errno == ENOENT) return {};
  return fail_because(Errc::in_use, os::host_error(errno, "remove", path_).message());
}

Result<Target::Condition> Target::examine() const {
  const auto entry = find();
  if (!entry) return fail_because(Errc::no_entry, "the volume is not published there");
  if (!is_in_its_place(*entry)) return Condition{.problem = "the volume was deleted"};
  if (const Status covered = cover_if_dead(*entry); !covered) {
    return Condition{.problem = "the node's daemon has died: " + covered.error().message()};
  }
  Condition condition{.problem = problem_of_daemon(find().value_or(*entry))};
  if (!condition.problem.empty()) return condition;
  if (::statvfs(path_.c_str(), &condition.usage) != 0) {
    condition.problem = os::host_error(errno, "get the usage", path_).message();
  } else if (std::ranges::count(fuse::all_mounts(), path_, &fuse::MountEntry::directory) > 1) {
    condition.problem =
        "the node's daemon has died, and containers that were running then have lost the volume; "
        "replace the pod";
  }
  return condition;
}

}  // namespace plumeria::csi
