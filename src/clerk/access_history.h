// What a clerk remembers of locks that others have taken from it: who uses a lock as it did before
// is served better when it comes back.
//
// A guess and no more: nothing depends on it but time. Bounded; the oldest are forgotten.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstddef>
#include <cstdint>
#include <deque>

#include "base/time.h"
#include "lock/name.h"

namespace plumeria::clerk {

// How sure it is that a lock which others want is wanted here again in a moment: one who was wrong
// about it is believed a few times more, one who was never right is not.
constexpr std::uint8_t comes_back_never = 0, comes_back_maybe = 1, comes_back_surely = 3;

struct AccessPattern {
  Duration usual_gap{};  // between uses, while it was held
  // It was written under, then taken by somebody who wants to write: it migrates (adaptive
  // detection of migratory sharing: Stenström, Brorsson, Sandberg, ISCA'93). Whoever reads first
  // will write next, so asking for shared would only make the lock change hands twice.
  bool migrates = false;
  std::uint8_t comes_back = comes_back_maybe;
};

class AccessHistory {
 public:
  explicit AccessHistory(std::size_t limit) : limit_(limit) {}

  AccessPattern of(lock::LockName name) const {
    const auto found = access_history_.find(name);
    return found == access_history_.end() ? AccessPattern{} : found->second;
  }
  void remember(lock::LockName name, AccessPattern pattern) {
    const auto [at, is_new] = access_history_.insert_or_assign(name, pattern);
    if (!is_new) return;
    order_.push_back(name);
    if (order_.size() <= limit_) return;
    access_history_.erase(order_.front());
    order_.pop_front();
  }

 private:
  const std::size_t limit_;
  absl::flat_hash_map<lock::LockName, AccessPattern> access_history_;
  std::deque<lock::LockName> order_;  // of their first remembering
};

}  // namespace plumeria::clerk
