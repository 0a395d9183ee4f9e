#include "programs/csi/target.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <future>
#include <thread>

#include "node/fuse/mounting/bind_mount.h"
#include "node/fuse/mounting/control_files.h"
#include "node/fuse/mounting/mount_flags.h"
#include "programs/access/asker.h"
#include "programs/access/local/sockets.h"
#include "programs/admin/questions.h"
#include "programs/csi/health.h"
#include "runtime/base/log/log.h"
#include "runtime/os/file/host_path.h"

namespace plumeria::csi {
namespace {

constexpr Duration unpublish_sync_timeout = 10s;
constexpr Duration usage_timeout = 10s;
constexpr const char* volume_is_gone = "the volume was deleted or moved";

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

Status bind_mount(const Directory& data, const std::string& path, unsigned long flags) {
  return fuse::bind_mount(data.fd(), path, flags, fuse::BindFlags::added);
}

unsigned long flags_of(const fuse::MountEntry& entry) {
  unsigned long flags = 0;
  fuse::apply_flags(entry.options, flags);
  return flags;
}

using Usage = struct statvfs;

// A daemon takes some seconds to notice that its store is away, and statvfs() hangs meanwhile. So
// another thread calls it, and stays behind after `timeout` until the store is back.
Result<Usage> usage_of(const std::string& path, Duration timeout) {
  std::packaged_task<Result<Usage>()> ask([path]() -> Result<Usage> {
    Usage usage{};
    if (::statvfs(path.c_str(), &usage) == 0) return usage;
    return fail(os::host_error(errno, "get the usage", path));
  });
  std::future<Result<Usage>> asked = ask.get_future();
  std::thread(std::move(ask)).detach();
  if (asked.wait_for(timeout) == std::future_status::ready) return asked.get();
  return fail_because(Errc::unavailable, "the store does not answer");
}

// The error's message says what keeps the mount's daemon from serving.
Result<admin::StatusReport> status_if_serving(const fuse::MountEntry& mount, const Call& call) {
  auto status = access::ask_daemon(access::admin_address(mount.connection), admin::AskStatus(),
                                   call.timeout(access::status_timeout));
  const std::string problem =
      status ? problem_of_daemon(*status)
             : "the node's daemon does not answer: " + status.error().message();
  if (!problem.empty()) return fail_because(Errc::unavailable, problem);
  return status;
}

}  // namespace

Status Target::check_path() const {
  if (path_.contains('\0') || path_ != os::normal_path(path_)) {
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
  return entry.root.ends_with(volume_.text());
}

// A directory that was moved or deleted while it was published has lost its path, and passes for
// any volume. Otherwise its pod could never leave.
std::optional<fuse::MountEntry> Target::find() const {
  auto entry = fuse::find_mount(path_);
  if (!entry || is_in_its_place(*entry)) return entry;
  const std::filesystem::path shown = entry->root;
  const bool is_another_volume =
      shown.filename() == "data" && shown.parent_path().parent_path().filename() == "volumes";
  if (entry->is_whole || is_another_volume) return std::nullopt;
  return entry;
}

Status Target::cover_if_dead(const fuse::MountEntry& entry) const {
  // A daemon that listens is alive. If it hangs, statvfs() would too.
  if (access::may_ask(access::admin_address(entry.connection))) return {};
  // statvfs() would also hang while a watchdog keeps the mount for a successor (-o survive).
  if (!volumes_.is_ready()) return fail_because(Errc::unavailable, "no daemon serves the store");
  fuse::abort_abandoned_connections();
  struct statvfs unused{};
  if (::statvfs(path_.c_str(), &unused) == 0 || errno != ENOTCONN) return {};
  if (!is_in_its_place(entry)) return fail_because(Errc::no_entry, volume_is_gone);
  TRY(const Directory data, volumes_.open_data(volume_));
  return call_.commit([&] { return bind_mount(data, path_, flags_of(entry)); });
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
  TRY(const Directory data, volumes_.open_data(volume_));
  if (!is_read_only) TRY_STATUS(data.check(::faccessat(data.fd(), ".", W_OK, 0), "write"));
  TRY_STATUS(call_.commit([&] { return make_mount_point(path_); }));
  // A pod's author chooses the group, and must not open somebody's existing directory to it.
  if (options.group && !is_read_only && !volume_.is_existing()) {
    TRY_STATUS(give_to_group(data, *options.group));
  }
  return call_.commit([&] { return bind_mount(data, path_, options.flags); });
}

Status Target::unpublish() const {
  TRY_STATUS(check_path());
  // The node may be switched off after its last pod. But a pod must be able to leave a node that
  // has lost the store, and the daemon keeps what it cannot write yet.
  if (const auto entry = find()) {
    const auto synced = access::ask_daemon(access::admin_address(entry->connection),
                                           admin::AskSync(), call_.timeout(unpublish_sync_timeout));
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
  if (!is_in_its_place(*entry)) return Condition{.problem = volume_is_gone};
  if (const Status covered = cover_if_dead(*entry); !covered) {
    return Condition{.problem = "the node's daemon has died: " + covered.error().message()};
  }
  const fuse::MountEntry top = find().value_or(*entry);
  const auto status = status_if_serving(top, call_);
  if (!status) return Condition{.problem = status.error().message()};
  const Result<Usage> usage = usage_of(path_, call_.timeout(usage_timeout));
  if (!usage) return Condition{.problem = usage.error().message()};
  if (std::ranges::count(fuse::all_mounts(), path_, &fuse::MountEntry::directory) > 1) {
    return Condition{.usage = *usage,
                     .problem =
                         "the node's daemon has died, and containers that were running then "
                         "have lost the volume; replace the pod"};
  }
  return Condition{
      .usage = *usage, .problem = problem_of_lost_files(*status, top.root), .is_usable = true};
}

Result<Target::Condition> Target::health() const {
  if (find()) return examine();
  const auto mount = fuse::mount_leading_to(volumes_.root(), call_.timeout(usage_timeout));
  if (!mount || !*mount) return Condition{.problem = "no daemon serves the store"};
  const auto status = status_if_serving(**mount, call_);
  if (!status) return Condition{.problem = status.error().message()};
  TRY_STATUS(volumes_.open_data(volume_));
  return Condition{.is_usable = true};
}

}  // namespace plumeria::csi
