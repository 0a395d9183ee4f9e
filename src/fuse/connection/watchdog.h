// A second process that aborts the FUSE connection of a daemon that is dying and cannot end.
//
// A thread that waits in the kernel for an invalidation (docs/kernel.md) cannot be killed. Once the
// daemon's other threads are gone, nobody answers the request that it waits for. The process would
// stay for ever, and so would everybody who uses the mount. Only an abort from outside ends that.
//
// Life     The watchdog ends when the daemon has.
// Threads  Call start() before the program starts any.
#pragma once

#include <cstdint>
#include <utility>

#include "base/result.h"
#include "os/file/host_file.h"

namespace plumeria::fuse {

class Watchdog {
 public:
  // Forks the watchdog of this process.
  static Result<Watchdog> start();

  // Names the connection that is to be aborted (Device::connection()).
  void watch(std::uint32_t connection);

 private:
  explicit Watchdog(os::FileDescriptor to_child) : to_child_(std::move(to_child)) {}

  os::FileDescriptor to_child_;
};

}  // namespace plumeria::fuse
