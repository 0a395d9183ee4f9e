// An index in memory of the segments of a directory store that may have a file.
//
// Every mount lists some segments every few seconds, and the store has a host file for each large
// file. So the store's directories are read only once, at the first request.
//
// Memory      About ten bytes for each file.
// Threads     Every call comes from the executor's thread.
#pragma once

#include <absl/container/btree_set.h>

#include <string>
#include <vector>

#include "runtime/os/loop/real_world.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::stores {

class SegmentIndex {
 public:
  // With `skips_missing`, a missing directory of segments counts as empty. Otherwise it is an
  // error.
  SegmentIndex(Executor& executor, os::ThreadPool& pool, std::string store, bool skips_missing)
      : executor_(executor),
        pool_(pool),
        store_(std::move(store)),
        skips_missing_(skips_missing),
        loading_(executor) {}

  // The store calls these two whenever it creates or removes a segment's file.
  void made(disk::Segment segment) { segments_.insert(segment); }
  void removed(disk::Segment segment) { segments_.erase(segment); }

  // Reads the directories that have not been read.
  Task<Status> load();
  // The segments that may have a file. Such a file may be empty, or may have been removed while its
  // directory was read. Requires: load() has succeeded.
  const absl::btree_set<disk::Segment>& candidates() const;
  // Returns up to `limit` segments from `first` on whose file exists and is not empty, ascending,
  // without stand-ins (overflow_files.h). Calls load() itself.
  Task<Result<std::vector<disk::Segment>>> stored(disk::Segment first, std::size_t limit);

 private:
  Executor& executor_;
  os::ThreadPool& pool_;
  const std::string store_;
  const bool skips_missing_;
  Mutex loading_;
  int directories_read_ = 0;
  absl::btree_set<disk::Segment> segments_;
};

}  // namespace plumeria::stores
