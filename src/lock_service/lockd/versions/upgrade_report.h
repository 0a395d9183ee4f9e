// The outcome of an attempt to raise a store's release. Plain values.
#pragma once

#include <string>
#include <vector>

#include "schema/lock/lease.h"

namespace plumeria::lockd {

struct UpgradeReport {
  struct Party {
    std::string role;           // "mount", "program", "lock server" or "coordinator"
    std::string name;           // a label or an address; may be empty for the coordinator
    lock::LeaseNumber lease{};  // of a mount or a program
  };
  bool has_changed = false;  // false if it was refused, or the store had that release already
  std::vector<Party> too_old;
  std::vector<Party> silent;  // They are not connected, so their release is unknown.

  bool is_refused() const { return !too_old.empty() || !silent.empty(); }
};

// The message for a mount or a lock server that is older than the store's release.
constexpr const char* too_old_text =
    "the store has been upgraded, and this version is too old for it; upgrade this program";

}  // namespace plumeria::lockd
