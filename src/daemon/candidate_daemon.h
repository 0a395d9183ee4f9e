// `plumeria lockd` for a store on a pool: a serve::Candidate with a listening socket, a certificate
// and the admin channel.
#pragma once

#include <string>

#include "cli/command.h"
#include "daemon/shell/launch.h"
#include "serve/coordinator_finder.h"

namespace plumeria::cli {

struct PoolLockdOptions {
  std::string url;
  std::string listen;   // empty: a free port at the address from which Ceph is reached
  std::string address;  // to publish; empty: where it listens
  std::string metrics;  // the address for them; empty: none
  Duration timeout{};
  Duration program_deadline{};
  bool is_provisional = false;  // started by a CandidateStarter, for `vacancy`
  serve::Vacancy vacancy;
};

// Errc::invalid unless `address` is empty, or one at which other machines can reach a coordinator.
Status check_coordinator_address(const std::string& address);

// Becomes a daemon, and returns in it when the candidate has ended.
Exit run_pool_lockd(const PoolLockdOptions& options, LaunchOptions launch_options);

}  // namespace plumeria::cli
