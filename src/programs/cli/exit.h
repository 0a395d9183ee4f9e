// How the program ends. Every failure is one line on standard error that names the thing and, where
// that helps, what to do.
#pragma once

#include <string>
#include <string_view>

#include "runtime/base/result.h"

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
  missing = 8,      // data of some files are missing, and nothing else is damaged (fsck)
  late = 8,         // the lock was not free in time (lock)
};

Exit exit_of(const Error& error);
// The list of exit codes, for the end of each command's help.
std::string exit_codes();
// Prints "plumeria: <text>" on standard error, escaped by visible().
void complain(std::string_view text);
// Prints the error as complain() does, and returns its exit code.
Exit complain(const Error& error);
// Like complain(), for an error that may end with a mount's list of lost files. That has a name on
// each line, which is escaped already.
Exit complain_of_losses(const Error& error);

// Prints `text`, and refers to the help of `called`, such as "plumeria lock".
Exit wrong_usage(const std::string& text, const std::string& called);

}  // namespace plumeria::cli
