#include "runtime/base/version.h"

#include <absl/strings/str_cat.h>

#include "runtime/base/number.h"

namespace plumeria {

ProgramVersion program_version() { return ProgramVersion{PLUMERIA_VERSION_NUMBER}; }

std::string to_string(ProgramVersion version) {
  if (version == ProgramVersion::unknown) return "unknown";
  const std::uint32_t number = raw(version);
  return absl::StrCat(number >> 24, ".", (number >> 16) & 0xff, ".", number & 0xffff);
}

}  // namespace plumeria
