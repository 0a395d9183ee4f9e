// Notices an *outage*: the mount gets no answers from its store or its coordinator. It collects the
// symptoms for stats::diagnose(), and logs when an outage begins, changes its cause, and ends. Only
// while an answer is overdue does it ask the coordinator what the other mounts see.
//
// Ownership  Borrows its constructor's arguments. It is destroyed when the executor runs no more.
// Threads    The executor's. No call waits.
#pragma once

#include <optional>
#include <string>

#include "node/mount/mount.h"
#include "programs/access/link.h"
#include "programs/observe/mount/lock_service_client.h"
#include "runtime/base/time.h"
#include "schema/stats/cluster_view.h"
#include "schema/stats/outage.h"

namespace plumeria::observe {

class OutageWatch {
 public:
  OutageWatch(const Clock& clock, const mount::Mount& mount, access::Link& link,
              LockServiceClient& lock_service)
      : clock_(clock), mount_(mount), link_(link), lock_service_(lock_service) {}

  // To be called once every stats::report_interval.
  void tick();
  // To be called when the mount has ended its lease. No outage is reported after that.
  void stop() { is_stopped_ = true; }
  // The present outage, if there is one.
  std::optional<stats::Outage> outage() const;

 private:
  bool misses_coordinator(const mount::MountStatus& status) const;
  Task<void> ask_coordinator();
  void log_change();

  const Clock& clock_;
  const mount::Mount& mount_;
  access::Link& link_;
  LockServiceClient& lock_service_;
  std::optional<TimePoint> misses_coordinator_since_;
  std::optional<Result<stats::ClusterView>> answer_;  // the last one during the present trouble
  std::string asked_;                                 // the address that `answer_` is about
  std::optional<stats::Outage::Cause> logged_;
  std::string logged_refusal_;
  TimePoint began_at_{};  // of the outage that was logged
  bool is_asking_ = false, is_stopped_ = false;
  TaskScope tasks_;
};

}  // namespace plumeria::observe
