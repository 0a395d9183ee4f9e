// A child process that plays the other side in a measurement.
//
// Ownership   The child is killed when its object is destroyed, or when this process dies.
// Threads     One. All calls block.
#pragma once

#include <sys/types.h>

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "runtime/base/result.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::bench {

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

// A partner that echoes over a plain loopback TCP connection, with no Plumeria code in between.
class LoopbackEcho {
 public:
  Status start();
  // 64 bytes there and back.
  Status round_trip();

 private:
  std::optional<Partner> partner_;
  os::FileDescriptor socket_;
};

}  // namespace plumeria::bench
