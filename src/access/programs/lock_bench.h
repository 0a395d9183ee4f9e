// The subcommand `plumeria bench lock`, which measures the locks of programs.
#pragma once

#include <CLI/CLI.hpp>

#include "cli/command.h"

namespace plumeria::cli {

void add_bench_lock(CLI::App& bench, Exit& exit);

}  // namespace plumeria::cli
