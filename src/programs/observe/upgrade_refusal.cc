#include "programs/observe/upgrade_refusal.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>

#include "runtime/base/number.h"

namespace plumeria::observe {
namespace {

std::string list_of_parties(const std::vector<lockd::UpgradeReport::Party>& parties) {
  return absl::StrJoin(
      parties, ", ", [](std::string* text, const lockd::UpgradeReport::Party& one) {
        absl::StrAppend(text, "the ", one.role, one.name.empty() ? "" : " ", one.name);
        if (one.lease != lock::LeaseNumber::none)
          absl::StrAppend(text, " (lease ", raw(one.lease), ")");
      });
}

}  // namespace

std::string why_not_upgraded(const lockd::UpgradeReport& upgrade, bool is_on_pool) {
  if (upgrade.too_old.empty()) {
    return "these have leases or locks, but are not connected: " + list_of_parties(upgrade.silent) +
           "; try again when the store's server has heard from them, or has given them up";
  }
  const char* how = "";
  if (upgrade.too_old.front().role == "coordinator") {
    how = is_on_pool
              ? " (`plumeria coordinator move` replaces a coordinator that a mount has started)"
              : " (the coordinator is the server or the mount that holds the store)";
  }
  return "these are too old: " + list_of_parties(upgrade.too_old) +
         "; run this version in their place" + how;
}

}  // namespace plumeria::observe
