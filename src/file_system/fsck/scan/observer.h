// Watches a check or a repair: it shows the progress, and may stop a repair.
//
// Threads  Every call comes from the executor's thread.
#pragma once

#include <cstdint>
#include <string_view>
#include <vector>

namespace plumeria::fsck {

// How far a scrub has examined the data of files, which it does in the order of their inodes.
struct ScrubPosition {
  std::uint64_t inode = 0, offset = 0;    // the first byte that is still to be examined
  std::uint64_t bytes = 0;                // of data that have been read
  std::vector<std::uint64_t> unreadable;  // the files before that byte that have to be reported
};

class Observer {
 public:
  virtual ~Observer() = default;
  // Called often. `phase` names what is being worked on, such as "inodes" or "directories". `done`
  // is the position within the phase. In some phases it counts the items so far. In others it is
  // the number of the current inode, block, allocation group or slot, and skips unused ones.
  virtual void progress(std::string_view phase, std::uint64_t done) = 0;
  // Called often while a scrub reads the data of files. Both are bytes.
  virtual void data_progress(std::uint64_t /*done*/, std::uint64_t /*total*/) {}
  // Called often while a scrub examines the data of files, with where another could go on.
  virtual void reached(const ScrubPosition&) {}
  // Called before each write of a repair. Returning true stops the repair, which then fails with
  // Errc::interrupted. A check never calls it.
  virtual bool wants_end() = 0;
};

}  // namespace plumeria::fsck
