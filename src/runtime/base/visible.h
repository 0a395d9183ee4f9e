// Makes text that another user has chosen safe to print, so that it cannot control the terminal.
#pragma once

#include <absl/strings/str_cat.h>

#include <string>

namespace plumeria {

// Writes each control character as \xNN, including those from U+0080 to U+009F.
inline std::string visible(const std::string& text) {
  std::string out;
  unsigned char before = 0;
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    const bool ends_control = before == 0xc2 && byte >= 0x80 && byte <= 0x9f;
    if (ends_control) out.pop_back();
    if (ends_control || byte < 0x20 || byte == 0x7f) {
      absl::StrAppend(&out, "\\x", absl::Hex(byte, absl::kZeroPad2));
    } else {
      out += c;
    }
    before = byte;
  }
  return out;
}

}  // namespace plumeria
