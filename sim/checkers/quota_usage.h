// Judges the usage that a quota reports by what stat(2) shows of its tree.
//
// Paths are those of sim::Kernel. Requires: the tree has no hard links, and nobody changes it.
#pragma once

#include <string>

#include "sim/cluster/cluster.h"

namespace plumeria::sim {

// The calls of mount::Mount, by path. They run in the mount's process.
Task<Status> set_quota(Cluster& cluster, std::size_t mount, std::string path,
                       fs::QuotaLimits limits);
Task<Status> remove_quota(Cluster& cluster, std::size_t mount, std::string path);
// Errc::no_data if the path is in no tree.
Task<Result<fs::Quota>> find_quota(Cluster& cluster, std::size_t mount, std::string path);

// Adds up the tree of this root, without the trees within it. Returns an empty text if that is
// within the limits, and if the quota reports as much before the timeout is over. Removed files
// count until they are freed, so only a timeout allows for those of a dead mount.
//
// stat(2) does not tell which of a regular file's blocks have extended attributes. If files
// `may_have_xattrs`, any of them may, and so the usage may be higher by as much.
std::string check_usage(Cluster& cluster, std::size_t mount, const std::string& root,
                        Duration timeout = {}, bool may_have_xattrs = false);

}  // namespace plumeria::sim
