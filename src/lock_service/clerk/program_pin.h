// A program's hold on a lock, either on the whole lock or on a range of its bytes.
//
// Ownership, threads and errors are as for Pin (clerk/clerk.h) and RangePin
// (clerk/ranges/ranges.h).
#pragma once

#include <cstdint>
#include <optional>

#include "lock_service/clerk/clerk.h"
#include "lock_service/clerk/ranges/ranges.h"

namespace plumeria::clerk {

// What a program asks for.
struct ProgramWish {
  LockName name;
  Mode mode = Mode::exclusive;
  std::optional<lock::Range> range;  // none: the lock as a whole
};

// Exactly one of the two pins is set, until the ProgramPin is dropped.
struct ProgramPin {
  Pin whole;
  RangePin part;
  std::uint64_t fence = 0;  // the fence number of the grant

  explicit operator bool() const { return whole || part; }
  bool holds() const { return whole.holds() || part.holds(); }
  LockName name() const { return part ? part.name() : whole.name(); }
  void drop() {
    whole.drop();
    part.drop();
  }
};

// Returns a pin if the clerk already holds the lock and it is free. Never waits or sends.
std::optional<ProgramPin> pin_if_kept(Clerk& clerk, const ProgramWish& wish);
// Gets the pin, with the arguments and errors of Clerk::acquire_until_cancelled().
Task<Result<ProgramPin>> pin_for_program(Clerk& clerk, ProgramWish wish, bool is_try,
                                         std::uint64_t request);
// Downgrades the pin to shared, unless it is shared already.
void weaken(Clerk& clerk, ProgramPin& pin);

}  // namespace plumeria::clerk
