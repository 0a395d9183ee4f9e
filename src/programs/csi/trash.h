// Removes the files of deleted volumes in the background: at its start, when it is woken, and once
// a minute, which takes care of what a killed driver or a failure has left.
//
// Ownership  Borrows the volumes.
// Threads    Has one of its own. The destructor waits for a pass that is under way.
// Errors     They are logged.
#pragma once

#include <condition_variable>
#include <mutex>
#include <thread>

#include "programs/csi/volumes.h"

namespace plumeria::csi {

class Trash {
 public:
  explicit Trash(const Volumes& volumes) : volumes_(volumes) {}
  void wake();

 private:
  void run(const std::stop_token& stop);

  const Volumes& volumes_;
  std::mutex mutex_;
  std::condition_variable_any woken_;
  bool is_woken_ = false;  // guarded by mutex_
  std::jthread thread_{[this](const std::stop_token& stop) { run(stop); }};
};

}  // namespace plumeria::csi
