#include "programs/cli/output/short_bytes.h"

#include <absl/strings/str_format.h>

#include <cstddef>
#include <iterator>

namespace plumeria::cli {

std::string short_bytes(double bytes) {
  constexpr const char* units[] = {"B", "KiB", "MiB", "GiB", "TiB", "PiB"};
  std::size_t unit = 0;
  for (; bytes >= 1024 && unit + 1 < std::size(units); ++unit) bytes /= 1024;
  return absl::StrFormat("%.*f %s", unit == 0 ? 0 : 1, bytes, units[unit]);
}

}  // namespace plumeria::cli
