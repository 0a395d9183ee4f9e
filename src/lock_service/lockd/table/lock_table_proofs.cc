// What LockTable grants during a rebuild (docs/design/lock-servers.md, "Proven locks").
#include "lock_service/lockd/table/lock_table.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::lockd {

void LockTable::prove(TimePoint now, LockName name, Mode mode, Decisions& out) {
  if (granting(name) || mode == Mode::none) return;
  const bool is_exclusive = mode == Mode::exclusive || planted(Fault::shared_report_proves_lock);
  proofs_.try_emplace(name, is_exclusive ? Proof::exclusive : Proof::shared);
  if (contended_.contains(name)) serve_queue(now, name, nothing_freed, out);
}

LockTable::Proof LockTable::proof_of(LockName name) const {
  const auto found = proofs_.find(name);
  return found == proofs_.end() ? Proof::none : found->second;
}

bool LockTable::knows_holders(LockName name) const {
  const Proof proof = proof_of(name);
  return proof == Proof::exclusive || proof == Proof::withdrawn;
}

// A grant that brings a delta is exclusive, whatever was requested.
bool LockTable::may_grant(LockName name, Mode mode) const {
  if (granting(name)) return true;
  const Proof proof = proof_of(name);
  return proof == Proof::exclusive ||
         (proof == Proof::shared && mode == Mode::shared && !deltas_.has(name));
}

// To be called when the lock has lost its exclusive holder or its delta with a lease. A clerk that
// has not reported may have the only copy that is left.
void LockTable::withdraw_proof(LockName name, Decisions& out) {
  if (name.lock_class != lock::LockClass::inode || proof_of(name) != Proof::exclusive) return;
  Entry* entry = entries_.find(name);
  if (entry != nullptr && !(entry->holders.empty() && entry->ranges.empty())) return;
  rarely<"lock server: a proven lock waits for the rebuild after all">();
  proofs_[name] = Proof::withdrawn;
  if (entry == nullptr || !entry->contention) return;
  std::vector<Waiter>& queue = entry->contention->queue;
  for (std::size_t i = queue.size(); i-- > 0;) {
    queue[i].has_asked = false;
    if (!queue[i].is_try) continue;
    out.push_back(refusal(name, queue[i]));
    remove_waiter(*entry, queue[i]);
  }
}

void LockTable::forget_proofs(const lock::GroupSet& groups) {
  absl::erase_if(proofs_, [&groups](const auto& one) { return groups[lock::group_of(one.first)]; });
  proofs_.rehash(0);
}

}  // namespace plumeria::lockd
