// Shows on a terminal how many bytes a command has dealt with, and how fast. It is one line of
// standard error, which is overwritten. Without a terminal it shows nothing.
//
// Ownership  Borrows the clock.
#pragma once

#include <cstdint>
#include <string>

#include "programs/cli/command.h"
#include "runtime/base/time.h"
#include "runtime/base/world.h"

namespace plumeria::cli {

class ByteMeter {
 public:
  // `what` begins the line, as in "sending monday".
  ByteMeter(const Clock& clock, std::string what);
  ~ByteMeter() { finish(); }

  void show(std::uint64_t bytes);
  // Counts an answer of the store. The count is shown until there are bytes.
  void count_answer();
  // Shows the last figure, and ends the line so that other output may follow.
  void finish();

 private:
  void print() const;

  const Clock& clock_;
  const std::string what_;
  const bool is_shown_;
  TimePoint begun_;  // of the bytes
  TimePoint next_{};
  std::uint64_t bytes_ = 0, answers_ = 0;
  bool is_on_screen_ = false;
};

}  // namespace plumeria::cli
