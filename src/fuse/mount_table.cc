#include "fuse/mount_table.h"

#include <absl/strings/escaping.h>
#include <absl/strings/match.h>
#include <absl/strings/str_split.h>
#include <fcntl.h>
#include <poll.h>
#include <sys/mount.h>
#include <sys/vfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstdio>
#include <fstream>
#include <vector>

namespace plumeria::fuse {
namespace {

struct MountLine {
  std::string number, parent;  // of mounts
  bool is_ours = false;
  MountEntry entry;
};

// Blanks and backslashes are written as octal numbers.
std::string unescaped(const std::string& field) {
  std::string text;
  return absl::CUnescape(field, &text, nullptr) ? text : std::string();
}

// In the order of mounting.
std::vector<MountLine> mount_table() {
  std::ifstream table("/proc/self/mountinfo");
  std::vector<MountLine> all;
  for (std::string line; std::getline(table, line);) {
    // Number, parent, device, root, mount point, options, …, "-", type, source, ….
    const std::vector<std::string> fields = absl::StrSplit(line, ' ');
    unsigned major = 0, minor = 0;
    if (fields.size() < 10 || std::sscanf(fields[2].c_str(), "%u:%u", &major, &minor) != 2)
      continue;
    const bool is_synchronous = absl::StrContains(fields.back(), ",sync,");
    all.push_back({fields[0],
                   fields[1],
                   absl::StrContains(line, " - fuse.plumeria "),
                   {.directory = unescaped(fields[4]),
                    .connection = (major << 20) | minor,
                    .is_whole = fields[3] == "/",
                    .options = fields[5] + (is_synchronous ? ",sync" : ""),
                    .source = unescaped(fields[fields.size() - 2])}});
  }
  return all;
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

std::vector<MountEntry> mounts_of(std::uint32_t connection) {
  std::vector<MountEntry> found;
  for (MountLine& line : mount_table()) {
    if (line.is_ours && line.entry.connection == connection) {
      found.insert(found.begin(), std::move(line.entry));
    }
  }
  return found;
}

MountsInside::MountsInside(std::uint32_t connection)
    : connection_(connection), table_(::open("/proc/self/mountinfo", O_RDONLY | O_CLOEXEC)) {}

// Each change of the table is told once, as a priority event (proc(5), /proc/pid/mounts).
std::string MountsInside::news() {
  pollfd change{table_.get(), POLLPRI, 0};
  if (::poll(&change, 1, 0) <= 0) return {};
  const std::vector<MountLine> table = mount_table();
  for (const MountLine& ours : table) {
    if (!ours.is_ours || ours.entry.connection != connection_) continue;
    for (const MountLine& line : table) {
      const bool covers_all = line.entry.directory == ours.entry.directory;
      if (line.parent == ours.number && !covers_all) return line.entry.directory;
    }
  }
  return {};
}

std::vector<MountEntry> named_like_snapshots_of(const MountEntry& mount) {
  if (!mount.source.starts_with('/')) return {};  // The server shows it.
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
  // Another process asks, because whoever asks a daemon that hangs waits for ever.
  constexpr int answers = 0, dead = 1;
  const pid_t child = ::fork();
  if (child < 0) return false;
  if (child == 0) {
    // Unlike attributes, this is never answered from the kernel's cache.
    struct statfs what {};
    ::_exit(::statfs(path.c_str(), &what) != 0 && errno == ENOTCONN ? dead : answers);
  }
  for (int look = 0; look < 100; ++look) {
    int status = 0;
    if (::waitpid(child, &status, WNOHANG) == child) {
      return WIFEXITED(status) && WEXITSTATUS(status) == dead;
    }
    ::usleep(20'000);
  }
  ::kill(child, SIGKILL);
  return false;
}

int unmount(const std::string& path, bool lazily) {
  return ::umount2(path.c_str(), (lazily ? MNT_DETACH : 0) | UMOUNT_NOFOLLOW) == 0 ? 0 : errno;
}

}  // namespace plumeria::fuse
