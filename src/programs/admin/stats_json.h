// The JSON forms of figures, views and chains of waits (json/json.h). They travel between daemons
// (docs/reference/wire.md, "Figures"), and parts of them are what `plumeria who --json` and
// `plumeria top --json` print.
#pragma once

#include "lock_service/lockd/versions/upgrade_report.h"
#include "runtime/json/json.h"
#include "schema/lock/name.h"
#include "schema/lock/parties.h"
#include "schema/stats/activity.h"
#include "schema/stats/cluster_view.h"
#include "schema/stats/death.h"
#include "schema/stats/mount_figures.h"
#include "schema/stats/outage.h"
#include "schema/stats/quota.h"
#include "schema/stats/wait_chain.h"

namespace plumeria::admin {

const char* kind_name(stats::Party::Kind kind);

// Parses the encoded figures of each client. Decoding a view does not, so that passing one on is
// cheap.
stats::ClusterView with_figures(stats::ClusterView view);

}  // namespace plumeria::admin

namespace plumeria::json {

void code(Coder coder, lock::Mode& value);
void code(Coder coder, lock::LockName& value);  // "inode:17"
void code(Coder coder, lock::Parties& value);
void code(Coder coder, lockd::UpgradeReport& value);
void code(Coder coder, stats::Operation& value);
void code(Coder coder, stats::Outage& value);
void code(Coder coder, stats::WaitingCall& value);
void code(Coder coder, stats::ContendedPath& value);
void code(Coder coder, stats::MountState& value);
void code(Coder coder, stats::MountFigures& value);
void code(Coder coder, stats::LockServerView& value);
void code(Coder coder, stats::Death& value);
void code(Coder coder, stats::Quota& value);
void code(Coder coder, stats::ClusterView& value);
void code(Coder coder, stats::Party& value);
void code(Coder coder, stats::LockReport& value);
void code(json::Coder coder, stats::WaitChain& value);

}  // namespace plumeria::json
