// Where a mount's calls come from, as far as its figures need to know: a fuse::Session and /proc,
// or the simulator.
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
  virtual fs::InodeNumber root() const = 0;
  // The process of a caller, with up to `ancestors` of its ancestors.
  virtual stats::Process process_with(std::uint32_t thread, std::uint32_t uid,
                                      std::size_t ancestors) const = 0;
  virtual stats::Process daemon_process() const = 0;
};

}  // namespace plumeria::observe
