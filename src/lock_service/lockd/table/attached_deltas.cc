#include "lock_service/lockd/table/attached_deltas.h"

#include <utility>

#include "runtime/base/check.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::lockd {

const absl::btree_set<lock::LeaseNumber>& AttachedDeltas::keepers(lock::LockName name) const {
  const auto found = all_.find(name);
  CHECK(found != all_.end());
  return found->second.keepers;
}

std::size_t AttachedDeltas::kept_by(lock::LeaseNumber lease) const {
  const auto found = kept_.find(lease);
  return found == kept_.end() ? 0 : found->second;
}

void AttachedDeltas::add_keeper(Attached& attached, lock::LeaseNumber lease) {
  if (attached.keepers.insert(lease).second) ++kept_[lease];
}

void AttachedDeltas::clear_keepers(Attached& attached) {
  for (const lock::LeaseNumber lease : std::exchange(attached.keepers, {})) --kept_.at(lease);
}

void AttachedDeltas::take(lock::LockName name, lock::LeaseNumber from, const lock::Delta& delta) {
  Attached& attached = all_[name];
  std::shared_ptr<const lock::Delta>& newest = attached.cargo.delta;
  // One that comes again replaces itself, because it has aged.
  if (newest == nullptr || delta.serial >= newest->serial) {
    if (newest != nullptr && newest->base != delta.base) clear_keepers(attached);
    newest = std::make_shared<const lock::Delta>(delta);
  }
  if (delta.base == newest->base) add_keeper(attached, from);
}

void AttachedDeltas::take_image(lock::LockName name, const lock::InodeImage& image) {
  const auto found = all_.find(name);
  if (found == all_.end()) return;
  found->second.cargo.image = std::make_shared<const lock::InodeImage>(image);
}

void AttachedDeltas::drop_below(lock::LockName name, std::uint64_t version) {
  const auto found = all_.find(name);
  if (found == all_.end() || found->second.cargo.delta->base >= version) return;
  clear_keepers(found->second);
  all_.erase(found);
}

AttachedDeltas::Cargo AttachedDeltas::grant(lock::LockName name, lock::LeaseNumber to) {
  const auto found = all_.find(name);
  if (found == all_.end()) return {};
  Attached& attached = found->second;
  add_keeper(attached, to);
  return {attached.cargo.delta, std::exchange(attached.cargo.image, nullptr)};
}

std::vector<lock::LockName> AttachedDeltas::gone(lock::LeaseNumber lease) {
  kept_.erase(lease);
  std::vector<lock::LockName> dropped;
  for (auto at = all_.begin(); at != all_.end();) {
    at->second.keepers.erase(lease);
    if (at->second.keepers.empty()) {
      rarely<"lock server: a delta loses its last keeper">();
      dropped.push_back(at->first);
      at = all_.erase(at);
    } else {
      ++at;
    }
  }
  return dropped;
}

void AttachedDeltas::forget(const lock::GroupSet& groups) {
  for (auto& [name, attached] : all_) {
    if (groups[lock::group_of(name)]) clear_keepers(attached);
  }
  absl::erase_if(all_, [](const auto& one) { return one.second.keepers.empty(); });
}

}  // namespace plumeria::lockd
