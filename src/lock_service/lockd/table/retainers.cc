#include "lock_service/lockd/table/retainers.h"

#include "runtime/base/testing/fault.h"

namespace plumeria::lockd {
namespace {

constexpr std::size_t retainers_max = 1'000'000;

}  // namespace

void Retainers::unchanged(lock::LeaseNumber from, const lock::Unchanged& item) {
  const std::uint64_t inode = item.name.number;
  if (item.held == lock::Mode::exclusive) in_doubt_.erase(inode);
  if (!item.retains) return;
  forget_if_in_doubt(inode);
  if (retainers_.size() >= retainers_max) clear();
  retainers_.emplace(inode, from);
}

bool Retainers::granted(lock::LockName name, lock::LeaseNumber to, lock::Mode mode) {
  if (name.lock_class != lock::LockClass::inode) return false;
  const std::uint64_t inode = name.number;
  forget_if_in_doubt(inode);
  const bool is_intact = retainers_.erase(Retainer(inode, to)) > 0;
  const auto other = first_of(inode);
  if (mode == lock::Mode::exclusive && other != retainers_.end() && other->first == inode) {
    in_doubt_.insert(inode);
  }
  return is_intact;
}

void Retainers::forget_if_in_doubt(std::uint64_t inode) {
  if (in_doubt_.erase(inode) == 0 || planted(Fault::silent_holder_trusted)) return;
  auto one = first_of(inode);
  while (one != retainers_.end() && one->first == inode) one = retainers_.erase(one);
}

}  // namespace plumeria::lockd
