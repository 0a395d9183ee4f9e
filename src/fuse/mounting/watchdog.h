// A second process that aborts the FUSE connection of a daemon that is dying and cannot end, and
// cleans up after one that has died.
//
// A thread that waits in the kernel for an invalidation (docs/design/kernel.md) cannot be killed.
// Once the daemon's other threads are gone, nobody answers the request that it waits for. The
// process would stay for ever, and so would everybody who uses the mount. Only an abort from
// outside ends that.
//
// Life     The watchdog ends when the daemon has, or after the cleanup if it is armed.
// Threads  Call start() before the program starts any.
#pragma once

#include <cstdint>
#include <functional>
#include <utility>

#include "base/result.h"
#include "base/time.h"
#include "os/file/host_file.h"

namespace plumeria::fuse {

class Watchdog {
 public:
  struct Orders {
    std::uint32_t connection = 0, cleanup_seconds = 0;
  };

  // Forks the watchdog of this process. `clean_up` runs there, on the memory as it is now and
  // without any open file, if all threads of the daemon have ended while the watchdog was armed.
  static Result<Watchdog> start(const std::function<void()>& clean_up);

  // Names the connection that is to be aborted (Device::connection()); 0: none.
  void watch(std::uint32_t connection);
  // The cleanup is cut short after `timeout`, and zero disarms it.
  void arm(std::chrono::seconds timeout);

 private:
  explicit Watchdog(os::FileDescriptor to_child) : to_child_(std::move(to_child)) {}
  void send_orders();

  os::FileDescriptor to_child_;
  Orders orders_;
};

}  // namespace plumeria::fuse
