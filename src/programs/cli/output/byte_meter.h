// Shows on a terminal how many bytes a command has dealt with, and how fast, in a ProgressLine.
//
// Ownership  Borrows the clock.
#pragma once

#include <cstdint>
#include <string>

#include "programs/cli/command.h"
#include "programs/cli/output/progress_line.h"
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
  void finish() { line_.end_with(text()); }

 private:
  std::string text() const;

  const Clock& clock_;
  const std::string what_;
  ProgressLine line_;
  TimePoint begun_;  // of the bytes
  std::uint64_t bytes_ = 0, answers_ = 0;
};

}  // namespace plumeria::cli
