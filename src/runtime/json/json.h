// Converts plain structures to JSON and back, from one list of their fields.
//
// A structure lists its fields in a method `void json_fields(json::Coder)`. A type that should not
// know JSON gets an overload `void code(Coder, T&)` in this namespace instead. Neither is a
// template, and only json.cc compiles the JSON library. Members are written in alphabetical order.
//
// A string may have any bytes, and is read back as it was. JSON has only Unicode, so a byte that is
// no UTF-8 is written as U+FFFD followed by xNN, and so are the bytes of a U+FFFD itself. The text
// is safe to print, because what visible() would escape is written as \uNNNN.
//
// Threads  Any.
// Errors   None. The JSON may come from a peer: a member that is missing or of another type keeps
//          its default value.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <vector>

#include "runtime/base/time.h"

namespace plumeria::json {

// One place in a document that is being read or written. Valid until read() or write() returns.
class Coder {
 public:
  // `node` is null for a member that the document which is read does not have.
  Coder(nlohmann::json* node, bool is_reading) : node_(node), is_reading_(is_reading) {}

  // A list of fields must not change its structure unless this is true.
  bool is_reading() const { return is_reading_; }
  bool exists() const { return node_ != nullptr; }
  bool is_null() const;
  // The place of a member of this object. While a document is written, this creates the member.
  Coder member(const char* name) const;

  // Reads or writes `content` at this place. Several structures may share one object.
  template <class T>
  void value(T& content) const {
    if (!exists()) return;
    if constexpr (requires { content.json_fields(*this); }) {
      make_object();
      content.json_fields(*this);
    } else {
      code(*this, content);
    }
  }
  template <class T>
  void field(const char* name, T& content) const {
    member(name).value(content);
  }
  // A field that is left out if it equals `absent`.
  template <class T>
  void sparse(const char* name, T& content, const T& absent = T()) const {
    if (is_reading_) content = absent;
    if (is_reading_ || content != absent) field(name, content);
  }
  // A field that is left out if it is empty, where field() would write null.
  template <class T>
  void sparse(const char* name, std::optional<T>& content) const {
    if (is_reading_ && member(name).exists()) content = std::make_optional(T());
    if (content) field(name, *content);
  }
  // A field that is a whole number of `unit`.
  void whole(const char* name, Duration& content, Duration unit = 1ms) const;

  // put() and put_each() write values that are computed, and so have no field to be read into. They
  // do nothing while a document is read.
  template <class T>
  void put(const T& content) const {
    if (!is_reading_) value(const_cast<T&>(content));
  }
  template <class T>
  void put(const char* name, const T& content) const {
    member(name).put(content);
  }
  void put(const char* name, const char* text) const { put(name, std::string(text)); }
  // Writes an array, by calling `describe(Coder, element)` for each element.
  template <class Range, class Describe>
  void put_each(const Range& all, Describe describe) const {
    if (is_reading_) return;
    make_array(all.size());
    for (std::size_t i = 0; i < all.size(); ++i) describe(element(i), all[i]);
  }

  // The next four methods are the parts from which overloads of code() are built. They require
  // exists().
  void make_object() const;
  std::size_t make_array(std::size_t size) const;  // Returns the size that the document has.
  Coder element(std::size_t index) const;
  template <class T>  // bool, std::uint64_t, std::int64_t, double or std::string
  void scalar(T& content) const;

 private:
  nlohmann::json* node_;
  bool is_reading_;
};

inline void code(Coder coder, bool& value) { coder.scalar(value); }
inline void code(Coder coder, double& value) { coder.scalar(value); }
inline void code(Coder coder, std::string& value) { coder.scalar(value); }
void code(Coder coder, Duration& value);  // milliseconds, with three decimal places
void code(Coder coder, WallTime& value);  // milliseconds since 1970

template <class T>
  requires std::is_integral_v<T> || std::is_enum_v<T>
void code(Coder coder, T& value) {
  auto wide =
      static_cast<std::conditional_t<std::is_signed_v<T>, std::int64_t, std::uint64_t>>(value);
  coder.scalar(wide);
  if (coder.is_reading()) value = static_cast<T>(wide);
}

template <class T>
void code(Coder coder, std::optional<T>& value) {
  if (coder.is_reading() && !coder.is_null()) value = T();
  if (value) coder.value(*value);
}

template <class T>
void code(Coder coder, std::vector<T>& values) {
  const std::size_t size = coder.make_array(values.size());
  if (coder.is_reading()) values = std::vector<T>(size);
  for (std::size_t i = 0; i < size; ++i) coder.element(i).value(values[i]);
}

enum class Layout {
  line,      // without a newline
  indented,  // with a final newline
  for_page,  // a line in which each string is as visible() shows it
};
using Visit = absl::FunctionRef<void(Coder)>;

// Returns the document that `visit` writes into the Coder of its root.
std::string write(Visit visit, Layout layout = Layout::line);
// Returns false, without calling `visit`, unless `text` is a JSON object.
bool read(std::string_view text, Visit visit);

template <class T>
std::string encode(const T& value, Layout layout = Layout::line) {
  return write([&value](Coder coder) { coder.put(value); }, layout);
}

template <class T>
std::optional<T> decode(std::string_view text) {
  T value{};
  if (!read(text, [&value](Coder coder) { coder.value(value); })) return std::nullopt;
  return value;
}

}  // namespace plumeria::json
