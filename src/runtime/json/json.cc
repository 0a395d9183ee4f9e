#include "runtime/json/json.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <charconv>
#include <chrono>
#include <nlohmann/json.hpp>

#include "runtime/base/visible.h"

namespace plumeria::json {
namespace {

// Thirty years, so that the sum of a few durations cannot overflow.
constexpr Duration duration_max = 1'000'000'000s;
constexpr std::int64_t wall_milliseconds_max = 9'000'000'000'000;

bool fits(const nlohmann::json& node, bool) { return node.is_boolean(); }
bool fits(const nlohmann::json& node, std::uint64_t) { return node.is_number_unsigned(); }
bool fits(const nlohmann::json& node, std::int64_t) { return node.is_number_integer(); }
bool fits(const nlohmann::json& node, double) { return node.is_number(); }
bool fits(const nlohmann::json& node, const std::string&) { return node.is_string(); }

constexpr std::string_view replacement = "\uFFFD", byte_mark = "\uFFFDx";

std::string with_marked_bytes(std::string_view text) {
  std::string marked;
  while (!text.empty()) {
    const auto [bytes, kind] = take_character(text);
    if (kind != Character::Kind::invalid && bytes != replacement) {
      marked += bytes;
      continue;
    }
    for (const char byte : bytes) absl::StrAppend(&marked, std::string(byte_mark), absl::Hex(byte));
  }
  return marked;
}

std::string without_marks(std::string_view text) {
  constexpr std::size_t marked_size = byte_mark.size() + 2;
  std::string bytes;
  while (!text.empty()) {
    unsigned char byte = 0;
    if (text.size() >= marked_size && text.starts_with(byte_mark)) {
      std::from_chars(text.data() + byte_mark.size(), text.data() + marked_size, byte, 16);
    }
    const bool is_marked = byte >= 0x80;
    bytes += is_marked ? static_cast<char>(byte) : text.front();
    text.remove_prefix(is_marked ? marked_size : 1);
  }
  return bytes;
}

void respell_strings(nlohmann::json& node, std::string (*respell)(std::string_view)) {
  if (node.is_string()) node = respell(node.get_ref<const std::string&>());
  if (!node.is_structured()) return;
  for (nlohmann::json& child : node) respell_strings(child, respell);
}

// The library escapes either only the controls below the space, or all that is not ASCII.
std::string with_hidden_escaped(std::string_view document) {
  std::string text;
  while (!document.empty()) {
    const auto [bytes, kind] = take_character(document);
    if (kind == Character::Kind::plain || bytes == "\n") {
      text += bytes;
      continue;
    }
    const std::string quoted = nlohmann::json(bytes).dump(-1, ' ', /*ensure_ascii=*/true);
    text.append(quoted, 1, quoted.size() - 2);
  }
  return text;
}

}  // namespace

template <class T>
void Coder::scalar(T& content) const {
  if (!is_reading_) {
    *node_ = content;
  } else if (fits(*node_, content)) {
    content = node_->get<T>();
    if constexpr (std::is_same_v<T, std::string>) content = without_marks(content);
  }
}
template void Coder::scalar(bool&) const;
template void Coder::scalar(std::uint64_t&) const;
template void Coder::scalar(std::int64_t&) const;
template void Coder::scalar(double&) const;
template void Coder::scalar(std::string&) const;

bool Coder::is_null() const { return !exists() || node_->is_null(); }

Coder Coder::member(const char* name) const {
  const bool is_missing = is_reading_ && !(exists() && node_->contains(name));
  return {is_missing ? nullptr : &(*node_)[name], is_reading_};
}

void Coder::whole(const char* name, Duration& content, Duration unit) const {
  std::int64_t count = content / unit;
  field(name, count);
  if (is_reading_) content = std::clamp(count, -duration_max / unit, duration_max / unit) * unit;
}

void Coder::make_object() const {
  if (!is_reading_ && is_null()) *node_ = nlohmann::json::object();
}

std::size_t Coder::make_array(std::size_t size) const {
  if (!is_reading_) *node_ = nlohmann::json::array_t(size);
  return node_->is_array() ? node_->size() : 0;
}

Coder Coder::element(std::size_t index) const { return {&(*node_)[index], is_reading_}; }

void code(Coder coder, Duration& value) {
  using Milliseconds = std::chrono::duration<double, std::milli>;
  double count = static_cast<double>(value / 1us) / 1e3;
  coder.scalar(count);
  if (!coder.is_reading()) return;
  value = std::chrono::round<std::chrono::microseconds>(
      std::clamp<Milliseconds>(Milliseconds(count), 0s, duration_max));
}

void code(Coder coder, WallTime& value) {
  std::int64_t count = static_cast<std::int64_t>(value) / 1'000'000;
  coder.scalar(count);
  if (!coder.is_reading()) return;
  value = WallTime{std::clamp<std::int64_t>(count, 0, wall_milliseconds_max) * 1'000'000};
}

std::string write(Visit visit, Layout layout) {
  nlohmann::json document;
  visit(Coder(&document, /*is_reading=*/false));
  respell_strings(document, layout == Layout::for_page ? visible : with_marked_bytes);
  return with_hidden_escaped(layout == Layout::indented ? document.dump(2) + "\n"
                                                        : document.dump());
}

bool read(std::string_view text, Visit visit) {
  nlohmann::json document = nlohmann::json::parse(text, nullptr, /*allow_exceptions=*/false);
  if (document.is_object()) visit(Coder(&document, /*is_reading=*/true));
  return document.is_object();
}

}  // namespace plumeria::json
