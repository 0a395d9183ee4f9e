// The version of a program, which is shown to people. What programs say to each other is decided by
// base/release.h, and never by this.
#pragma once

#include <cstdint>
#include <string>

namespace plumeria {

// major << 24 | minor << 16 | patch. `unknown` stands for a peer that is not connected.
enum class ProgramVersion : std::uint32_t { unknown = 0 };

ProgramVersion program_version();
std::string to_string(ProgramVersion version);  // "1.0.0", or "unknown"

}  // namespace plumeria
