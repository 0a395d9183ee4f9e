#include "node/fuse/mounting/mount_table.h"

#include <absl/strings/match.h>
#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/strip.h>
#include <fcntl.h>
#include <linux/limits.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/vfs.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <deque>
#include <filesystem>
#include <vector>

#include "node/fuse/mounting/control_files.h"
#include "node/fuse/mounting/fusermount.h"
#include "node/fuse/mounting/outer_root.h"
#include "node/fuse/protocol/wire.h"
#include "runtime/os/file/host_path.h"
#include "runtime/os/file/mountinfo.h"
#include "runtime/os/net/local_sockets.h"
#include "runtime/os/process/child_call.h"
#include "runtime/os/process/pidfd.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::fuse {
namespace {

struct MountLine {
  bool is_ours = false;
  MountEntry entry;
};

std::uint32_t owner_in(const std::string& options) {
  constexpr std::string_view key = ",user_id=";
  const std::size_t at = options.find(key);
  return at == std::string::npos ? 0 : std::strtoul(&options[at + key.size()], nullptr, 10);
}

// All mounts of this namespace, in the order in which they were made.
std::vector<MountLine> mount_table() {
  std::vector<MountLine> all;
  for (const os::MountInfo& mount : os::read_mountinfo()) {
    const bool is_synchronous = absl::StrContains(mount.superblock_options, ",sync,");
    all.push_back(
        {mount.is_plumeria(),
         {.directory = mount.directory,
          .connection = (mount.device_major << 20) | mount.device_minor,
          .is_whole = mount.root == "/" || mount.root == absl::StrCat("/", inner_root_name),
          .options = mount.mount_options + (is_synchronous ? ",sync" : ""),
          .source = mount.source,
          .owner = owner_in(mount.superblock_options),
          .root = std::string(absl::StripSuffix(mount.root, "//deleted")),
          .has_read_only_superblock = mount.superblock_options.starts_with("ro,")}});
  }
  return all;
}

// Follows the symbolic links of the path, except those in a Plumeria mount, which it never enters.
std::string resolve_outside_of_mounts(const std::string& path) {
  constexpr int links_max = 40;  // as in the kernel
  std::error_code error;
  const std::filesystem::path whole = std::filesystem::absolute(path, error);
  std::deque<std::filesystem::path> left(whole.begin(), whole.end());
  std::filesystem::path reached = "/";
  for (int links = 0; !left.empty() && links < links_max;) {
    reached = os::normal_path(reached / left.front());
    left.pop_front();
    if (!mount_point_above(reached).empty()) continue;
    const std::filesystem::path target = std::filesystem::read_symlink(reached, error);
    if (error) continue;
    ++links;
    reached = reached.parent_path();
    left.insert(left.begin(), target.begin(), target.end());
  }
  return reached;
}

Result<MountEntry> mount_with(const struct statx& file, const std::string& path) {
  std::vector<MountEntry> mounts = mounts_of((file.stx_dev_major << 20) | file.stx_dev_minor);
  if (mounts.empty()) return fail(Errc::invalid, path + " is not in a Plumeria file system");
  return std::move(mounts.back());
}

}  // namespace

std::optional<MountEntry> find_mount(const std::string& path) {
  std::optional<MountEntry> found;
  for (MountLine& line : mount_table()) {
    if (line.entry.directory != path) continue;
    found.reset();
    if (line.is_ours) found = std::move(line.entry);
  }
  return found;
}

std::vector<MountEntry> all_mounts() {
  std::vector<MountEntry> found;
  for (MountLine& line : mount_table()) {
    if (line.is_ours) found.push_back(std::move(line.entry));
  }
  return found;
}

// With this flag the kernel answers from its cache, however old that is.
std::uint64_t bound_inode_of(const MountEntry& mount) {
  struct statx status{};
  const bool is_known =
      ::statx(AT_FDCWD, mount.directory.c_str(), AT_STATX_DONT_SYNC, STATX_INO, &status) == 0;
  return is_known ? status.stx_ino : 0;
}

