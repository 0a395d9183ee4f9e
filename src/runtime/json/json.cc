#include "runtime/json/json.h"

#include <algorithm>
#include <chrono>
#include <nlohmann/json.hpp>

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

}  // namespace

template <class T>
void Coder::scalar(T& content) const {
  if (!is_reading_) {
    *node_ = content;
  } else if (fits(*node_, content)) {
    content = node_->get<T>();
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
  const bool is_line = layout == Layout::line;
  constexpr auto replace = nlohmann::json::error_handler_t::replace;
  return document.dump(is_line ? -1 : 2, ' ', /*ensure_ascii=*/false, replace) +
         (is_line ? "" : "\n");
}

bool read(std::string_view text, Visit visit) {
  nlohmann::json document = nlohmann::json::parse(text, nullptr, /*allow_exceptions=*/false);
  if (document.is_object()) visit(Coder(&document, /*is_reading=*/true));
  return document.is_object();
}

}  // namespace plumeria::json
