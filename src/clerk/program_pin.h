// What a program holds of a lock: all of it, or a range of its bytes.
//
// Threads, ownership and errors are those of the two kinds of pins (clerk/clerk.h, clerk/ranges.h).
#pragma once

#include <cstdint>
#include <optional>

#include "clerk/clerk.h"
#include "clerk/ranges.h"

namespace plumeria::clerk {

struct ProgramWish {
  LockName name;
  Mode mode = Mode::exclusive;
  std::optional<lock::Range> range;  // none: the lock as a whole
};

// Has one of the two pins, until it is dropped.
struct ProgramPin {
  Pin whole;
  RangePin part;
  std::uint64_t fence = 0;

  explicit operator bool() const { return whole || part; }
  bool holds() const { return whole.holds() || part.holds(); }
  LockName name() const { return part ? part.name() : whole.name(); }
  void drop() {
    whole.drop();
    part.drop();
  }
};

// If it is here and free. Never waits or sends.
std::optional<ProgramPin> pin_if_kept(Clerk& clerk, const ProgramWish& wish);
// As Clerk::acquire_until_cancelled().
Task<Result<ProgramPin>> pin_for_program(Clerk& clerk, ProgramWish wish, bool is_try,
                                         std::uint64_t request);
// To shared, if it is not.
void weaken(Clerk& clerk, ProgramPin& pin);

}  // namespace plumeria::clerk
