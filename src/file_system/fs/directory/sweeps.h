// Decides which inodes to prefetch for programs that look names up in any order, and in any number
// of directories at once (docs/design/namespace.md, "Prefetching for tree walks"). It does no I/O
// and reads no clock.
//
// A call that has to wait for a lock is a *miss*. A *sweep* goes once through the files of one
// directory, or through its subdirectories. From the second miss on, each one takes it a *window*
// further, and the window grows.
//
// These are heuristics: they affect speed, never correctness.
//
// Memory     Bounded, because everything is forgotten now and then.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>

#include "file_system/fs/operations.h"
#include "runtime/base/containers/number_set.h"
#include "runtime/base/time.h"
#include "schema/format/directory.h"

namespace plumeria::fs {

class Sweeps {
 public:
  static constexpr std::size_t window_min = 16, window_max = 4096;  // inodes

  struct Miss {
    InodeNumber directory{};
    std::uint64_t version = 0;  // of the directory's inode
    InodeNumber inode{};
    bool is_directory = false;
  };
  struct Window {
    InodeNumber directory{};
    bool of_directories = false;
    std::uint64_t after = 0;  // a cookie
    std::size_t inodes = 0;
  };

  // Returns what the caller is to fetch. That sweep then ignores misses until fetched().
  // `is_full`: each new lock displaces another from this mount, so a prefetched lock is of use only
  // if it is needed soon.
  std::optional<Window> missed(TimePoint now, const Miss& miss, bool is_full);
  // `last` is the cookie of the last entry that was looked at, or nothing at the directory's end.
  void fetched(const Window& window, std::optional<std::uint64_t> last);

 private:
  using Key = std::pair<InodeNumber, bool>;  // as the first two fields of a Window
  struct Sweep {
    Miss last_miss;
    TimePoint missed_at{};
    std::uint64_t after = format::cookie_dotdot;
    std::size_t window = 0;
    bool is_fetching = false;
  };

  absl::flat_hash_map<Key, Sweep> sweeps_;
  NumberSet<InodeNumber> missed_;
  InodeNumber last_directory_{};
  TimePoint forget_at_{};
};

}  // namespace plumeria::fs
