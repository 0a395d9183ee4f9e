// One line of standard error that is overwritten while a command works. Without a terminal it shows
// nothing.
//
// Ownership  Borrows the clock. The destructor erases the line.
#pragma once

#include <string>

#include "runtime/base/time.h"
#include "runtime/base/world.h"

namespace plumeria::cli {

class ProgressLine {
 public:
  explicit ProgressLine(const Clock& clock);
  ~ProgressLine() { erase(); }
  ProgressLine(const ProgressLine&) = delete;
  ProgressLine& operator=(const ProgressLine&) = delete;

  // Whether it is time for a new text. A caller that has news very often asks this first.
  bool is_due() const { return is_terminal_ && clock_.now() >= next_; }
  void show(const std::string& text);
  // Each of these two makes room for other output, if a line is shown. end_with() leaves `text` in
  // its place.
  void erase();
  void end_with(const std::string& text);

 private:
  const Clock& clock_;
  const bool is_terminal_;
  TimePoint next_{};
  bool is_on_screen_ = false;
};

}  // namespace plumeria::cli
