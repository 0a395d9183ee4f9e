// What all commands share: exit codes, and how a command reports its end.
//
// Each command has a file of its own with one function add_NAME(app, exit): it declares the
// arguments, and when CLI11 meets the command it runs and stores how it ended. Every failure is one
// line on standard error that names the thing and, where that helps, what to do.
#pragma once

#include <CLI/CLI.hpp>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "base/time.h"

namespace plumeria::cli {

// Documented in plumeria(1); scripts rely on them.
enum class Exit : int {
  ok = 0,
  failed = 1,       // anything without a number of its own
  usage = 2,        // the arguments make no sense
  in_use = 3,       // somebody else holds the store, or the mount point is busy
  damaged = 4,      // not a store, of another version, or a block that does not decode
  unreachable = 5,  // nobody answers at that address
  repaired = 6,     // the store was damaged, and is not any more (fsck --repair)
  lost = 7,         // the lease was lost, and the command under its lock ended (lock)
  doubtful = 8,     // data of some files seem to be missing (fsck, snapshot send)
};

Exit exit_of(const Error& error);
// The list of exit codes, for the end of each command's help.
std::string exit_codes();
// The versions of program, store format and protocol.
std::string version();
// Accepts a duration from `low` to `high` seconds (90, 1.5m, 1m30s, 500ms), and converts it to a
// number of seconds. It is for CLI::Option::transform(), because check() discards the conversion.
CLI::Validator seconds_between(double low, double high);
// Converts such a number.
Duration duration_of(double seconds);
// Accepts a size with an optional unit (64M), and converts it to bytes.
CLI::Validator size_between(std::uint64_t low, std::uint64_t high, std::uint64_t multiple_of);
CLI::Validator not_empty();
// Accepts HOST:PORT, [V6]:PORT, HOST or unix:PATH.
CLI::Validator an_address();
// Accepts HOST:PORT or [V6]:PORT.
CLI::Validator an_http_address();
// Prints "plumeria: <text>" on standard error.
void complain(std::string_view text);
// Prints the error as complain() does, and returns its exit code.
Exit complain(const Error& error);

void add_mkfs(CLI::App& app, Exit& exit);
void add_destroy(CLI::App& app, Exit& exit);
void add_upgrade(CLI::App& app, Exit& exit);
void add_mount(CLI::App& app, Exit& exit);
void add_umount(CLI::App& app, Exit& exit);
void add_sync(CLI::App& app, Exit& exit);
void add_serve(CLI::App& app, Exit& exit);
void add_discover(CLI::App& app, Exit& exit);
void add_lockd(CLI::App& app, Exit& exit);
void add_fsck(CLI::App& app, Exit& exit);
void add_logdump(CLI::App& app, Exit& exit);
void add_bench(CLI::App& app, Exit& exit);
void add_snapshot(CLI::App& app, Exit& exit);
void add_status(CLI::App& app, Exit& exit);
// `words` is the command to run: the arguments after `--`, which the parser does not see.
void add_lock(CLI::App& app, Exit& exit, std::vector<std::string> words);
void add_locks(CLI::App& app, Exit& exit);
void add_who(CLI::App& app, Exit& exit);
void add_top(CLI::App& app, Exit& exit);
void add_dashboard(CLI::App& app, Exit& exit);
void add_coordinator(CLI::App& app, Exit& exit);
void add_evict(CLI::App& app, Exit& exit);
void add_version(CLI::App& app, Exit& exit);
// Only lists `help`. The parser would take its arguments for commands to run, so main() passes them
// to print_help() instead.
void add_help(CLI::App& app);
Exit print_help(const CLI::App& app, const std::vector<std::string>& words);

}  // namespace plumeria::cli
