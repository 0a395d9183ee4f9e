#include "node/fuse/events/watches.h"

#include <absl/functional/function_ref.h>
#include <absl/strings/ascii.h>
#include <absl/strings/str_cat.h>
#include <dirent.h>
#include <time.h>
#include <unistd.h>

#include <array>
#include <cinttypes>
#include <cstdio>
#include <fstream>
#include <string_view>

namespace plumeria::fuse::events {
namespace {

Duration thread_cpu_time() {
  timespec time{};
  ::clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  return std::chrono::seconds(time.tv_sec) + Duration(time.tv_nsec);
}

// Visits the entries of a directory in /proc that are numbers.
void for_each_number(const std::string& path, const Scan& scan,
                     absl::FunctionRef<void(int directory, const char* name)> visit) {
  DIR* const directory = ::opendir(path.c_str());
  if (directory == nullptr) return;
  for (const dirent* entry; !scan.is_cancelled && (entry = ::readdir(directory)) != nullptr;) {
    if (absl::ascii_isdigit(entry->d_name[0])) visit(::dirfd(directory), entry->d_name);
  }
  ::closedir(directory);
}

bool is_inotify(int directory, const char* name) {
  constexpr std::string_view wanted = "anon_inode:inotify";
  std::array<char, wanted.size() + 1> target;
  const ssize_t length = ::readlinkat(directory, name, target.data(), target.size());
  return length == std::ssize(wanted) && std::string_view(target.data(), wanted.size()) == wanted;
}

}  // namespace

void add_watch(const std::string& line, std::uint32_t connection, Watches& watches) {
  std::uint64_t inode = 0;
  std::uint32_t device = 0, mask = 0;
  const int fields = std::sscanf(line.c_str(), "inotify wd:%*x ino:%" SCNx64 " sdev:%x mask:%x",
                                 &inode, &device, &mask);
  if (fields == 3 && device == connection) watches[inode] |= mask;
}

void scan_watches(std::uint32_t connection, Scan& scan) {
  const Duration began = thread_cpu_time();
  for_each_number("/proc", scan, [&](int, const char* process) {
    for_each_number(absl::StrCat("/proc/", process, "/fd"), scan, [&](int table, const char* fd) {
      if (!is_inotify(table, fd)) return;
      std::ifstream info(absl::StrCat("/proc/", process, "/fdinfo/", fd));
      for (std::string line; std::getline(info, line);) add_watch(line, connection, scan.watches);
    });
  });
  scan.cpu_time = thread_cpu_time() - began;
}

}  // namespace plumeria::fuse::events
