// Tells people which files have lost changes: each in a message of the daemon, and the last ones in
// `plumeria status`.
//
// Ownership  Borrows the kernel cache, which knows the paths.
// Threads    The executor's.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "file_system/fs/operations.h"
#include "node/mount/kernel_cache.h"

namespace plumeria::mount {

class LostPaths {
 public:
  static constexpr std::size_t kept_max = 100;

  // `label` is host:directory of the mount.
  LostPaths(const KernelCache& kernel, std::string label)
      : kernel_(kernel), label_(std::move(label)) {}

  // `why` continues "PATH lost changes: ". A report that repeats the one before it is dropped,
  // because each page of a mapping fails by itself.
  void report(fs::InodeNumber inode, const std::string& why);
  // The newest last. They are paths as KernelCache::path_of() gives them.
  const std::vector<std::string>& last() const { return last_; }
  void inherit(const std::vector<std::string>& paths) { last_ = paths; }

 private:
  const KernelCache& kernel_;
  const std::string label_;
  std::vector<std::string> last_;
  std::string last_line_;
};

}  // namespace plumeria::mount
