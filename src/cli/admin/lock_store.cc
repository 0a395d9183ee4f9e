#include "cli/admin/lock_store.h"

#include <absl/strings/str_cat.h>

#include <cstdlib>

#include "cli/admin/snapshot_place.h"
#include "cli/command.h"

namespace plumeria::cli {

void add_lock_options(CLI::App& command, std::string& store, std::string& table) {
  command
      .add_option("--store", store,
                  "its directory, a mount of it, rados://POOL/NAME, or HOST:PORT of `plumeria "
                  "serve` (default: the environment's PLUMERIA_STORE)")
      ->type_name("STORE|HOST:PORT");
  command.add_option("--table", table, "the table (namespace) of the lock")
      ->check(not_empty())
      ->type_name("TABLE")
      ->capture_default_str();
}

Result<Target> lock_store(const std::string& named) {
  std::string address = named;
  const char* variable = std::getenv("PLUMERIA_STORE");
  if (address.empty() && variable != nullptr) address = variable;
  if (address.empty()) {
    return fail(Errc::invalid,
                "no store: give its HOST:PORT or rados://POOL/NAME with --store, or set "
                "PLUMERIA_STORE to it");
  }
  TRY(const Target target, resolve(address));
  if (target.is_shared()) return target;
  TRY(const SnapshotPlace place, find_snapshot_place(target.text));
  if (place.target().is_shared()) return place.target();
  return fail(Errc::invalid,
              absl::StrCat(target.text,
                           " is not served, and has no lock service without `plumeria serve`"
                           " (if another user serves it, give its HOST:PORT)"));
}

}  // namespace plumeria::cli
