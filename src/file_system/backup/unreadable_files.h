// Decides what the unreadable pages of a snapshot mean for its stream. A page that no file has
// means nothing; it is sent as disk::filler().
//
// Threads  The executor's.
// Errors   Those of the image, and of fsck::run().
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "file_system/backup/compare.h"
#include "file_system/backup/image.h"

namespace plumeria::backup {

struct Unreadable {
  std::map<std::uint64_t, std::string> files;  // paths by inode, of the files that lack data
  bool has_metadata = false;

  bool any() const { return has_metadata || !files.empty(); }
  friend bool operator==(const Unreadable&, const Unreadable&) = default;
};

// Finds out what Image::failures() belong to. If there are any, that reads all metadata.
Task<Result<Unreadable>> find_unreadable(World world, Image& image);

// Logs a warning for each file, and returns an Errc::corrupt that sums them up.
// Requires: `unreadable` came from this image, and is not empty.
Error report_unreadable(const Unreadable& unreadable, const Image& image);

// Adds to the differences of two images every small block that a file has got in between, even if
// its bytes are the same. The receiver may have filler in a block that was free in `base`.
Task<Status> add_new_small_blocks(Executor& executor, Image& base, Image& image,
                                  std::vector<Difference>& differences);

}  // namespace plumeria::backup
