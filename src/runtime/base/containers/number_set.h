// A set of numbers that takes a few bits for each if they lie close together, as the numbers of
// inodes that are created one after the other do.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstdint>

#include "runtime/base/number.h"

namespace plumeria {

// `Number` is an enum that stands for an integer, such as fs::InodeNumber.
template <class Number>
class NumberSet {
 public:
  bool empty() const { return neighbours_.empty(); }
  bool contains(Number number) const {
    const auto found = neighbours_.find(raw(number) / 64);
    return found != neighbours_.end() && (found->second & bit(number)) != 0;
  }
  void insert(Number number) { neighbours_[raw(number) / 64] |= bit(number); }
  void erase(Number number) {
    const auto found = neighbours_.find(raw(number) / 64);
    if (found == neighbours_.end()) return;
    found->second &= ~bit(number);
    if (found->second == 0) neighbours_.erase(found);
  }

 private:
  static std::uint64_t bit(Number number) { return std::uint64_t{1} << raw(number) % 64; }

  absl::flat_hash_map<std::uint64_t, std::uint64_t> neighbours_;  // a bit each; never 0
};

}  // namespace plumeria
