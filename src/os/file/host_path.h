// Paths as people type them, made into paths that mean the same from any working directory.
//
// Threads  Any.
#pragma once

#include <string>

#include "base/result.h"

namespace plumeria::os {

// These two do not touch what the path names, so they cannot hang on it.
std::string absolute_path(const std::string& path);
// Absolute, and without ".", ".." and a slash at the end.
std::string normal_path(const std::string& path);

// Absolute, without symbolic links. Errc::no_entry, not_directory.
Result<std::string> real_directory(const std::string& path);
// False also if it cannot be read.
bool has_entries(const std::string& directory);

// What a process that runs opens again. If it has come to lie on a Plumeria mount, that may be this
// process, or wait for it.
class PathToReopen {
 public:
  explicit PathToReopen(const std::string& path);
  const std::string& name() const { return name_; }  // absolute
  // Errc::not_permitted: it lies on such a mount. Does not touch the path.
  Status check() const;

 private:
  std::string name_, real_at_first_;
};

}  // namespace plumeria::os
