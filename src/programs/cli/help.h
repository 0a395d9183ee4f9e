// The layout of `--help`, and the suggestions for a misspelt word. Only text goes in and out, so
// the help looks the same with every version of CLI11.
//
// tools/update_manuals reads the tables of the help. It relies on their shape: a row is indented by
// two spaces, two or more spaces part its columns, and its further lines are indented more.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

namespace plumeria::cli {

constexpr std::size_t help_width = 80;  // characters

struct HelpRow {
  std::string heading;  // of its table, such as "Options"
  std::string term;     // a command, an argument, or an option with its value
  std::string meaning;
};

struct Help {
  std::string summary;
  std::vector<std::string> usages;  // each a command line
  std::vector<HelpRow> rows;        // Those of one table follow each other.
  // Paragraphs, which are filled anew. A line that begins with a space is an example, and is
  // printed as it is.
  std::string details;
};

std::string help_text(const Help& help);

// Breaks `text` at spaces and newlines into lines of at most `width` characters. A longer word gets
// a line to itself.
std::vector<std::string> wrap(std::string_view text, std::size_t width);

// The one of `names` that somebody who has typed `word` has probably meant: one that is spelt
// nearly the same, begins with `word`, or is a synonym. Empty if there is none, or no best one.
std::string nearest_name(std::string_view word, const std::vector<std::string>& names);

}  // namespace plumeria::cli
