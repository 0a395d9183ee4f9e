// Reports a mount's figures to the coordinator (docs/protocol.md, "Figures"), has its slow calls
// and outages logged, and answers the questions of `top` and `who` at its admin socket:
//
//   {"ask": "cluster", "refresh": true}    the coordinator's view, or else this mount alone
//   {"ask": "entry", "directory": 1, "name": ESCAPED}
//       what a name leads to, without that inode's lock: {"inode": 17}, with "link": ESCAPED for a
//       symbolic link; {} if nothing; {"blocked": 1} if the directory's lock was not to be had in
//       time, or that of the link, which is "inode" then
//   {"ask": "chain", "inode": 17}          its stats::WaitChain, with this mount as "own",
//       and with the "waiting_count" of all its calls
//
// In a question, the inode 0 stands for the root of the mount.
//
// Ownership  Borrows its constructor's arguments. The mount's clerk calls it, so it is made before
//            the mount. Its tasks use the mount, so it is destroyed before it, when the executor
//            runs no more.
// Threads    The executor's.
#pragma once

#include <cstdint>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>

#include "access/runtime.h"
#include "admin/server.h"
#include "base/coro/alarm.h"
#include "base/coro/task.h"
#include "clerk/monitor.h"
#include "cli/mount_source.h"
#include "fuse/session.h"
#include "mount/mount.h"
#include "observe/mount/lock_service_client.h"
#include "observe/mount/mount_figures_source.h"
#include "observe/mount/outage_watch.h"
#include "observe/mount/slow_calls.h"
#include "stats/wait_chain.h"

namespace plumeria::cli {

class MountObserver final : public clerk::Monitor {
 public:
  MountObserver(Runtime& runtime, fuse::Session& session, MountSource& source);

  // Requires: the mount has started.
  void start(mount::Mount& mount, AdminServer& admin);
  // Requires: start().
  stats::MountFigures figures() const;
  std::optional<stats::Outage> outage() const;
  // Adds the outage, if there is one, to a status report that has the source's members already.
  void report_to(nlohmann::json& status) const;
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
  Task<nlohmann::json> answer_cluster(nlohmann::json question);
  Task<nlohmann::json> answer_chain(nlohmann::json question);

  Runtime& runtime_;
  fuse::Session& session_;
  MountSource& mount_source_;
  LockServiceClient lock_service_;
  mount::Mount* mount_ = nullptr;
  std::optional<MountFiguresSource> source_;
  std::optional<SlowCalls> slow_calls_;
  std::optional<OutageWatch> outage_watch_;
  std::uint64_t inode_of_interest_ = 0;  // the last one that the coordinator has asked about
  stats::MountFigures reported_;
  TimePoint reported_at_{};
  Alarm next_tick_{runtime_.executor, [this] { tick(); }};
  TaskScope tasks_;
};

}  // namespace plumeria::cli
