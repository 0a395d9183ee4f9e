// In which directories the kernel may have names cached, and in which it is to be given more.
//
// Cached names can only be taken back all at once, by an epoch, which also hurts those that are in
// use and have not changed (docs/kernel.md, "Names"). So none is raised for a directory without
// any, and one whose lock has gone twice gets none for a while: it is likely to go again. That
// while is counted in names, each of which costs a request.
//
// Invariant   A directory with a name that the kernel would use without asking is among those for
//             which lock_goes() says true. Threads: one. No I/O.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstdint>
#include <vector>

#include "base/number_set.h"
#include "base/time.h"
#include "fs/operations.h"

namespace plumeria::fuse {

enum class NameCache : std::uint8_t { automatic, always, never };

class CachedNames {
 public:
  // Names that are not cached after a lock has gone; four times as many as before if it goes
  // again so soon after the last of them, and takes an epoch.
  static constexpr std::uint32_t uncached_least = 256, uncached_max = 16384;
  static constexpr Duration soon = 1s;
  static constexpr std::size_t directories_max = 16384;  // Of more, all are forgotten.

  explicit CachedNames(NameCache policy) : policy_(policy) {}
  void never_cache() { policy_ = NameCache::never; }  // Requires: !any().

  // So many names of the directory are about to be told under its lock. Whether to have them
  // cached.
  bool grant(TimePoint now, fs::InodeNumber directory, std::size_t names);
  // One may be cached there that was granted elsewhere, or before the last epoch.
  void may_have(fs::InodeNumber directory) { cached_.insert(directory); }
  // The kernel moves a name, which stays as valid as it was.
  void moved(fs::InodeNumber from, fs::InodeNumber to);
  // Whether that takes an epoch.
  bool lock_goes(TimePoint now, fs::InodeNumber directory);
  bool any() const { return !cached_.empty(); }
  // `being_listed`: the kernel may put names of these into its cache afterwards.
  void epoch_raised(const std::vector<fs::InodeNumber>& being_listed);
  // By the kernel, as each epoch makes it: that its lock has gone is remembered.
  void forgotten(fs::InodeNumber directory) { cached_.erase(directory); }

 private:
  struct Uncached {
    std::uint32_t left = 0, of = 0;
    TimePoint last{};  // of those that were told
  };

  Uncached& remember(fs::InodeNumber directory);

  NameCache policy_;
  NumberSet<fs::InodeNumber> cached_;
  absl::flat_hash_map<fs::InodeNumber, Uncached> uncached_;  // never iterated
};

}  // namespace plumeria::fuse
