// The rule for names of snapshots. It is apart from disk.cc so that the fuzzers, whose compiler has
// no coroutines, can use it.
#include "virtual_disk/disk/snapshot_name.h"

#include <absl/strings/ascii.h>

#include <algorithm>

#include "virtual_disk/disk/disk.h"

namespace plumeria::disk {

Status check_snapshot_name(std::string_view name) {
  const auto is_allowed = [](char c) {
    return absl::ascii_isalnum(static_cast<unsigned char>(c)) ||
           std::string_view("-_.:+@=").contains(c);
  };
  const bool is_good = !name.empty() && name.size() <= snapshot_name_max && name[0] != '.' &&
                       name[0] != '-' && std::all_of(name.begin(), name.end(), is_allowed);
  if (is_good) return {};
  return fail(
      Errc::invalid,
      absl::StrCat("invalid snapshot name \"", std::string(name), "\" (1 to ", snapshot_name_max,
                   " letters, digits and -_.:+@=, not beginning with . or -)"));
}

std::string_view series_of(std::string_view name) {
  const auto fits = [](char is, char shape) {
    return shape == '0' ? absl::ascii_isdigit(static_cast<unsigned char>(is)) : is == shape;
  };
  if (name.size() < series_suffix_shape.size()) return {};
  const std::size_t prefix = name.size() - series_suffix_shape.size();
  const bool has_suffix =
      std::equal(name.begin() + prefix, name.end(), series_suffix_shape.begin(), fits);
  return name.substr(0, has_suffix ? prefix : 0);
}

}  // namespace plumeria::disk
