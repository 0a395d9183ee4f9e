// Which names the kernel may have cached, and in which directories it is to be given more.
//
// To take names back costs time, or an epoch, which also hurts those that are in use and have not
// changed (docs/kernel.md, "Names"). So a directory whose lock has gone twice gets none for a
// while: it is likely to go again. That while is counted in names, each of which costs a request.
//
// Invariant   A directory with a name that the kernel would use without asking is among those for
//             which lock_goes() says true, and its list, if it has one, has that name; or the name
//             was given out by take(). Threads: one. No I/O.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/number_set.h"
#include "base/time.h"
#include "fs/operations.h"

namespace plumeria::fuse {

enum class NameCache : std::uint8_t { automatic, always, never };

class CachedNames {
 public:
  // Names that are not cached after a lock has gone; four times as many as before if it goes
  // again so soon after the last of them, with cached names.
  static constexpr std::uint32_t uncached_least = 256, uncached_max = 16384;
  static constexpr Duration soon = 1s;
  static constexpr std::size_t directories_max = 16384;  // Of more, all are forgotten.
  // Bytes of names, of one directory and of all. One that does not fit has no list.
  static constexpr std::size_t list_max = 256 << 10, lists_max = 8 << 20;

  explicit CachedNames(NameCache policy) : policy_(policy) {}
  void never_cache() { policy_ = NameCache::never; }  // Requires: !any().
  void keep_lists() { keeps_lists_ = true; }
  bool keeps_lists() const { return keeps_lists_; }

  // So many names of the directory are about to be told under its lock. Whether to have them
  // cached.
  bool grant(TimePoint now, fs::InodeNumber directory, std::size_t names);
  // One that was granted: there, elsewhere, or before the last epoch.
  void add(fs::InodeNumber directory, std::string_view name);
  // The kernel moves a name, which stays as valid as it was.
  void moved(fs::InodeNumber from, fs::InodeNumber to, std::string_view new_name);
  // Whether it has names to be taken back.
  bool lock_goes(TimePoint now, fs::InodeNumber directory);
  // Its names, each ended by a zero; it has none then. Nothing if they are not known.
  std::optional<std::string> take(fs::InodeNumber directory);
  bool any() const { return !cached_.empty(); }
  // `being_listed`: the kernel may put names of these into its cache afterwards.
  void epoch_raised(const std::vector<fs::InodeNumber>& being_listed);
  // By the kernel, as each epoch makes it: that its lock has gone is remembered.
  void forgotten(fs::InodeNumber directory);

 private:
  struct Uncached {
    std::uint32_t left = 0, of = 0;
    TimePoint last{};  // of those that were told
  };

  Uncached& remember(fs::InodeNumber directory);
  std::optional<std::string> take_list(fs::InodeNumber directory);

  NameCache policy_;
  bool keeps_lists_ = false;
  NumberSet<fs::InodeNumber> cached_;
  absl::flat_hash_map<fs::InodeNumber, std::string> lists_;  // never iterated
  std::size_t listed_bytes_ = 0;
  absl::flat_hash_map<fs::InodeNumber, Uncached> uncached_;  // never iterated
};

}  // namespace plumeria::fuse
