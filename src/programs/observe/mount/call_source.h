// What a mount's figures need to know about its *calls*, the requests that applications make
// through the kernel, and about the processes that make them. A real mount answers from its
// fuse::Session and /proc. The simulator has an implementation of its own.
//
// Threads  The executor's. No call waits.
#pragma once

#include <cstdint>
#include <vector>

#include "file_system/fs/operations.h"
#include "node/mount/kernel_cache.h"
#include "schema/stats/meters.h"
#include "schema/stats/mount_figures.h"
#include "schema/stats/pending_calls.h"

namespace plumeria::observe {

class CallSource {
 public:
  virtual ~CallSource() = default;

  virtual stats::Meters& meters() = 0;
  virtual std::vector<stats::PendingCall> pending_calls() = 0;  // the oldest first
  virtual mount::KernelCache& kernel_cache() = 0;
  virtual fs::InodeNumber root() const = 0;  // the directory that appears at the mount point
  // Describes the process to which the thread with the id `thread` belongs, with up to `ancestors`
  // of its ancestors. `uid` is the user that the request names. If the thread cannot be found, the
  // result has only these two numbers.
  virtual stats::Process process_with(std::uint32_t thread, std::uint32_t uid,
                                      std::size_t ancestors) const = 0;
  virtual stats::Process daemon_process() const = 0;
};

}  // namespace plumeria::observe
