// The history of a simulated disk: it gives the guarantees of store/directory/history_file.h and no
// others. It is a value, so that it is copied with its disk.
#pragma once

#include <cstdint>
#include <vector>

#include "runtime/base/time.h"
#include "schema/lock/store_history.h"

namespace plumeria::sim {

class SimHistory final : public lock::StoreHistory {
 public:
  static constexpr Duration sync_interval = 1s;

  // Returns the number of the new incarnation. `id` is not 0, and no other incarnation has it.
  std::uint64_t begin(std::uint64_t id, Duration now) {
    incarnations_.push_back({.id = id, .is_exact = true});
    synced_ = 0;
    sync_due_ = now + sync_interval;
    return incarnations_.size();
  }

  void advance(Duration now) {
    if (incarnations_.empty() || !incarnations_.back().is_exact) return;
    ++incarnations_.back().count;
    if (now < sync_due_) return;
    synced_ = incarnations_.back().count;
    sync_due_ = now + sync_interval;
  }

  void power_cut() {
    if (incarnations_.empty()) return;
    incarnations_.back().count = synced_;
    incarnations_.back().is_exact = false;
  }

  lock::StorePosition position() const override {
    return {incarnations_.size(), incarnations_.back().id, incarnations_.back().count, synced_};
  }
  bool contains(const lock::StorePosition& position) const override {
    if (position.id == 0) return true;
    return position.incarnation - 1 < incarnations_.size() &&
           incarnations_[position.incarnation - 1].contains(position);
  }

 private:
  std::vector<lock::Incarnation> incarnations_;
  std::uint64_t synced_ = 0;
  Duration sync_due_{};
};

}  // namespace plumeria::sim
