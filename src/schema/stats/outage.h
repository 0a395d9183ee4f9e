// Names the cause of an outage, for people and for monitoring. These are plain values and pure
// functions. No decision of the protocol depends on them.
//
// A diagnosis claims only what is known. A store is down for all only if all its mounts say so,
// and a machine that reaches nobody reports just that.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "runtime/base/time.h"

namespace plumeria::stats {

struct ClusterView;

// A store that leaves a request unanswered for this long is in an outage.
constexpr Duration outage_from = 5s;
// A shorter silence only confirms another machine's outage, because machines notice one at
// different times.
constexpr Duration suspicious_from = 1s;

struct Outage {
  // With store_unreachable this machine gets no answer from the store. With store_down the other
  // mounts report the same.
  enum class Cause : std::uint8_t { store_unreachable, store_down, coordinator_unreachable };

  Cause cause = Cause::store_unreachable;
  Duration duration{};  // since it was first noticed
  std::string text;     // what is wrong, and what to do; not escaped
};
// Such as "store-unreachable".
const char* cause_name(Outage::Cause cause);

// What one machine observes.
struct Symptoms {
  bool is_on_pool = false;
  std::string coordinator;            // its address, or the server's; empty if there is none
  Duration store_silence{};           // the age of its oldest unanswered request to the store
  std::string awaited;                // the daemons of Ceph that it waits for, if known
  Duration coordinator_silence{};     // for how long it has lacked a connection or a due renewal
  const ClusterView* view = nullptr;  // the coordinator's answer; null if it has given none
  std::string refusal;  // why it and its server, which is there, do not accept each other
};
// Returns nothing if the symptoms do not amount to an outage.
std::optional<Outage> diagnose(const Symptoms& symptoms);

// Says who cannot reach the store, as far as the coordinator knows. The texts are not escaped.
std::vector<std::string> outage_warnings(const ClusterView& view);

// Whether every mount reports that the store is silent, and on a pool the coordinator too.
bool is_store_down(const ClusterView& view);

}  // namespace plumeria::stats
