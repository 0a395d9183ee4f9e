// Finds out who coordinates a store on a pool, for the commands that only ask. No coordinator is
// started, and a reader writes nothing.
//
// Threads  Blocks, and has an executor of its own.
#pragma once

#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <vector>

#include "access/served/contact.h"
#include "base/result.h"
#include "disk/space.h"
#include "lock/view.h"
#include "os/net/tls.h"
#include "stats/outage.h"

namespace plumeria::cli {

struct PoolStatus {
  nlohmann::json store;
  std::optional<disk::Space> space;  // if the cluster has figures
  lock::View view;
  bool has_coordinator = false;                // The view names one, and it answers or beats.
  std::optional<nlohmann::json> server;        // the coordinator's own report, if it answers
  std::shared_ptr<const os::TlsIdentity> tls;  // for further questions, if it has a coordinator
  std::optional<stats::Outage> outage;         // if its coordinator beats, but does not answer
  std::vector<std::string> warnings;           // the coordinator's; see stats::outage_warnings()
};

// Takes a quarter of a lease duration if the view names a coordinator that has fallen silent.
// A signal ends the process. `role` is that of PoolStatus::tls; see PoolTrust::load().
// If Ceph does not answer within a few seconds, `tell` is told what is awaited.
Result<PoolStatus> look_at_pool(const std::string& url, PeerRole role = PeerRole::read_only,
                                const Tell& tell = tell_terminal);

}  // namespace plumeria::cli
