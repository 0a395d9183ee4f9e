// A child process that plays the other side in a measurement.
//
// Ownership   The child is killed when its object is destroyed, or when this process dies.
// Threads     One. The constructors do not wait for the child; all other calls block.
// Errors      A failure of fork(2) or execv(3) is not reported. The other side is then just absent.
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
  // Calls `run` in a fork of this process, which exits when `run` returns.
  explicit Partner(const std::function<void()>& run);
  // Runs this program in a new process. `words` is its whole argv, with the program's name first.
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
  // Starts the partner and connects to it. Both calls fail with Errc::io.
  Status start();
  // Sends 64 bytes, and waits until they have come back. Requires: start() has succeeded.
  Status round_trip();

 private:
  std::optional<Partner> partner_;
  os::FileDescriptor socket_;
};

}  // namespace plumeria::bench
