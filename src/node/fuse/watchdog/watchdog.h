// The *watchdog* is a second process that protects the readers of a mount when its daemon cannot
// (docs/design/watchdog.md). The kernel serves cached pages without asking the daemon. Somebody
// must therefore invalidate them before the lease ends and other mounts can change the files.
//
// - If the daemon dies, the watchdog invalidates the kernel's caches, and aborts the FUSE
//   connection. Only then does it run the cleanup, with which the program ends the dead daemon's
//   lease.
// - If the daemon dies after it has made an *offer*, the watchdog first stands in for it, so that a
//   successor can take the mount over (docs/design/survival.md). It goes on as above only if that
//   fails.
// - If the daemon lets the deadline in the register pass, as a stopped daemon does, the watchdog
//   invalidates the kernel's caches and does nothing else.
//
// This class is the daemon's side. Its methods send an order and return without waiting. The
// watchdog carries out all orders that it was sent before it acts on the daemon's death.
//
// Life       The watchdog ends after the daemon has ended, and after the cleanup if that is armed.
// Threads    start() forks, so it must be called before the program starts any thread.
// Errors     If an order cannot be sent, because the watchdog has been killed, that is only logged.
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

class KeptConnection;

class Watchdog {
 public:
  // Runs in the watchdog, on the executor of the connection, with the bytes of the offer. Returns
  // true if a successor has the device. The watchdog then exits without the cleanup.
  using StandIn = std::function<Task<bool>(KeptConnection*, Bytes offer)>;

  // Forks the watchdog of this process. `daemon_id`, which must not be 0, is the number by which
  // has_watchdog() of fuse/mounting/control_files.h finds it.
  //
  // `clean_up` runs in the watchdog once all threads of the daemon have ended, provided that arm()
  // was in force. It sees the memory as it was at this call, and has none of the daemon's open
  // files. The same holds for `stand_in`. If that is given, the register is complete.
  static Result<Watchdog> start(std::uint32_t daemon_id, const std::function<void()>& clean_up,
                                const StandIn& stand_in = {});

  CacheRegister& cache_register() { return register_; }

  // Gives the watchdog a clone of the device, with which it can invalidate. The clone keeps the
  // connection open, even beyond the daemon's death. A watchdog that can stand in also gets the
  // original, which keeps the daemon's unanswered requests alive.
  void watch(const Device& device);
  // Gives a watchdog that can stand in the device's SyncLoop, as watch() does too. A sync(2) then
  // waits for the successor of a dead daemon. It fails once the mount is given up.
  void keep(const SyncLoop& loop);
  // Makes the watchdog close its descriptors, and leave the connection alone.
  void release();
  // These two cover the moments of a take-over at which the device is on its way. Each lasts until
  // the next watch() or release().
  //
  // The old daemon is about to send the device in an empty packet of this `kind`. The watchdog
  // leaves the connection alone. If the daemon dies, it sends that packet, perhaps a second time.
  void release_to(const os::PacketSocket& socket, char kind);
  // The new daemon is waiting for the device. If it dies, the watchdog takes the device from the
  // socket, or else keeps the old daemon from sending it.
  void expect_from(const os::PacketSocket& socket, std::uint32_t connection);
  // Has the watchdog keep a copy of the descriptor until it ends.
  void hold(int descriptor) { send(Order::hold, 0, descriptor); }
  // Sets the offer. An empty one withdraws it.
  void set_offer(ByteView offer);
  // Enables the cleanup, and limits it to `timeout`, after which the watchdog is killed. A timeout
  // of zero disables the cleanup, as it is at the start.
  void arm(std::chrono::seconds timeout);

 private:
  enum class Order : char {
    watch,
    keep,
    keep_loop,
    hold,
    release,
    release_to,
    expect_from,
    offer,
    arm
  };
  class Child;

  Watchdog(CacheRegister shared, os::FileDescriptor to_child)
      : register_(std::move(shared)), to_child_(std::move(to_child)) {}
  void send(Order order, std::uint32_t argument = 0, int attached = -1);
  void send(Order order, ByteView body, int attached = -1);

  CacheRegister register_;
  os::PacketSocket to_child_;
};

}  // namespace plumeria::fuse
