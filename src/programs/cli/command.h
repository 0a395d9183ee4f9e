// What all commands share: their common options, the checks of values, and the way they print.
//
// Each command has a file in commands/ with a function add_NAME(), which declares its arguments and
// names the function that runs it. That one calls a library, and prints the result. For a new one
// see ARCHITECTURE.md, "What a change touches".
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "programs/access/context.h"
#include "programs/access/location.h"
#include "programs/access/store.h"
#include "programs/cli/exit.h"
#include "programs/cli/parser.h"
#include "programs/daemon/shell/daemons.h"
#include "runtime/json/json.h"
#include "schema/lock/program_name.h"

namespace plumeria::cli {

// What the common options have set.
struct Invocation {
  Result<std::unique_ptr<access::Store>> store(const std::string& text,
                                               access::Naming naming) const {
    return access::find_store(text, naming, context);
  }
  // Prints `text`, or with --json what `describe` writes.
  Exit show(const std::string& text, json::Visit describe) const;
  template <class T>
  Exit show_value(const std::string& text, const T& value) const {
    return show(text, [&value](json::Coder to) { to.put(value); });
  }

  access::Context context{.tell = [](std::string_view text) { complain(text); }};
  bool wants_json = false;
  std::vector<std::string> command_to_run;  // of `plumeria lock`
};

// Writes to standard output. A failure is noticed when the program ends.
Exit print(std::string_view text);

void add_json_flag(Command command, const char* help = "as JSON, for programs");
// --ceph-conf, --ceph-user and --ceph-keyring, and --timeout unless the command has its own.
void add_ceph_options(Command command);
// --data-pool, for a command that can make a store.
void add_data_pool_option(Command command);
// --tls, and PLUMERIA_TLS.
void add_tls_option(Command command);
// --server-user and --insecure, for a command that connects to servers.
void add_cleartext_options(Command command);
// Both of these, for a command that reaches any kind of store.
void add_access_options(Command command);
// --foreground, --log, --pid-file and --nice.
void add_launch_options(Command command, daemon::LaunchOptions& options,
                        bool raises_priority = true);
void add_metrics_option(Command command, daemon::LaunchOptions& options);
// --store and --table.
void add_lock_options(Command command, std::string& store, std::string& table);
// The argument that names a store for access::Naming::mount.
void add_any_store(Command command, const char* name, std::string& store);

// Accepts a duration from `low` to `high` seconds: 90, 1.5m, 1m30s, 500ms.
Conversion seconds_between(double low, double high);
constexpr double lease_seconds_min = 1, lease_seconds_max = 3600;
// Reads a number with an optional unit, such as 200k or 1.5M. The units K, M, G, T, P and E are the
// powers of `base`, which is 1000 or 1024. A fraction needs a unit, and is rounded down to a whole
// result. Returns 2^64 - 1 for anything larger, and nothing if the text is malformed.
std::optional<std::uint64_t> parse_amount(std::string_view text, std::uint64_t base);
// Accepts a size from `low` to `high` bytes (4096, 64M, 1.5GiB), and converts it to bytes.
Conversion size_between(std::uint64_t low, std::uint64_t high, std::uint64_t multiple_of);
// A Conversion that accepts HOST:PORT, [V6]:PORT, HOST or unix:PATH. It makes PATH absolute,
// because a daemon changes its working directory.
std::string an_address(std::string& text);
// Accepts HOST:PORT or [V6]:PORT.
std::string an_http_address(const std::string& text);
Status check_lock_name(const lock::ProgramName& name);

}  // namespace plumeria::cli
