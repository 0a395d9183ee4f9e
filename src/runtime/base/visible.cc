#include "runtime/base/visible.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <bit>
#include <utility>

namespace plumeria {
namespace {

// Unicode's categories Cc, Cf, Co and Z except the space, its default ignorable code points, and
// the blank Braille pattern. The combining accents are here because "e" with U+0301 looks like "é".
constexpr std::pair<char32_t, char32_t> hidden_ranges[] = {
    {0x0, 0x1f},        {0x7f, 0xa0},       {0xad, 0xad},       {0x300, 0x36f},
    {0x600, 0x605},     {0x61c, 0x61c},     {0x6dd, 0x6dd},     {0x70f, 0x70f},
    {0x890, 0x891},     {0x8e2, 0x8e2},     {0x115f, 0x1160},   {0x1680, 0x1680},
    {0x17b4, 0x17b5},   {0x180b, 0x180f},   {0x2000, 0x200f},   {0x2028, 0x202f},
    {0x205f, 0x206f},   {0x2800, 0x2800},   {0x3000, 0x3000},   {0x3164, 0x3164},
    {0xe000, 0xf8ff},   {0xfdd0, 0xfdef},   {0xfe00, 0xfe0f},   {0xfeff, 0xfeff},
    {0xffa0, 0xffa0},   {0xfff0, 0xffff},   {0x110bd, 0x110bd}, {0x110cd, 0x110cd},
    {0x13430, 0x1343f}, {0x1bca0, 0x1bca3}, {0x1d173, 0x1d17a}, {0xe0000, 0x10ffff}};

Character first_character(std::string_view text) {
  constexpr char32_t least_of_length[] = {0, 0, 0x80, 0x800, 0x10000};
  const Character invalid{text.substr(0, 1)};
  const auto first = static_cast<unsigned char>(text.front());
  const auto ones = static_cast<std::size_t>(std::countl_one(first));
  if (ones == 1 || ones > 4 || ones > text.size()) return invalid;
  const std::string_view bytes = text.substr(0, std::max<std::size_t>(ones, 1));
  char32_t point = first & (0x7fU >> ones);
  for (const char next : bytes.substr(1)) {
    const auto byte = static_cast<unsigned char>(next);
    if (std::countl_one(byte) != 1) return invalid;
    point = point << 6U | (byte & 0x3fU);
  }
  const bool is_surrogate = point >= 0xd800 && point <= 0xdfff;
  if (point < least_of_length[ones] || is_surrogate || point > 0x10ffff) return invalid;
  const auto* const range =
      std::ranges::find_if(hidden_ranges, [point](auto one) { return point <= one.second; });
  return {bytes, point >= range->first ? Character::Kind::hidden : Character::Kind::plain};
}

}  // namespace

Character take_character(std::string_view& text) {
  const Character first = first_character(text);
  text.remove_prefix(first.bytes.size());
  return first;
}

std::string visible(std::string_view text) {
  std::string shown;
  while (!text.empty()) {
    const auto [bytes, kind] = take_character(text);
    if (kind == Character::Kind::plain && (bytes != " " || !text.empty())) {
      shown += bytes == "\\" ? "\\\\" : bytes;
      continue;
    }
    for (const char byte : bytes) absl::StrAppend(&shown, "\\x", absl::Hex(byte, absl::kZeroPad2));
  }
  return shown;
}

}  // namespace plumeria
