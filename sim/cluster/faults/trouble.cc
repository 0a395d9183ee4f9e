#include "sim/cluster/faults/trouble.h"

#include <algorithm>

namespace plumeria::sim {
namespace {

enum class Leases { are_kept, may_be_lost };

struct TroubleFacts {
  Trouble trouble;
  const char* name;
  Leases leases;
  std::optional<StoreKind> only_on = std::nullopt;
};

constexpr TroubleFacts trouble_facts[] = {
    {Trouble::none, "none", Leases::are_kept},
    {Trouble::network, "network", Leases::may_be_lost},
    {Trouble::partition, "partition", Leases::may_be_lost},
    {Trouble::pause, "pause", Leases::may_be_lost},
    {Trouble::crash, "crash", Leases::may_be_lost},
    {Trouble::held_answer, "held_answer", Leases::may_be_lost},
    {Trouble::calm, "calm", Leases::are_kept},
    {Trouble::all, "all", Leases::may_be_lost},
    {Trouble::lost_write, "lost_write", Leases::may_be_lost},
    {Trouble::forged_block, "forged_block", Leases::may_be_lost},
    {Trouble::garbled_message, "garbled_message", Leases::may_be_lost},
    {Trouble::restart, "restart", Leases::are_kept, StoreKind::disk},
    {Trouble::power, "power", Leases::are_kept, StoreKind::disk},
    {Trouble::disk, "disk", Leases::may_be_lost, StoreKind::disk},
    {Trouble::rollback, "rollback", Leases::may_be_lost, StoreKind::disk},
    {Trouble::coordinator_crash, "coordinator_crash", Leases::are_kept, StoreKind::pool},
    {Trouble::coordinator_pause, "coordinator_pause", Leases::are_kept, StoreKind::pool},
    {Trouble::coordinator_without_pool, "coordinator_without_pool", Leases::are_kept,
     StoreKind::pool},
    {Trouble::coordinator_without_clerks, "coordinator_without_clerks", Leases::may_be_lost,
     StoreKind::pool},
    {Trouble::machine, "machine", Leases::may_be_lost, StoreKind::pool},
    {Trouble::replayer, "replayer", Leases::may_be_lost, StoreKind::pool},
    {Trouble::blackout, "blackout", Leases::may_be_lost, StoreKind::pool},
    {Trouble::mount_without_pool, "mount_without_pool", Leases::may_be_lost, StoreKind::pool},
    {Trouble::stall, "stall", Leases::are_kept, StoreKind::pool},
    {Trouble::monitors, "monitors", Leases::are_kept, StoreKind::pool},
    {Trouble::cleared_blocklist, "cleared_blocklist", Leases::may_be_lost, StoreKind::pool},
    {Trouble::lasting, "lasting", Leases::may_be_lost, StoreKind::pool},
};

const TroubleFacts& facts_of(Trouble trouble) {
  const auto* found = std::ranges::find(trouble_facts, trouble, &TroubleFacts::trouble);
  CHECK(found != std::end(trouble_facts));
  return *found;
}

}  // namespace

std::optional<Trouble> trouble_of(const std::string& name) {
  for (const TroubleFacts& facts : trouble_facts) {
    if (name == facts.name) return facts.trouble;
  }
  return std::nullopt;
}

const char* trouble_name(Trouble trouble) { return facts_of(trouble).name; }

bool applies_to(Trouble trouble, StoreKind store) {
  return facts_of(trouble).only_on.value_or(store) == store;
}

bool costs_no_lease(Trouble trouble) { return facts_of(trouble).leases == Leases::are_kept; }

std::vector<Trouble> drawn_troubles(StoreKind store) {
  if (store == StoreKind::disk) {
    return {Trouble::none,    Trouble::network, Trouble::partition, Trouble::pause, Trouble::crash,
            Trouble::restart, Trouble::power,   Trouble::calm,      Trouble::all};
  }
  // Faults that overlap are the most telling, so half of the seeds have `all`.
  std::vector<Trouble> troubles = {Trouble::coordinator_crash,
                                   Trouble::coordinator_pause,
                                   Trouble::coordinator_without_pool,
                                   Trouble::coordinator_without_clerks,
                                   Trouble::machine,
                                   Trouble::replayer,
                                   Trouble::blackout,
                                   Trouble::mount_without_pool,
                                   Trouble::stall,
                                   Trouble::calm};
  troubles.resize(2 * troubles.size(), Trouble::all);
  return troubles;
}

}  // namespace plumeria::sim
