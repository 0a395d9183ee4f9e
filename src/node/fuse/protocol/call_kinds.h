// What a request of the kernel is called in a mount's figures. Pure functions.
#pragma once

#include <cstdint>
#include <string>

#include "node/fuse/protocol/request.h"
#include "schema/stats/activity.h"

namespace plumeria::fuse {

stats::Operation operation_of(std::uint32_t opcode);
// The name that a request looks up, makes or removes in its directory; empty if it has none.
std::string name_in(std::uint32_t opcode, Arguments arguments);

}  // namespace plumeria::fuse
