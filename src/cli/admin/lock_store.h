// Finds who has the locks of programs. Shared by the commands lock, locks and who.
#pragma once

#include <CLI/CLI.hpp>
#include <string>

#include "access/runtime.h"
#include "base/result.h"

namespace plumeria::cli {

constexpr std::string_view default_table = "default";

// Adds --store and --table.
void add_lock_options(CLI::App& command, std::string& store, std::string& table);
// The server or the pool that has the locks of the store `named`, or of PLUMERIA_STORE if `named`
// is empty. The store may be given as an address, as rados://POOL/NAME, as the directory of a store
// that is served on this machine, or as a mount. Errors: Errc::invalid, Errc::unavailable.
Result<Target> lock_store(const std::string& named);

}  // namespace plumeria::cli
