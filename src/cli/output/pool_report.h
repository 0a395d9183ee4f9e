// The members of a status report that only a store on a pool has. plumeria-status(1) documents
// them.
#pragma once

#include <nlohmann/json.hpp>
#include <string>

#include "disk/disk.h"
#include "format/superblock.h"
#include "lock/view.h"

namespace plumeria::cli {

// The label of a coordinator's lease, from which coordinator_report() takes its host and process.
std::string coordinator_label(const std::string& host, int pid);
// Null if the view names no coordinator.
nlohmann::json coordinator_report(const lock::View& view);
// The leases of mounts and programs.
nlohmann::json leases_report(const lock::View& view);
// `usage` is null if the cluster has no figures.
nlohmann::json pool_store_report(const std::string& url, const format::Superblock& superblock,
                                 const disk::Usage* usage);

}  // namespace plumeria::cli
