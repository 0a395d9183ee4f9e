#include "node/fuse/connection/kernel_locks.h"

#include <absl/strings/match.h>
#include <absl/strings/numbers.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>
#include <absl/strings/str_split.h>

#include <algorithm>
#include <fstream>
#include <sstream>

namespace plumeria::fuse {
namespace {

std::string read_table() {
  std::ostringstream table;
  table << std::ifstream("/proc/locks").rdbuf();
  return table.str();
}

std::string file_in_table(std::uint32_t connection, std::uint64_t inode) {
  return absl::StrFormat("%02x:%02x:%d", connection >> 20, connection & 0xfffff, inode);
}

}  // namespace

std::vector<KernelLock> kernel_locks_of(std::uint32_t connection, std::uint64_t inode) {
  return kernel_locks_in(read_table(), connection, inode);
}

bool has_file_lease(std::uint32_t connection, std::uint64_t inode) {
  const std::string file = absl::StrCat(" ", file_in_table(connection, inode), " ");
  const std::vector<std::string> lines = absl::StrSplit(read_table(), '\n');
  return std::ranges::any_of(lines, [&file](const std::string& line) {
    return absl::StrContains(line, file) && !absl::StrContains(line, " ADVISORY ");
  });
}

// A line is "1: POSIX  ADVISORY  WRITE 4711 00:2f:17 0 EOF". A waiter has "->" after the number.
std::vector<KernelLock> kernel_locks_in(std::string_view table, std::uint32_t connection,
                                        std::uint64_t inode) {
  const std::string file = file_in_table(connection, inode);
  const std::vector<std::string> lines = absl::StrSplit(std::string(table), '\n');
  std::vector<KernelLock> locks;
  for (const std::string& line : lines) {
    std::vector<std::string> words = absl::StrSplit(line, ' ', absl::SkipEmpty());
    KernelLock lock;
    lock.is_waiting = std::erase(words, "->") > 0;
    if (words.size() != 8 || words[5] != file || words[2] != "ADVISORY") continue;
    lock.is_flock = words[1] == "FLOCK";
    lock.is_exclusive = words[3] == "WRITE";
    if (!absl::SimpleAtoi(words[4], &lock.pid)) lock.pid = 0;
    lock.range = absl::StrCat(words[6], "-", words[7] == "EOF" ? "end" : words[7]);
    locks.push_back(std::move(lock));
  }
  return locks;
}

}  // namespace plumeria::fuse
