// Lets a test verify that it has really run the rare path that it is about. The product marks such
// a path with rarely<"text">() (base/testing/rare.h), and the test compares times_reached("text")
// before and after.
#pragma once

#include <cstdint>
#include <string_view>

#include "runtime/base/testing/rare.h"

namespace plumeria {

// Returns how often this process has reached the mark with this text, in all its tests so far.
inline std::uint64_t times_reached(std::string_view text) {
  for (const RareMark* mark = rare_marks(); mark != nullptr; mark = mark->next()) {
    if (mark->text() == text) return mark->times();
  }
  return 0;
}

}  // namespace plumeria
