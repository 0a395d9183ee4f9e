// Which segments of a directory store may have a file. Its directories are read once, when that is first
// asked: each mount lists some segments every few seconds, and there is a file for each large file.
//
// Threads: the executor's. Memory: about ten bytes for each file.
#pragma once

#include <absl/container/btree_set.h>

#include <string>
#include <vector>

#include "disk/disk.h"
#include "os/loop/real_world.h"

namespace plumeria::stores {

class SegmentIndex {
 public:
  SegmentIndex(Executor& executor, os::ThreadPool& pool, std::string store)
      : pool_(pool), store_(std::move(store)), loading_(executor) {}

  void made(disk::Segment segment) { segments_.insert(segment); }
  void removed(disk::Segment segment) { segments_.erase(segment); }

  // Reads the directories that have not been read.
  Task<Status> load();
  // The first `limit` from `first` on, ascending, without stand-ins (overflow_files.h). The file of one
  // may be empty, or have gone while its directory was read. Requires: load() has succeeded.
  std::vector<disk::Segment> candidates(disk::Segment first, std::size_t limit) const;
  // The same of those whose file is there and not empty; loads by itself.
  Task<Result<std::vector<disk::Segment>>> stored(disk::Segment first, std::size_t limit);

 private:
  os::ThreadPool& pool_;
  const std::string store_;
  Mutex loading_;
  int directories_read_ = 0;
  absl::btree_set<disk::Segment> segments_;
};

}  // namespace plumeria::stores
