// The whole program but for main(): its list of commands, and what comes before and after one.
#pragma once

namespace plumeria::cli {

// Runs the command that the arguments name, and returns its exit code.
int run_program(int argc, char** argv);

}  // namespace plumeria::cli
