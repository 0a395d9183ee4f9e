// What the commands `mount` and `snapshot mount` share.
#pragma once

#include "cli/command.h"

namespace plumeria::cli {

// Adds the subcommand `mount TARGET NAME DIR` to `plumeria snapshot`.
void add_mount_of_snapshot(CLI::App& snapshots, Exit& exit);

}  // namespace plumeria::cli
