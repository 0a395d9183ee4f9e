#include "node/fuse/events/watches.h"

#include <absl/functional/function_ref.h>
#include <absl/strings/ascii.h>
#include <absl/strings/str_cat.h>
#include <dirent.h>
#include <linux/kcmp.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include <array>
#include <cinttypes>
#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <string_view>
#include <vector>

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

// The inotify instances that a scan has read. Any user can have a million descriptors of one
// instance, by dup(2) and fork(2), and each would list all of its watches again.
class Instances {
 public:
  // Returns false if the instance is known. If kcmp(2) cannot tell, it counts as new.
  bool add(pid_t thread, int fd, Scan& scan) {
    std::size_t low = 0;
    ::syscall(SYS_kcmp, thread, thread, KCMP_FILES, 0L, 0L);  // If it blocks, then for this one.
    for (std::size_t high = sorted_.size(); low < high;) {
      const std::size_t middle = (low + high) / 2;
      const auto [other, its_fd] = sorted_[middle];
      const std::uint32_t process = scan.process.exchange(other);
      const long order = ::syscall(SYS_kcmp, thread, other, KCMP_FILE, long{fd}, long{its_fd});
      scan.process = process;
      if (order == 0) return false;
      if (order == 1) {
        high = middle;
      } else {
        low = middle + 1;
      }
    }
    sorted_.emplace(sorted_.begin() + static_cast<std::ptrdiff_t>(low), thread, fd);
    return true;
  }

 private:
  std::vector<std::pair<pid_t, int>> sorted_;  // in the order of kcmp(2)
};

// Returns whether the thread has any descriptor. /proc does not list threads, but has them.
bool scan_thread(const char* thread, std::uint32_t connection, Instances& read, Scan& scan) {
  bool has_any = false;
  for_each_number(absl::StrCat("/proc/", thread, "/fd"), scan, [&](int table, const char* fd) {
    has_any = true;
    if (!is_inotify(table, fd) || !read.add(std::atoi(thread), std::atoi(fd), scan)) return;
    std::ifstream info(absl::StrCat("/proc/", thread, "/fdinfo/", fd));
    for (std::string line; std::getline(info, line);) add_watch(line, connection, scan.watches);
  });
  return has_any;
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
  Instances read;
  scan.thread = ::gettid();
  for_each_number("/proc", scan, [&](int, const char* process) {
    scan.process = std::atoi(process);
    if (scan.skipped.contains(scan.process) || scan_thread(process, connection, read, scan)) return;
    // The first thread of a process may have ended before the others.
    bool is_read = false;
    for_each_number(absl::StrCat("/proc/", process, "/task"), scan, [&](int, const char* thread) {
      is_read = is_read || scan_thread(thread, connection, read, scan);
    });
  });
  scan.cpu_time = thread_cpu_time() - began;
  scan.is_done = true;
}

}  // namespace plumeria::fuse::events
