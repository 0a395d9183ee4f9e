#include "programs/cli/help.h"

#include <absl/strings/ascii.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_split.h>

#include <algorithm>
#include <utility>

namespace plumeria::cli {
namespace {

constexpr std::size_t term_width_max = 22;  // A longer term gets a line to itself.

// What other programs call a command, and its name here.
constexpr std::pair<std::string_view, std::string_view> synonyms[] = {
    {"ls", "list"},     {"rm", "delete"},     {"remove", "delete"},    {"destroy", "delete"},
    {"rm", "remove"},   {"delete", "remove"}, {"unset", "remove"},     {"get", "show"},
    {"add", "create"},  {"new", "create"},    {"restore", "rollback"}, {"recv", "receive"},
    {"format", "mkfs"}, {"create", "mkfs"},   {"init", "mkfs"},        {"unmount", "umount"},
    {"check", "fsck"},  {"repair", "fsck"},   {"info", "status"},      {"create", "issue"}};

std::size_t characters_in(std::string_view utf8) {
  return static_cast<std::size_t>(
      std::ranges::count_if(utf8, [](char byte) { return (byte & 0xc0) != 0x80; }));
}

std::string filled(std::string_view paragraph) {
  std::string text;
  for (const std::string& line : wrap(paragraph, help_width)) absl::StrAppend(&text, line, "\n");
  return text;
}

std::string tables_text(const std::vector<HelpRow>& rows) {
  std::size_t term_width = 0;
  for (const HelpRow& row : rows) {
    if (row.term.size() <= term_width_max) term_width = std::max(term_width, row.term.size());
  }
  const std::size_t indent = 2 + term_width + 2;
  std::string text, heading;
  for (const HelpRow& row : rows) {
    if (std::exchange(heading, row.heading) != row.heading) text += "\n" + heading + ":\n";
    std::string left = "  " + row.term;
    if (row.term.size() > term_width) text += std::exchange(left, "") + "\n";
    for (const std::string& line : wrap(row.meaning, help_width - indent)) {
      left.resize(indent, ' ');
      absl::StrAppend(&text, std::exchange(left, ""), line, "\n");
    }
  }
  return text;
}

std::string details_text(const std::string& details) {
  std::string text, paragraph;
  for (const std::string& line : std::vector<std::string>(absl::StrSplit(details, '\n'))) {
    if (line.empty() || line.starts_with(' ')) {
      absl::StrAppend(&text, filled(std::exchange(paragraph, "")), line, "\n");
    } else {
      absl::StrAppend(&paragraph, line, " ");
    }
  }
  return text + filled(paragraph);
}

// The fewest insertions, deletions, replacements and swaps of neighbours that make `to` of `from`.
std::size_t edit_distance(std::string_view from, std::string_view to) {
  std::vector cost(from.size() + 1, std::vector<std::size_t>(to.size() + 1));  // of the prefixes
  for (std::size_t i = 0; i <= from.size(); ++i) {
    for (std::size_t j = 0; j <= to.size(); ++j) {
      if (i == 0 || j == 0) {
        cost[i][j] = i + j;
        continue;
      }
      const std::size_t replaced = cost[i - 1][j - 1] + (from[i - 1] == to[j - 1] ? 0 : 1);
      cost[i][j] = std::min({replaced, cost[i - 1][j] + 1, cost[i][j - 1] + 1});
      if (i > 1 && j > 1 && from[i - 1] == to[j - 2] && from[i - 2] == to[j - 1]) {
        cost[i][j] = std::min(cost[i][j], cost[i - 2][j - 2] + 1);
      }
    }
  }
  return cost[from.size()][to.size()];
}

std::string_view without_dashes(std::string_view word) {
  return word.substr(std::min(word.find_first_not_of('-'), word.size()));
}

}  // namespace

std::string help_text(const Help& help) {
  std::string text = filled(help.summary) + "\n";
  const char* lead = "Usage: ";
  for (const std::string& usage : help.usages) {
    absl::StrAppend(&text, std::exchange(lead, "       "), usage, "\n");
  }
  return absl::StrCat(text, tables_text(help.rows), "\n", details_text(help.details));
}

std::vector<std::string> wrap(std::string_view text, std::size_t width) {
  const std::vector<std::string> words =
      absl::StrSplit(std::string(text), absl::ByAnyChar(" \n"), absl::SkipEmpty());
  std::vector<std::string> lines;
  for (const std::string& word : words) {
    if (lines.empty() || characters_in(lines.back()) + 1 + characters_in(word) > width) {
      lines.push_back(word);
    } else {
      absl::StrAppend(&lines.back(), " ", word);
    }
  }
  return lines;
}

std::string nearest_name(std::string_view word, const std::vector<std::string>& names) {
  const std::string typed = absl::AsciiStrToLower(std::string(without_dashes(word)));
  for (const auto& [synonym, name] : synonyms) {
    if (typed == synonym && std::ranges::count(names, name) > 0) return std::string(name);
  }
  std::string nearest;
  std::size_t least = typed.size() / 3 + 1;  // A third of the letters may be wrong.
  for (const std::string& name : names) {
    const std::string_view bare = without_dashes(name);
    const bool is_abbreviated = typed.size() > 2 && bare != typed && bare.starts_with(typed);
    const std::size_t distance = is_abbreviated ? 1 : edit_distance(typed, bare);
    if (distance <= least) nearest = distance < least ? name : "";
    least = std::min(least, distance);
  }
  return nearest;
}

}  // namespace plumeria::cli
