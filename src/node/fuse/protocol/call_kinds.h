// The kinds of the kernel's requests, and the names in them. Pure functions.
#pragma once

#include <cstdint>
#include <string>

#include "node/fuse/protocol/request.h"
#include "schema/stats/activity.h"

namespace plumeria::fuse {

// What the request is called in a mount's figures.
stats::Operation operation_of(std::uint32_t opcode);
// The name that a request looks up, makes or removes in its directory; empty if it has none.
std::string name_in(std::uint32_t opcode, Arguments arguments);

// The arguments of a RENAME or RENAME2.
struct Renaming {
  std::uint64_t new_parent = 0;  // a node id
  std::string from, to;
  bool is_exchange = false;
};
Renaming renaming_in(std::uint32_t opcode, Arguments arguments);

// Whether the request changes data, attributes or names.
bool changes_files(std::uint32_t opcode);
// Whether the request is a kind of sync. Plumeria's only ioctl(2) is one.
bool makes_durable(std::uint32_t opcode);
// The errno with which to answer a request whose caller is being killed.
int errno_for_killed(std::uint32_t opcode);

// Whether this is a READ or WRITE that bypasses the page cache. Only in those does the kernel name
// the lock owner.
bool is_direct(std::uint32_t opcode, Arguments arguments);

}  // namespace plumeria::fuse
