// Does for a complete register what requests and replies alone cannot (docs/design/survival.md). It
// marks what each reply puts at risk, renews the report, prunes names that the kernel no longer
// has, and drops the lookups that an earlier daemon's death has left over.
//
// Life       It works from its construction until the connection has ended.
// Threads    The executor's.
// Ownership  Borrows everything in RegisterKeeperUses.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "node/fuse/cache/kernel_cache.h"
#include "node/fuse/losses/loss_reporter.h"
#include "node/mount/mount.h"

namespace plumeria::fuse {

struct RegisterKeeperUses {
  CacheParts& cache_;
  LossReporter& losses_;
  const mount::Mount& mount_;
};

class RegisterKeeper : private RegisterKeeperUses {
 public:
  // Makes the first report.
  explicit RegisterKeeper(RegisterKeeperUses uses);
  ~RegisterKeeper() { losses_.holders().observe({}); }

  // To be called for each reply, before it is sent, with the errno that it is going to have.
  void replying(const Request& request, int error, ByteView body);
  // Makes a report now, unless the last one was only just made. After a sync, this keeps its caller
  // from being told of a loss of what is durable.
  void renew_report();

 private:
  void mark_loss(const Request& request);
  void prune_names();
  Task<void> renew_and_prune();
  Task<void> drop_surplus_lookups();

  Connection& connection_ = cache_.kernel.connection;
  CacheRegister& register_ = connection_.cache_register();
  TimePoint next_report_{};         // No report is made before this time.
  std::uint64_t replies_sent_ = 0;  // at the last report
  bool had_risks_ = true;           // in the last report
  TaskScope tasks_;
};

// For debugging: what the `exact` state of a take-over has that the `registered` one lacks, in one
// line for each inode, name, handle and placeholder.
std::vector<std::string> gaps_of_register(const SavedSession& exact,
                                          const SavedSession& registered);

}  // namespace plumeria::fuse
