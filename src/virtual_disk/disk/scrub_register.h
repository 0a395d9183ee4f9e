// The register with the result of the last scrub (admin/scrub_result.h). Nothing depends on it, so
// damage to it must not keep a store from being used.
#pragma once

#include <string_view>

namespace plumeria::disk {

constexpr std::string_view scrub_register = "scrub";

}  // namespace plumeria::disk
