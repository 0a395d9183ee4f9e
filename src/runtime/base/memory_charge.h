// Adds up the memory that a server keeps for each machine, over all its connections or sessions.
//
// Ownership  A charge borrows the totals for as long as it is not zero.
// Threads    One at a time.
#pragma once

#include <cstdint>
#include <map>
#include <utility>

#include "runtime/base/rights.h"

namespace plumeria {

class MemoryCharge {
 public:
  using Totals = std::map<MachineKey, std::uint64_t>;  // bytes
  // Eight times what a mount has in flight.
  static constexpr std::uint64_t of_machine_max = 512u << 20;

  MemoryCharge(Totals& totals, MachineKey machine) : totals_(&totals), machine_(machine) {}
  ~MemoryCharge() { set(0); }
  MemoryCharge(const MemoryCharge&) = delete;
  MemoryCharge& operator=(const MemoryCharge&) = delete;
  MemoryCharge(MemoryCharge&&) = delete;
  MemoryCharge& operator=(MemoryCharge&&) = delete;

  void set(std::uint64_t bytes) {
    if (bytes == bytes_ || machine_ == MachineKey::none) return;
    std::uint64_t& total = (*totals_)[machine_];
    total += bytes - std::exchange(bytes_, bytes);
    if (total == 0) totals_->erase(machine_);
  }
  // Whether this charge may become `bytes`. It may always shrink. A small one may exceed the bound
  // by a quarter, so that a mount goes on beside a runaway program.
  [[nodiscard]] bool allows(std::uint64_t bytes) const {
    if (bytes <= bytes_) return true;
    constexpr std::uint64_t quarter = of_machine_max / 4;
    const std::uint64_t most = bytes < quarter ? of_machine_max + quarter : of_machine_max;
    const auto total = totals_->find(machine_);
    return total == totals_->end() || total->second + (bytes - bytes_) <= most;
  }
  [[nodiscard]] MachineKey machine() const { return machine_; }
  [[nodiscard]] std::uint64_t bytes() const { return bytes_; }

 private:
  Totals* totals_;
  MachineKey machine_;
  std::uint64_t bytes_ = 0;
};

}  // namespace plumeria
