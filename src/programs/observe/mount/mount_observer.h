// Reports a mount's figures to the coordinator (docs/reference/wire.md, "Figures"), has its slow
// calls and outages logged, and answers the questions of `top` and `who` at its admin socket.
//
// Ownership  Borrows its constructor's arguments. The mount's clerk calls it, so it is made before
//            the mount. Its tasks use the mount, so it is destroyed before it, when the executor
//            runs no more.
// Threads    The executor's.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "lock_service/clerk/monitor.h"
#include "node/mount/mount.h"
#include "programs/access/link.h"
#include "programs/admin/message.h"
#include "programs/admin/questions.h"
#include "programs/admin/server.h"
#include "programs/observe/mount/call_source.h"
#include "programs/observe/mount/lock_service_client.h"
#include "programs/observe/mount/mount_figures_source.h"
#include "programs/observe/mount/outage_watch.h"
#include "programs/observe/mount/slow_calls.h"
#include "programs/observe/quota_watch.h"
#include "schema/lock/name.h"
#include "schema/stats/cluster_view.h"
#include "schema/stats/mount_figures.h"
#include "schema/stats/outage.h"
#include "schema/stats/wait_chain.h"

namespace plumeria::observe {

class MountObserver final : public clerk::Monitor {
 public:
  MountObserver(World world, CallSource& calls, access::Link& link, QuotaWatch& quotas);

  // Requires: the mount has started.
  void start(mount::Mount& mount, admin::Server& server);
  // Requires: start().
  stats::MountFigures figures() const;
  std::optional<stats::Outage> outage() const;
  // Announces that the mount has ended its lease. Requires: start().
  void mount_has_left() { outage_watch_->stop(); }

  void revoked(lock::LockName name) override;
  void waited(lock::LockName name, Duration duration) override;
  void figures_wanted(std::uint64_t inode) override;

 private:
  void tick();
  void report(stats::MountFigures figures);
  stats::ClusterView own_view() const;
  Task<stats::WaitChain> chain_of(lock::LockName name, std::string path, bool refresh);
  Task<Result<stats::ClusterView>> answer_cluster(admin::AskCluster question);
  Task<admin::AnswerTo<admin::AskChain>> answer_chain(admin::AskChain question);

  const World world_;
  CallSource& calls_;
  access::Link& link_;
  QuotaWatch& quotas_;
  LockServiceClient lock_service_;
  mount::Mount* mount_ = nullptr;
  std::optional<MountFiguresSource> source_;
  std::optional<SlowCalls> slow_calls_;
  std::optional<OutageWatch> outage_watch_;
  std::uint64_t inode_of_interest_ = 0;  // the last one that the coordinator has asked about
  stats::MountFigures reported_;
  TimePoint reported_at_{};
  Alarm next_tick_{world_.executor, [this] { tick(); }};
  TaskScope tasks_;
};

}  // namespace plumeria::observe
