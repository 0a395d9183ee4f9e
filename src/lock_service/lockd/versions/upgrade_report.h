// The outcome of an attempt to turn store features on. Plain values.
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
  bool has_changed = false;    // false if it was refused, or the features were on already
  std::vector<Party> too_old;  // They lack one of the features.
  std::vector<Party> silent;   // They are not connected, so their features are unknown.

  bool is_refused() const { return !too_old.empty() || !silent.empty(); }
};

// The message for a mount or a lock server that lacks a feature which the store requires.
constexpr const char* too_old_text =
    "the store has been upgraded, and this version is too old for it; upgrade this program";

}  // namespace plumeria::lockd
