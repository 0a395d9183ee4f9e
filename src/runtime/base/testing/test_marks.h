// For a test that shows that it has met its subject, by a mark of base/testing/rare.h.
#pragma once

#include <cstdint>
#include <string_view>

#include "runtime/base/testing/rare.h"

namespace plumeria {

// How often this program has reached the mark so far, in all of its tests.
inline std::uint64_t times_reached(std::string_view text) {
  for (const RareMark* mark = rare_marks(); mark != nullptr; mark = mark->next()) {
    if (mark->text() == text) return mark->times();
  }
  return 0;
}

}  // namespace plumeria
