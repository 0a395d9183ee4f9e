// Converts paths as people type them into paths that mean the same in any working directory.
//
// Threads     Any.
#pragma once

#include <optional>
#include <string>

#include "runtime/base/result.h"

namespace plumeria::os {

// absolute_path() and normal_path() do not access the file, so they cannot hang on it. If the
// working directory has been deleted, a relative path becomes one at which nothing can exist.
std::string absolute_path(const std::string& path);
// Returns an absolute path without ".", ".." or a trailing slash.
std::string normal_path(const std::string& path);

// Absolute, without symbolic links. Errc::no_entry, not_directory, access, io.
Result<std::string> real_directory(const std::string& path);
// Whether the directory has entries. False if it cannot be read.
bool has_entries(const std::string& directory);
// What a symbolic link contains; nothing for any other file.
std::optional<std::string> link_target(const std::string& path);

// A path that a running process will open again, such as its log file. If a Plumeria mount has
// covered the path meanwhile, opening it could deadlock: this process may serve that mount, or the
// mount may be waiting for this process.
class PathToReopen {
 public:
  explicit PathToReopen(const std::string& path);
  const std::string& name() const { return name_; }  // absolute
  // Errc::not_permitted if the path lies on a Plumeria mount. Does not access the path.
  Status check() const;

 private:
  std::string name_, real_at_first_;
};

}  // namespace plumeria::os
