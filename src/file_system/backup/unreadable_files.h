// Finds out which files are affected by the pages that a send could not read from its snapshot
// (Image::failures()). An unreadable page of metadata, or of a file's data, makes the send fail. An
// unreadable page in free space for data does no harm, and is left out.
//
// Threads  The executor's.
// Errors   Those of the image, and of fsck::run().
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "file_system/backup/image.h"

namespace plumeria::backup {

struct Unreadable {
  // The files that have unreadable or missing data: their paths, by inode.
  std::map<std::uint64_t, std::string> files;
  bool has_metadata = false;

  bool any() const { return has_metadata || !files.empty(); }
  friend bool operator==(const Unreadable&, const Unreadable&) = default;
};

// Returns what the failures of `image` belong to. If there are any failures, this takes a check of
// the snapshot, which reads all its metadata.
Task<Result<Unreadable>> find_unreadable(World world, Image& image);

// Logs a warning for each affected file, and returns an Errc::corrupt that sums up the damage.
// Requires: `unreadable` came from this image, and unreadable.any() is true.
Error report_unreadable(const Unreadable& unreadable, const Image& image);

}  // namespace plumeria::backup
