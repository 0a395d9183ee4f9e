// The mounts of this process's namespace, as /proc/self/mountinfo lists them (proc(5)).
//
// Threads     Any. Reading the table waits for no file system.
// Errors      None. A table that cannot be read is empty.
#pragma once

#include <string>
#include <vector>

namespace plumeria::os {

// Paths and the source are unescaped.
struct MountInfo {
  unsigned device_major = 0, device_minor = 0;
  std::string root;  // within the file system; ends with "//deleted" if it has been removed
  std::string directory;
  std::string mount_options;  // separated by commas, like `superblock_options`
  std::string type;
  std::string source;
  std::string superblock_options;

  bool is_plumeria() const { return type == "fuse.plumeria" || type == "fuseblk.plumeria"; }
};

// In the order in which the mounts were made.
std::vector<MountInfo> read_mountinfo();

}  // namespace plumeria::os
