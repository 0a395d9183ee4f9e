// Follows one program through a directory tree, and decides which inodes to prefetch for it
// (docs/design/namespace.md, "Prefetching for tree walks"). It does no I/O and reads no clock.
//
// The program's listings show where it is, and its other calls show its *intent*. A call that has
// to wait for a lock or for data is a *miss*. A miss lets the caller scan directories for a
// *window* of further inodes, and so does the use of the *marker*, the first file of the last
// window. The window grows each time.
//
//   events ─► begin_fetching() ─► next_scan(), scanned() ─► take_batch() ─► end_fetching()
//                                 ▲                              │
//                                 └───────── has_work() ─────────┘
//
// A subdirectory can be scanned only under its lock, so each batch goes one level further down.
//
// These are heuristics: they affect speed, never correctness. Events may come at any time, also
// between next_scan() and scanned().
//
// Memory     A few bits for each listed file and each directory whose numbers lie close together.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <optional>
#include <span>
#include <vector>

#include "file_system/fs/operations.h"
#include "runtime/base/containers/number_set.h"
#include "runtime/base/time.h"
#include "schema/lock/name.h"

namespace plumeria::fs {

class Walk {
 public:
  // What the program does with each file, as `find`, `ls -lR`, `cp -a` and `chown -R` do.
  enum class Intent : std::uint8_t { list, stat, read, change };
  static constexpr std::size_t window_min = 16, window_max = 512;  // inodes
  static constexpr std::size_t scan_size = 128;                    // entries
  // After a pause of this length, the window starts small again.
  static constexpr Duration pause_max = 1s;

  // The program begins to list `root`.
  Walk(TimePoint now, InodeNumber root);

  InodeNumber root() const { return path_.front().directory; }
  TimePoint active_at() const { return active_at_; }
  Intent intent() const { return intent_; }
  // Whether the program has listed the directory, and is in it or below it.
  bool is_in(InodeNumber directory) const { return depth_of(directory).has_value(); }
  // Whether such a listing has shown the file, and the program has not changed it since.
  bool expects(InodeNumber file) const { return depth_of_file(file).has_value(); }
  // Whether it is the first regular file of the last window.
  bool is_marker(InodeNumber inode) const { return marker_ == inode; }

  // Events.
  //
  // The program begins to list a subdirectory. Requires: is_in(parent).
  void enter(TimePoint now, InodeNumber parent, InodeNumber directory);
  // `is_miss`: locks were requested for the entries' attributes. Requires: is_in(directory).
  void listed(TimePoint now, InodeNumber directory, std::span<const DirectoryEntry> entries,
              bool is_miss);
  // Requires: is_in(directory).
  void lookup_missed(TimePoint now, InodeNumber directory, InodeNumber found, bool is_directory);
  // These three require expects(file). read() means that the kernel asks for its first bytes.
  void stat_missed(TimePoint now, InodeNumber file);
  void read(TimePoint now, InodeNumber file);
  void changed(TimePoint now, InodeNumber file, bool is_miss);
  // A call uses the marker in this way. That opens the next window if it suits the intent.
  void reaches_marker(TimePoint now, Intent use);

  // Fetching.
  //
  struct Scan {
    InodeNumber directory{};
    std::uint64_t after = 0;  // a cookie
    std::size_t files = 0;    // that come before it
  };
  struct Batch {
    Intent intent{};
    std::vector<InodeNumber> wanted;  // to be requested, exclusively if the intent is `change`
    std::vector<InodeNumber> tried;   // to be had only if that revokes nobody
  };
  // The mode in which this mount holds an inode's lock.
  using Held = std::function<lock::Mode(InodeNumber)>;

  // True if there is work and nobody does it yet. The caller then does it, until end_fetching().
  bool begin_fetching();
  bool has_work() const;
  // Returns nothing when the batch is complete.
  std::optional<Scan> next_scan();
  // `entries` are the next scan_size entries, or fewer if the directory ends or cannot be read.
  void scanned(std::span<const DirectoryEntry> entries, const Held& held);
  Batch take_batch();
  void end_fetching();

 private:
  struct Level {
    InodeNumber directory{};
    std::size_t entered = 0;  // subdirectories that the program has listed
    NumberSet<InodeNumber> files;
    // Those of the first regular files of the listing that have not been changed yet, in order.
    std::vector<InodeNumber> first_files;
    std::size_t first_files_listed = 0;
  };

  std::optional<std::size_t> depth_of(InodeNumber directory) const;
  std::optional<std::size_t> depth_of_file(InodeNumber file) const;
  std::optional<std::size_t> top_of_scope(std::size_t depth) const;

  void note_activity(TimePoint now);
  void set_intent(Intent intent);
  void skips_files();
  void restart();
  void file_missed(std::size_t depth, InodeNumber file);
  void missed(std::size_t depth);
  void fetch_from(std::size_t depth);
  void open_window(std::size_t depth);
  bool add_to_batch(const DirectoryEntry& entry, Scan& scan, lock::Mode held);

  // What the program has done.
  std::vector<Level> path_;  // from the root to the directory that was listed last
  TimePoint active_at_;
  Intent intent_ = Intent::list;
  bool is_recursive_ = false;  // It has listed a subdirectory.
  bool has_changed_ = false;   // It has changed a file since the last window was opened.
  std::size_t misses_ = 0, file_misses_ = 0, read_misses_ = 0;  // since the last pause
  std::size_t changes_in_order_ = 0, stats_since_change_ = 0;
  // Repeated misses of one inode show that it is contended, and not that others will be wanted.
  InodeNumber last_missed_{};
  NumberSet<InodeNumber> with_data_;  // files whose data were read or prefetched

  // What is being fetched. restart() resets all of it but `is_fetching_`.
  std::deque<Scan> scans_;         // the most urgent first
  NumberSet<InodeNumber> queued_;  // directories that have been in `scans_`, or have been left
  std::optional<Scan> scanning_;
  Batch batch_;
  std::vector<Scan> found_;  // subdirectories that can be scanned when `batch_` is fetched
  std::size_t window_ = 0;
  std::size_t inodes_left_ = 0, passes_left_ = 0;  // of the open window
  std::optional<InodeNumber> marker_;
  bool is_fetching_ = false;
};

}  // namespace plumeria::fs
