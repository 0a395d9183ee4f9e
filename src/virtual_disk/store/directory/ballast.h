// Space of the host that is held back for what the logs have promised. If something else fills the
// host's disk, a new inode or directory block could not be written, nor the data of a file that are
// in a log. Their lock could then not be released, and other mounts could not even remove files. So
// the store keeps a 64th of the host's space allocated, but 4 to 16 MiB. It frees that *ballast*
// block by block for such writes.
//
// The space is in a file without a name, so it is no part of the store and ends with the process.
//
// Threads    The store's executor.
// Errors     None. A host that cannot make such a file, or has little space, gets no ballast.
#pragma once

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cstdint>
#include <string>
#include <utility>

#include "runtime/os/file/host_file.h"

namespace plumeria::stores {

class Ballast {
 public:
  void open(const std::string& directory) {
    file_ = os::FileDescriptor(::open(directory.c_str(), O_TMPFILE | O_RDWR | O_CLOEXEC, 0600));
  }
  // Brings the ballast back to its full size for a host of `total` bytes, if that has twice the
  // size `available`. Returns how many bytes it has taken.
  std::uint64_t refill(std::uint64_t total, std::uint64_t available) {
    const std::uint64_t full = std::clamp(total / 64 / step * step, size_min, size_max);
    if (!file_ || size_ >= full || available < 2 * full) return 0;
    if (::fallocate(file_.get(), 0, 0, static_cast<off_t>(full)) != 0) return 0;
    return full - std::exchange(size_, full);
  }
  // Frees a little if `attempt` has failed for lack of space. Returns whether to try again.
  bool makes_room_for(const Status& attempt) {
    if (attempt || attempt.error().code != Errc::no_space || size_ == 0) return false;
    size_ -= step;
    return ::ftruncate(file_.get(), static_cast<off_t>(size_)) == 0;
  }

 private:
  static constexpr std::uint64_t size_min = 4u << 20, size_max = 16u << 20,
                                 step = os::host_block;  // bytes

  os::FileDescriptor file_;
  std::uint64_t size_ = 0;
};

}  // namespace plumeria::stores
