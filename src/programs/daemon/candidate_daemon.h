// `plumeria lockd` for a store that elects its coordinator: a serve::Candidate that answers
// questions about itself. As the coordinator it restores the entries of fenced mounts that somebody
// has removed from Ceph's blocklist. If its machine loses the address at which it listens, it
// starts anew, or ends if it is provisional. See daemon/process.h for ownership and threads.
#pragma once

#include <optional>
#include <string>
#include <utility>

#include "node/serve/candidate.h"
#include "programs/access/link.h"
#include "programs/admin/questions.h"
#include "programs/admin/server.h"
#include "programs/admin/status.h"
#include "programs/daemon/process.h"
#include "programs/observe/lock_server_answers.h"
#include "programs/observe/metrics/daemon_metrics.h"
#include "programs/observe/quota_watch.h"
#include "programs/observe/scrub_watch.h"
#include "programs/observe/space_watch.h"
#include "runtime/base/time.h"

namespace plumeria::daemon {

struct CandidateDaemonOptions {
  std::string store;   // for messages
  Duration timeout{};  // after which it reports ready even if it is neither coordinator nor member
  // The daemon itself sets `address`, `on_stuck`, `lease_duration`, `log_size` and `geometry`.
  serve::CandidateOptions candidate;
};

class CandidateDaemon {
 public:
  CandidateDaemon(Process& process, access::Seat& seat, CandidateDaemonOptions options)
      : process_(process), seat_(seat), options_(std::move(options)) {}

  Task<Status> run();
  // Makes run() return. If that takes more than ten seconds, the process ends as in a crash.
  void stop();

 private:
  serve::CandidateOptions candidate_options() const;
  bool is_provisional() const { return options_.candidate.is_provisional; }
  Task<void> announce();
  Task<void> guard_blocklist();
  Task<void> follow_rights();
  Task<void> follow_address();
  Result<admin::Nothing> hand_over(const std::string& to);
  std::string description() const;
  admin::StatusReport status();
  observe::DaemonSample metrics_sample();
  observe::LockServerRole lock_server_role();

  Process& process_;
  const World world_ = process_.world();
  access::Seat& seat_;
  const CandidateDaemonOptions options_;
  serve::Candidate candidate_{world_, seat_.disk(), seat_.transport(), candidate_options()};
  admin::Server admin_{world_, seat_.transport()};
  observe::ScrubWatch scrub_watch_{world_};
  observe::QuotaWatch quota_watch_{world_, seat_.disk()};
  std::optional<observe::SpaceWatch> space_watch_;
  bool has_moved_ = false, is_ending_ = false;
  TaskScope tasks_;
};

}  // namespace plumeria::daemon