bool lies_on(const std::string& path, std::uint32_t connection) {
  const std::size_t slash = path.rfind('/');
  for (const std::string& one : {path, slash == path.npos ? "." : path.substr(0, slash + 1)}) {
    struct statx status{};
    if (::statx(AT_FDCWD, one.c_str(), AT_STATX_DONT_SYNC, 0, &status) != 0) continue;
    return ((status.stx_dev_major << 20) | status.stx_dev_minor) == connection;
  }
  return false;
}

std::vector<MountEntry> mounts_of(std::uint32_t connection) {
  std::vector<MountEntry> found;
  for (MountLine& line : mount_table()) {
    if (line.is_ours && line.entry.connection == connection) {
      found.insert(found.begin(), std::move(line.entry));
    }
  }
  return found;
}

// See Documentation/ABI/testing/sysfs-class-bdi of Linux. Only the type fuseblk has a major number.
bool has_superblock(std::uint32_t connection) {
  const std::uint32_t major_number = connection >> 20U;
  const std::string path = absl::StrCat("/sys/class/bdi/", major_number, ":", connection & 0xfffffU,
                                        major_number != 0 ? "-fuseblk" : "");
  return ::access(path.c_str(), F_OK) == 0;
}

std::uint64_t mount_namespace() {
  struct stat status{};
  return ::stat("/proc/self/ns/mnt", &status) == 0 ? status.st_ino : 0;
}

std::vector<MountEntry> named_like_snapshots_of(const MountEntry& mount) {
  if (!mount.source.starts_with('/')) return {};  // A server's snapshots do not need this mount.
  std::vector<MountEntry> found;
  for (const MountLine& line : mount_table()) {
    if (line.is_ours && absl::StartsWith(line.entry.source, mount.source + "@")) {
      found.push_back(line.entry);
    }
  }
  return found;
}

std::string mount_point_above(std::string path) {
  while (!path.empty()) {
    if (is_mounted(path)) return path;
    path.resize(path.rfind('/') == std::string::npos ? 0 : path.rfind('/'));
  }
  return path;
}

