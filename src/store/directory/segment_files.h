// The open segment files of a directory store: a bounded cache of descriptors, each with the length of
// its file, which only we change.
//
// Threads     The executor's; a SegmentFile that somebody holds may be read and written elsewhere.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <atomic>
#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <mutex>
#include <string>

#include "disk/disk.h"
#include "os/file/host_file.h"

namespace plumeria::stores {

struct SegmentFile {
  disk::Segment segment{};
  std::string path;
  os::FileDescriptor file;
  std::uint64_t length = 0;  // only grows, until the file is unlinked
  std::mutex sync_mutex;     // of sync_segment(), and of sync_failed
  bool sync_failed = false;
  std::atomic<std::uint32_t> syncs = 0;
  std::uint64_t filled_from = 0, filled_end = 0;  // surely without holes, see fill_ahead()
  std::atomic<std::uint64_t> unsent = 0;  // bytes written since the host last began to write it out
};
using SegmentFilePointer = std::shared_ptr<SegmentFile>;

// For messages.
std::string place_in(const SegmentFile& file, std::uint64_t offset);
// Frees the space of [from, end), which is zeros then.
Status punch(const SegmentFile& file, std::uint64_t from, std::uint64_t end);
// What was written to it is durable, or an earlier sync has failed (Errc::io). `path`: where it is
// now.
Status sync_segment(SegmentFile& file, const std::string& path);

class SegmentFiles {
 public:
  // While `is_in_place` is false, the path `store` may lead to a copy of the store, so files that
  // are not open already are treated as if the directory had been removed.
  SegmentFiles(std::string store, bool read_only, std::size_t open_files_max,
               std::function<bool()> is_in_place)
      : store_(std::move(store)),
        read_only_(read_only),
        open_files_max_(open_files_max),
        is_in_place_(std::move(is_in_place)) {}

  // Null if the segment has no file.
  Result<SegmentFilePointer> find(disk::Segment segment);
  // Makes it if there is none; `made` tells.
  Result<SegmentFilePointer> find_or_make(disk::Segment segment, bool* made);
  // Unlinks the file. Its blocks are freed when the last pointer goes, which may take long: the
  // pointer that is returned (null: there was none) is best dropped in the pool.
  Result<SegmentFilePointer> unlink(disk::Segment segment);
  // Moves the file to `path`, of the same host file system. Null: there is none.
  Result<SegmentFilePointer> move_to(disk::Segment segment, const std::string& path);
  // Each is closed when nobody holds it any more. Requires: nothing is changed from now on.
  void forget_all();
  // Of those that are open: as drop_cached().
  void drop_cached_pages() const;

 private:
  struct Entry {
    SegmentFilePointer file;
    std::list<disk::Segment>::iterator place;
  };
  Result<SegmentFilePointer> open(disk::Segment segment, int flags);
  SegmentFilePointer cached(disk::Segment segment);
  void forget(disk::Segment segment);
  void make_room();

  const std::string store_;
  const bool read_only_;
  const std::size_t open_files_max_;
  const std::function<bool()> is_in_place_;
  absl::flat_hash_map<disk::Segment, Entry> entries_;  // never iterated
  std::list<disk::Segment> recent_;                    // the one used last comes first
};

}  // namespace plumeria::stores
