// `plumeria who PATH`: asks the daemon of the mount that holds the path, which has the certificate
// and knows the coordinator.
//
// Threads    Blocks, for a few seconds at most.
#pragma once

#include <string>

#include "access/local/path_walk.h"
#include "cli/command.h"

namespace plumeria::cli {

// Prints the report. `text` is the path as the user has named it.
Exit who_has_path(const std::string& text, const WalkedPath& walked, bool as_json);

}  // namespace plumeria::cli
