// The open segment files of a directory store: a bounded cache of file descriptors. It also caches
// each file's length, which only this process changes.
//
// Threads     Calls come from the executor's thread. Other threads may read and write a SegmentFile
//             to which they hold a pointer.
#pragma once

#include <absl/container/btree_set.h>
#include <absl/container/flat_hash_map.h>

#include <atomic>
#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "runtime/os/file/host_file.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::stores {

struct SegmentFile {
  disk::Segment segment{};
  std::string path;
  os::FileDescriptor file;
  std::uint64_t length = 0;  // only grows, until the file is unlinked
  std::mutex sync_mutex;     // guards sync_segment() and sync_failed
  bool sync_failed = false;
  std::atomic<std::uint32_t> syncs = 0;  // how often sync_segment() has synced it
  // The offsets of the steps that fill_ahead() has filled, and of those that it is examining.
  absl::btree_set<std::uint64_t> filled, filling;
  std::uint32_t preallocations = 0;       // that are running in the pool, and may lengthen the file
  std::atomic<std::uint64_t> unsent = 0;  // bytes written since the host last began to write it out
};
using SegmentFilePointer = std::shared_ptr<SegmentFile>;

// Describes an offset in the file, for messages.
std::string place_in(const SegmentFile& file, std::uint64_t offset);
// Frees the space of [from, end), which then reads as zeros.
Status punch(const SegmentFile& file, std::uint64_t from, std::uint64_t end);
// Lengthens the file to the page that has `end`, if it is shorter. Errors are ignored.
//
// XFS answers a write beyond the end of a file by allocating up to as much again behind it. That
// space counts in st_blocks and statvfs for as long as the file is open, and for good once a later
// write leaves it in a hole. A write into a file that is long enough gets only what it needs. The
// length is a whole number of pages because XFS would otherwise wait for the last page's write-out
// at the next lengthening.
void lengthen(SegmentFile& file, std::uint64_t end);
// Returns the first run of data at or after `from` in a host file. On ZFS this waits for a
// transaction group if the file has changed, so it must not run on the executor's thread.
Result<std::optional<disk::Extent>> seek_data(int fd, const std::string& path, std::uint64_t from);
// Makes the writes to the file durable. Errc::io if an earlier sync of it has failed. `path` is the
// file's current location.
Status sync_segment(SegmentFile& file, const std::string& path);

class SegmentFiles {
 public:
  // `is_in_place` tells whether the path `store` still leads to this store. If not, it may lead to
  // a copy, so files that are not open already are treated as if the directory had been removed.
  // The cache exceeds `open_files_max` only while callers hold pointers to its files.
  SegmentFiles(std::string store, bool read_only, std::size_t open_files_max,
               std::function<bool()> is_in_place)
      : store_(std::move(store)),
        read_only_(read_only),
        open_files_max_(open_files_max),
        is_in_place_(std::move(is_in_place)) {}

  // Null if the segment has no file.
  Result<SegmentFilePointer> find(disk::Segment segment);
  // Creates the file if there is none, and reports that in `made`.
  Result<SegmentFilePointer> find_or_make(disk::Segment segment, bool* made);
  // Unlinks the file and returns it, or null if there was none. Dropping the last pointer frees its
  // blocks, which can take long and is best done in the pool.
  Result<SegmentFilePointer> unlink(disk::Segment segment);
  // Drops a file that find() has just returned from the cache, because it has been renamed.
  void forget(disk::Segment segment);
  // Empties the cache. Each file closes with its last pointer. Requires: no change follows.
  void forget_all();
  // Calls os::drop_cached() for every open file.
  void drop_cached_pages() const;

 private:
  struct Entry {
    SegmentFilePointer file;
    std::list<disk::Segment>::iterator place;
  };
  Result<SegmentFilePointer> open(disk::Segment segment, int flags);
  SegmentFilePointer cached(disk::Segment segment);
  void evict_unused();

  const std::string store_;
  const bool read_only_;
  const std::size_t open_files_max_;
  const std::function<bool()> is_in_place_;
  absl::flat_hash_map<disk::Segment, Entry> entries_;  // never iterated
  std::list<disk::Segment> recent_;                    // the one used last comes first
};

}  // namespace plumeria::stores
