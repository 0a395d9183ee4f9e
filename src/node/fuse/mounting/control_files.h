// The files of one FUSE connection in the kernel's control file system, fusectl (Linux's
// Documentation/filesystems/fuse.rst). Through them a connection can be aborted, and its waiting
// requests can be counted. They belong to the user who has mounted.
//
// The object keeps its connection's directory open. So it never reaches another connection, even
// after the kernel has given that one the same number.
//
// Two *marks*, which are locks on one of these files, show every process of the machine whether
// anybody will still answer the connection (docs/design/watchdog.md, "When both processes are
// killed"). The daemon and its watchdog each hold the *attendance mark* while they live. The
// *sleepers' mark* stays for as long as any of their threads exists, even one that sleeps in the
// kernel after its process was killed. A connection that has only the sleepers' mark is
// *abandoned*.
//
// Threads    Any.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>

#include "runtime/base/result.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::fuse {

class ControlFiles {
 public:
  // Uses /sys/fs/fuse/connections. If fusectl is not mounted there, or is read-only, as in a
  // container, it makes a mount that is attached nowhere. If that is not permitted either, the
  // other calls fail.
  explicit ControlFiles(std::uint32_t connection);
  ~ControlFiles() { leave(); }

  // Ends the connection, so that all its requests and notifications fail.
  Status abort() const;
  // The number of requests that wait for a reply, whether the daemon has read them or not. Returns
  // nothing if the file cannot be read.
  std::optional<std::uint64_t> unanswered() const;

  // Sets both marks for this process, or silently none if the files are out of reach. leave() and
  // the destructor remove both, while the death of the process removes only the attendance mark. A
  // watchdog passes the id of its daemon, and the daemon itself passes 0.
  void attend(std::uint32_t daemon_id);
  void leave();
  // Sets only the attendance mark of a daemon. A successor does so before it gets the device,
  // because a watchdog that stands in for a dead daemon exits as soon as it has sent that.
  void announce();
  // The descriptor that holds the sleepers' mark, or -1. Every thread that can sleep in a call on
  // the connection must keep it in its own table of descriptors.
  int sleepers_mark() const { return sleepers_mark_.get(); }

 private:
  friend void abort_abandoned_connections();
  friend bool has_watchdog(std::uint32_t daemon_id);

  explicit ControlFiles(os::FileDescriptor directory);
  static void for_each(const std::function<void(const ControlFiles&)>& visit);
  os::FileDescriptor open(const char* name, int flags) const;

  os::FileDescriptor directory_;
  os::FileDescriptor attendance_mark_, sleepers_mark_;
};

// These two look at all connections of the machine that the caller has the right to abort.
//
// Aborts each connection that is kept open only by sleeping threads of a dead daemon or watchdog.
// It never touches that of another program, or one whose daemon is merely stopped.
void abort_abandoned_connections();
// Whether the watchdog of this daemon has yet to finish with its connection.
bool has_watchdog(std::uint32_t daemon_id);

}  // namespace plumeria::fuse
