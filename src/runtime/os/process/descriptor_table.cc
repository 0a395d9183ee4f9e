#include "runtime/os/process/descriptor_table.h"

#include <unistd.h>

#include <algorithm>
#include <utility>

namespace plumeria::os {
namespace {

// ThreadSanitizer assumes that all threads share one table of descriptors. It would report a race
// when two threads use the same number for different files.
#ifdef __SANITIZE_THREAD__
constexpr bool may_unshare_descriptors = false;
#else
constexpr bool may_unshare_descriptors = true;
#endif

}  // namespace

void keep_only_descriptors(std::vector<int> kept) {
  if (!may_unshare_descriptors) return;
  kept.push_back(STDERR_FILENO);
  if (::close_range(std::ranges::max(kept) + 1, ~0u, CLOSE_RANGE_UNSHARE) != 0) return;
  close_other_descriptors(std::move(kept));
}

void close_other_descriptors(std::vector<int> kept) {
  std::ranges::sort(kept);
  int first = STDERR_FILENO + 1;
  for (const int fd : kept) {
    if (fd > first) ::close_range(first, fd - 1, 0);
    first = std::max(first, fd + 1);
  }
  ::close_range(first, ~0u, 0);
}

}  // namespace plumeria::os
