// The text names of programs' locks (`plumeria lock`), and the locks that they map to.
//
// A name of up to 4 KiB in a named table is hashed into the number of a lock. The lock server also
// gets the text (lock::Named), so that it can list who holds what. Two names with the same hash
// exclude each other needlessly, which is the only harm. With a billion names the probability of
// any collision is below 3 %.
#pragma once

#include <string>
#include <string_view>

#include "schema/lock/name.h"

namespace plumeria::lock {

constexpr std::size_t program_name_max = 4096;  // bytes
constexpr std::size_t table_name_max = 255;

struct ProgramName {
  std::string table, name;
  friend auto operator<=>(const ProgramName&, const ProgramName&) = default;
};

// The lock by which scrubs exclude each other. Only peers that may write can take it.
inline ProgramName scrub_name() { return {"plumeria", "scrub"}; }

// Whether both parts are neither empty nor too long, and the table has no zero byte.
bool is_valid(const ProgramName& name);
// Requires: is_valid(name).
LockName lock_of(const ProgramName& name);

}  // namespace plumeria::lock
