#include "node/fuse/watchdog/purge_of_users.h"

#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>
#include <absl/strings/str_split.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <bit>
#include <filesystem>
#include <fstream>
#include <string>
#include <tuple>
#include <vector>

#include "runtime/os/file/host_file.h"

namespace plumeria::fuse {
namespace {

// process_madvise(2) takes less than 2 GiB at a time.
constexpr std::uint64_t paged_out_together = 1u << 30;

// The entries of a directory in /proc that are numbers.
std::vector<int> numbers_in(const std::string& path) {
  std::vector<int> numbers;
  std::error_code error;
  for (std::filesystem::directory_iterator entry(path, error);
       !error && entry != std::default_sentinel; entry.increment(error)) {
    int number = 0;
    if (absl::SimpleAtoi(entry->path().filename().string(), &number)) numbers.push_back(number);
  }
  return numbers;
}

// mmap(2) of a direct handle invalidates all pages, also the mapped and the dirty ones. The read
// fails, and makes the kernel distrust its attributes.
void evict_pages(int file) {
  void* const mapping = ::mmap(nullptr, 1, PROT_READ, MAP_PRIVATE, file, 0);
  if (mapping != MAP_FAILED) ::munmap(mapping, 1);
  (void)::posix_fadvise(file, 0, 0, POSIX_FADV_DONTNEED);
  char byte = 0;
  std::ignore = ::pread(file, &byte, 1, 0);
}

struct Mapping {
  std::uint64_t inode = 0, begin = 0, end = 0;
  bool can_store = false;
};

// A line of `maps` has the addresses, the permissions, the offset, the device and the inode.
std::vector<Mapping> mappings_of(int pid, std::uint32_t connection) {
  const std::string device = absl::StrFormat("%02x:%02x", connection >> 20, connection & 0xfffff);
  std::vector<Mapping> mappings;
  std::ifstream maps(absl::StrCat("/proc/", pid, "/maps"));
  for (std::string line; std::getline(maps, line);) {
    const std::vector<std::string> words = absl::StrSplit(line, ' ', absl::SkipEmpty());
    if (words.size() < 5 || words[3] != device) continue;
    const std::pair<std::string, std::string> addresses = absl::StrSplit(words[0], '-');
    Mapping one{.can_store = words[1].contains('w') && words[1].contains('s')};
    if (absl::SimpleAtoi(words[4], &one.inode) &&
        absl::SimpleHexAtoi(addresses.first, &one.begin) &&
        absl::SimpleHexAtoi(addresses.second, &one.end)) {
      mappings.push_back(one);
    }
  }
  return mappings;
}

class Purger {
 public:
  Purger(std::uint32_t connection, const std::set<std::uint64_t>& open_inodes)
      : connection_(connection), open_inodes_(open_inodes) {}

  void page_out_mappings(int pid, int process) const {
    for (auto [inode, begin, end, can_store] : mappings_of(pid, connection_)) {
      if (!open_inodes_.contains(inode)) continue;
      for (; begin < end; begin += paged_out_together) {
        const iovec range{std::bit_cast<void*>(begin), std::min(end - begin, paged_out_together)};
        ::syscall(SYS_process_madvise, process, &range, 1, MADV_PAGEOUT, 0);
      }
    }
  }

  // Opening the file again would need a request, so the descriptor is copied.
  void evict_open_files(int pid, int process) const {
    const std::string table = absl::StrCat("/proc/", pid, "/fd/");
    for (const int fd : numbers_in(table)) {
      if (!is_ours(AT_FDCWD, absl::StrCat(table, fd))) continue;
      const os::FileDescriptor copy(static_cast<int>(::syscall(SYS_pidfd_getfd, process, fd, 0)));
      if (copy && is_ours(copy.get(), "")) evict_pages(copy.get());
    }
  }

 private:
  bool is_ours(int directory, const std::string& name) const {
    struct statx file{};
    constexpr int flags = AT_STATX_DONT_SYNC | AT_EMPTY_PATH;
    return ::statx(directory, name.c_str(), flags, STATX_TYPE | STATX_INO, &file) == 0 &&
           (file.stx_dev_major << 20 | file.stx_dev_minor) == connection_ &&
           S_ISREG(file.stx_mode) && open_inodes_.contains(file.stx_ino);
  }

  const std::uint32_t connection_;
  const std::set<std::uint64_t>& open_inodes_;
};

}  // namespace

// The mappings come first, because posix_fadvise(2) leaves mapped pages alone.
void purge_users(std::uint32_t connection, const std::set<std::uint64_t>& open_inodes) {
  const Purger purger(connection, open_inodes);
  for (const auto step : {&Purger::page_out_mappings, &Purger::evict_open_files}) {
    for (const int pid : numbers_in("/proc")) {
      const os::FileDescriptor process(static_cast<int>(::syscall(SYS_pidfd_open, pid, 0)));
      if (process) (purger.*step)(pid, process.get());
    }
  }
}

bool can_store_into(std::uint32_t pid, std::uint32_t connection, std::uint64_t inode) {
  return std::ranges::any_of(
      mappings_of(static_cast<int>(pid), connection),
      [inode](const Mapping& one) { return one.inode == inode && one.can_store; });
}

}  // namespace plumeria::fuse
