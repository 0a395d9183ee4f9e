// The second process of a measurement.
//
// Ownership  It is killed with its object, or with this process, whatever that dies of.
// Threads    One; all calls block.
#pragma once

#include <sys/types.h>

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "os/file/host_file.h"

namespace plumeria::os {

class Partner {
 public:
  // Calls `run` in a fork of this process.
  explicit Partner(const std::function<void()>& run);
  // Runs this program once more, with this command line.
  explicit Partner(const std::vector<std::string>& words);
  ~Partner();
  Partner(const Partner&) = delete;
  Partner& operator=(const Partner&) = delete;

 private:
  pid_t pid_ = -1;
};

// A partner that sends back what it gets, over TCP on loopback with nothing of ours in between.
class LoopbackEcho {
 public:
  Status start();
  // 64 bytes there and back.
  Status round_trip();

 private:
  std::optional<Partner> partner_;
  FileDescriptor socket_;
};

}  // namespace plumeria::os
