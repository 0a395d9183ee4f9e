// The terminal of a command that redraws its whole output again and again.
//
// Ownership  At most one exists at a time. While it does, keys are read one by one and without an
//            echo. That is undone by its destructor, and by a signal that ends the process.
// Threads    The one that has made it.
#pragma once

#include <cstddef>
#include <string_view>

#include "runtime/base/time.h"

namespace plumeria::os {

// How wide standard output is: its terminal, or else COLUMNS. SIZE_MAX if neither tells.
std::size_t output_columns();

class Screen {
 public:
  // Requires: standard output is a terminal.
  Screen();
  ~Screen();
  Screen(const Screen&) = delete;
  Screen& operator=(const Screen&) = delete;

  std::size_t rows() const;  // 24 if the terminal does not tell
  // Replaces what the screen shows. Lines that are too long are cut off.
  void show(std::string_view lines);
  // Returns after `duration`, or at once when a key is pressed. Returns false if that key is q, or
  // if the input has ended. A process in the background reads no keys.
  bool pause(Duration duration);

 private:
  bool reads_keys_ = false;
};

}  // namespace plumeria::os