bool is_dead_mount(const std::string& path) {
  abort_abandoned_connections();
  // A child process asks, because a request to a daemon that hangs never returns.
  constexpr int answers = 0, dead = 1;
  const pid_t child = ::fork();
  if (child < 0) return false;
  if (child == 0) {
    // Unlike stat(2), statfs(2) is never answered from the kernel's cache.
    struct statfs what{};
    const int error = ::statfs(path.c_str(), &what) == 0 ? 0 : errno;
    ::_exit(error == ENOTCONN || error == ECONNABORTED ? dead : answers);
  }
  for (int look = 0; look < 100; ++look) {
    int status = 0;
    if (::waitpid(child, &status, WNOHANG) == child) {
      return WIFEXITED(status) && WEXITSTATUS(status) == dead;
    }
    ::usleep(20'000);
  }
  ::kill(child, SIGKILL);
  // The child keeps the mount busy until it has ended. It cannot end if the daemon has read its
  // request, so this wait is bounded too.
  for (int look = 0; look < 100 && ::waitpid(child, nullptr, WNOHANG) == 0; ++look)
    ::usleep(20'000);
  return false;
}

int unmount(const std::string& path, bool lazily) {
  if (::umount2(path.c_str(), (lazily ? MNT_DETACH : 0) | UMOUNT_NOFOLLOW) == 0) return 0;
  return errno == EPERM ? unmount_as_user(path, lazily) : errno;
}

int unmount_within(const std::string& path, bool lazily, Duration timeout) {
  const auto mounts_there = [&path] {
    int count = 0;
    for (const MountLine& line : mount_table()) count += line.entry.directory == path ? 1 : 0;
    return count;
  };
  const int before = mounts_there();
  const pid_t child = ::fork();
  if (child < 0) return unmount(path, lazily);
  if (child == 0) {
    ::close_range(0, ~0u, 0);  // A reader of the command's output must not wait for this child.
    ::_exit(unmount(path, lazily));
  }
  os::drop_oom_protection(child);
  const os::FileDescriptor process = os::open_pidfd(child);
  for (; process && !os::wait_for_end(process, timeout); timeout = 100ms) {
    if (mounts_there() < before) return 0;
  }
  int status = 0;
  if (::waitpid(child, &status, 0) == child && WIFEXITED(status)) return WEXITSTATUS(status);
  return mounts_there() < before ? 0 : EBUSY;  // SIGCHLD is ignored, or the child was killed.
}

Result<MountEntry> mount_containing(const std::string& path) {
  struct statx status{};
  if (::statx(AT_FDCWD, path.c_str(), AT_STATX_DONT_SYNC, STATX_TYPE, &status) != 0) {
    if (errno == ENOENT) return fail(Errc::no_entry, path);
    return fail_because(Errc::io, absl::StrCat(path, ": ", std::strerror(errno)));
  }
  return mount_with(status, path);
}

Result<std::optional<MountEntry>> mount_leading_to(const std::string& path, Duration timeout) {
  const std::optional<MountEntry> by_name =
      find_mount(mount_point_above(resolve_outside_of_mounts(path)));
  if (!by_name) return by_name;
  const auto look_up = [&path]() -> std::string {
    const Result<MountEntry> found = mount_containing(path);
    if (found) return absl::StrCat(found->connection);
    const Errc code = found.error().code;
    return code == Errc::no_entry ? "missing" : code == Errc::invalid ? "outside" : "unknown";
  };
  const std::string answer = os::call_in_child(look_up, timeout).value_or("unknown");
  if (answer == "missing") return fail(Errc::no_entry, path);
  if (answer == "outside") return std::optional<MountEntry>();
  std::uint32_t connection = 0;
  if (!absl::SimpleAtoi(answer, &connection) || connection == by_name->connection) return by_name;
  const std::vector<MountEntry> mounts = mounts_of(connection);
  return mounts.empty() ? by_name : std::optional<MountEntry>(mounts.back());
}

std::optional<std::string> status_through_mount(const std::string& directory, Duration timeout) {
  const auto get = [&directory] {
    std::string value(XATTR_SIZE_MAX, '\0');
    const ssize_t size =
        ::getxattr(directory.c_str(), status_attribute, value.data(), value.size());
    value.resize(size < 0 ? 0 : static_cast<std::size_t>(size));
    return value;
  };
  return os::call_in_child(get, timeout);
}

Status sync_through_mount(const std::string& path) {
  // The ioctl of a pipe or a device would not reach the file system.
  std::error_code ignored;
  std::filesystem::path opened = path;
  if (std::filesystem::is_other(opened, ignored)) {
    opened = std::filesystem::canonical(opened, ignored).parent_path();
  }
  const os::FileDescriptor file(::open(opened.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
  if (file && ::ioctl(file.get(), ioctl_sync) == 0) return {};
  const std::string why = absl::StrCat("cannot sync ", path, ": ", std::strerror(errno));
  std::string losses(loss_report_size + 1, '\0');
  if (file) (void)::ioctl(file.get(), ioctl_acknowledge, losses.data());
  return fail_because(Errc::io, losses[0] == '\0' ? why : absl::StrCat(path, ": ", losses.c_str()));
}

// Until the kernel has asked the daemon, the root of a mount has the number 1, even with `subdir`.
Result<MountedFile> mounted_file(int file, const std::string& name) {
  struct statx status{};
  if (::statx(file, "", AT_EMPTY_PATH | AT_STATX_FORCE_SYNC, STATX_BASIC_STATS, &status) != 0) {
    return fail(os::host_error(errno, "stat", name));
  }
  TRY(MountEntry mount, mount_with(status, name));
  struct statvfs flags{};
  const bool is_read_only = ::fstatvfs(file, &flags) == 0 && (flags.f_flag & ST_RDONLY) != 0;
  return MountedFile{std::move(mount), status.stx_ino, S_ISDIR(status.stx_mode), is_read_only};
}

// fgetxattr(2) refuses a descriptor with O_PATH.
Result<std::string> quota_through_mount(int file, const std::string& name) {
  const std::string path = absl::StrCat("/proc/self/fd/", file);
  std::string value(XATTR_SIZE_MAX, '\0');
  const ssize_t size = ::getxattr(path.c_str(), quota_attribute, value.data(), value.size());
  if (size < 0 && errno != ENODATA) return fail(os::host_error(errno, "read its quota", name));
  value.resize(size < 0 ? 0 : static_cast<std::size_t>(size));
  return value;
}

}  // namespace plumeria::fuse
