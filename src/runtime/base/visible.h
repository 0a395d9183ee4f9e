// Makes bytes that somebody else has chosen safe to show: they cannot control a terminal, add a
// line or hide a part of themselves, and no two inputs give the same text.
//
// Text is escaped once, where it leaves the program: in the log, a message, a report or a page.
// Until then names, errors and findings keep their own bytes.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace plumeria {

// Doubles each backslash. Writes \xNN for each byte of a character that is not plain, and for a
// final space. Bash's `printf %b` is the inverse.
std::string visible(std::string_view text);

struct Character {
  enum class Kind : std::uint8_t {
    plain,
    hidden,   // a control, or one that has no shape of its own, such as U+202E or U+00A0
    invalid,  // one byte that begins no UTF-8 sequence
  };
  std::string_view bytes;
  Kind kind = Kind::invalid;
};

// Removes the first character from `text`, which must not be empty.
Character take_character(std::string_view& text);

}  // namespace plumeria
