// A second process that acts for a mount's daemon when that cannot (docs/design/watchdog.md).
//
// If the daemon dies, the watchdog invalidates the kernel's caches, aborts the connection, and only
// then runs the cleanup that ends the daemon's lease. If the daemon lets the register's deadline
// pass, as a stopped one does, the watchdog only invalidates.
//
// This class is the daemon's side. Its calls do not wait for the watchdog, which obeys all of them
// before it acts on the daemon's death.
//
// Life     The watchdog ends when the daemon has, or after the cleanup if it is armed.
// Threads  Call start() before the program starts any.
// Errors   An order that cannot be sent, because the watchdog has been killed, is logged.
#pragma once

#include <cstdint>
#include <functional>
#include <utility>

#include "node/fuse/connection/device.h"
#include "node/fuse/watchdog/cache_register.h"
#include "runtime/base/result.h"
#include "runtime/base/time.h"
#include "runtime/os/net/packet_socket.h"

namespace plumeria::fuse {

class Watchdog {
 public:
  // Forks the watchdog of this process. `daemon_id` is not 0, and names it for has_watchdog() in
  // fuse/mounting/control_files.h. `clean_up` runs there, on the memory as it is now and without
  // any open file, if all threads of the daemon have ended while the watchdog was armed.
  static Result<Watchdog> start(std::uint32_t daemon_id, const std::function<void()>& clean_up);

  CacheRegister& cache_register() { return register_; }

  // Gives the watchdog a clone of the device, which keeps the connection open until release().
  void watch(const Device& device);
  void release();
  // The cleanup is cut short after `timeout`, and zero disarms it.
  void arm(std::chrono::seconds timeout);

 private:
  enum class Order : char { watch = 'w', release = 'r', arm = 'a' };
  class Child;

  Watchdog(CacheRegister shared, os::FileDescriptor to_child)
      : register_(std::move(shared)), to_child_(std::move(to_child)) {}
  void send(Order order, std::uint32_t argument = 0, int attached = -1);

  CacheRegister register_;
  os::PacketSocket to_child_;
};

}  // namespace plumeria::fuse
