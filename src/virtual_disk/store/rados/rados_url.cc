#include <absl/strings/ascii.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_split.h>

#include <algorithm>
#include <vector>

#include "virtual_disk/store/rados/rados_store.h"

namespace plumeria::stores {
namespace {

constexpr std::size_t store_name_max = 64;

// What Ceph accepts for the namespace in a capability.
bool is_store_name(std::string_view name) {
  return name.size() <= store_name_max && std::ranges::all_of(name, [](char c) {
           return absl::ascii_isalnum(c) || c == '-' || c == '_' || c == '.';
         });
}

}  // namespace

Result<RadosUrl> parse_rados_url(std::string_view text) {
  constexpr std::string_view scheme = "rados://";
  std::vector<std::string> parts;
  if (text.starts_with(scheme)) {
    parts = absl::StrSplit(std::string(text.substr(scheme.size())), '/');
  }
  if (parts.size() != 2 || parts[0].empty() || parts[1].empty() ||
      !std::ranges::all_of(parts[0], absl::ascii_isgraph)) {
    return fail(Errc::invalid,
                absl::StrCat(std::string(text), " (write a store in a pool as rados://POOL/NAME)"));
  }
  if (!is_store_name(parts[1])) {
    return fail(Errc::invalid,
                absl::StrCat(std::string(text), " (the NAME in rados://POOL/NAME has up to ",
                             store_name_max, " letters, digits and characters of \"-_.\")"));
  }
  return RadosUrl{parts[0], parts[1]};
}

}  // namespace plumeria::stores
