#include "lock_service/clerk/program_pin.h"

#include <utility>

namespace plumeria::clerk {
namespace {

ProgramPin of_whole(const Clerk& clerk, Pin pin) {
  const std::uint64_t fence = clerk.fence(pin.name());
  return {.whole = std::move(pin), .fence = fence};
}

ProgramPin of_part(RangePin pin) {
  const std::uint64_t fence = pin.fence();
  return {.part = std::move(pin), .fence = fence};
}

}  // namespace

std::optional<ProgramPin> pin_if_kept(Clerk& clerk, const ProgramWish& wish) {
  if (wish.range) {
    std::optional<RangePin> part = clerk.ranges().try_local(wish.name, *wish.range, wish.mode);
    if (part) return of_part(std::move(*part));
  } else if (std::optional<Pin> whole = clerk.try_local(wish.name, wish.mode)) {
    return of_whole(clerk, std::move(*whole));
  }
  return std::nullopt;
}

Task<Result<ProgramPin>> pin_for_program(Clerk& clerk, ProgramWish wish, bool is_try,
                                         std::uint64_t request) {
  CO_TRY_STATUS(clerk.check_mode(wish.mode));
  if (wish.range) {
    auto asking = clerk.ranges().acquire(wish.name, *wish.range, wish.mode, is_try, request);
    CO_TRY(RangePin part, co_await asking);
    co_return of_part(std::move(part));
  }
  auto asking = clerk.acquire_until_cancelled(wish.name, wish.mode, is_try, request);
  CO_TRY(Pin whole, co_await asking);
  co_return of_whole(clerk, std::move(whole));
}

void weaken(Clerk& clerk, ProgramPin& pin) {
  if (pin.part) pin.part.weaken();
  if (pin.whole && pin.whole.mode() == Mode::exclusive) clerk.weaken(pin.whole);
}

}  // namespace plumeria::clerk
