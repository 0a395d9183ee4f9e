// Tells people which files have lost changes: each in a message of the daemon, the last ones in
// `plumeria status`, and the first ones in the error of `plumeria sync`.
//
// Ownership  Borrows the kernel cache, which knows the paths, and the unacknowledged losses.
// Threads    The executor's.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "file_system/fs/operations.h"
#include "node/mount/kernel_cache.h"
#include "node/mount/losses/unacknowledged_losses.h"

namespace plumeria::mount {

class LostPaths {
 public:
  static constexpr std::size_t kept_max = 100;

  // `label` is host:directory of the mount. `unacknowledged` may be null.
  LostPaths(const KernelCache& kernel, std::string label, UnacknowledgedLosses* unacknowledged)
      : kernel_(kernel), label_(std::move(label)), unacknowledged_(unacknowledged) {}

  // `why` continues "PATH lost changes: ". A report that repeats the one before it is not logged,
  // because each page of a mapping fails by itself. Callers::changes_lost() has to follow.
  void report(fs::InodeNumber inode, const std::string& why);
  // For a path in the store that the kernel need not know. `uid` has made the lost change.
  void report(std::string path, const std::string& why, std::optional<std::uint32_t> uid,
              const std::string& saved_as);
  // The newest last. They are paths as KernelCache::path_of() gives them.
  const std::vector<std::string>& last() const { return last_; }
  void inherit(const std::vector<std::string>& paths) { last_ = paths; }

 private:
  void tell(std::string path, const std::string& text, std::optional<std::uint32_t> uid,
            const std::string& copy = "");

  const KernelCache& kernel_;
  const std::string label_;
  UnacknowledgedLosses* const unacknowledged_;
  std::vector<std::string> last_;
  std::string last_line_;
};

}  // namespace plumeria::mount
