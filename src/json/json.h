// Converts plain structures to JSON and back, from one list of their fields.
//
// A structure takes part by an overload of `json_fields(coder, value)` in this namespace, which
// calls `coder.field(name, member)` for each member. A duration is a number of milliseconds.
//
// Errors     None. The JSON may come from a peer: a member that is missing, of another type or out
//            of range keeps its default value.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

#include "base/time.h"

namespace plumeria::cli::codec {

using Json = nlohmann::json;

// A type that is no structure of fields specializes this, with static encode() and decode().
template <class T>
struct Form;

template <class T>
Json encode(const T& value) {
  return Form<T>::encode(value);
}
template <class T>
T decode(const Json& json) {
  T value{};
  Form<T>::decode(json, value);
  return value;
}
// The member of an object, or its type's default.
template <class T>
T member(const Json& object, const char* name) {
  const auto found = object.find(name);
  return found == object.end() ? T{} : decode<T>(*found);
}

struct FieldWriter {
  template <class T>
  void field(const char* name, const T& value) {
    object[name] = encode(value);
  }
  Json object = Json::object();
};

struct FieldReader {
  template <class T>
  void field(const char* name, T& value) {
    const auto found = object.find(name);
    if (found != object.end()) Form<T>::decode(*found, value);
  }
  const Json& object;
};

template <class T>
struct Form {
  static Json encode(const T& value) {
    FieldWriter writer;
    json_fields(writer, const_cast<T&>(value));  // The writer only reads.
    return std::move(writer.object);
  }
  static void decode(const Json& json, T& value) {
    FieldReader reader{json};
    json_fields(reader, value);
  }
};

template <class T>
requires std::is_unsigned_v<T>
struct Form<T> {
  static Json encode(T value) { return value; }
  static void decode(const Json& json, T& value) {
    if (std::is_same_v<T, bool> ? json.is_boolean() : json.is_number_unsigned()) {
      value = json.get<T>();
    }
  }
};

template <>
struct Form<std::string> {
  static Json encode(const std::string& value) { return value; }
  static void decode(const Json& json, std::string& value) {
    if (json.is_string()) value = json.get<std::string>();
  }
};

template <>
struct Form<Duration> {
  // Thirty years, so that the sum of a few durations cannot overflow.
  static constexpr double milliseconds_max = 1e12;

  static Json encode(Duration value) { return static_cast<double>(value / 1us) / 1e3; }
  static void decode(const Json& json, Duration& value) {
    if (!json.is_number()) return;
    const double milliseconds = std::clamp(json.get<double>(), 0.0, milliseconds_max);
    value = std::chrono::round<std::chrono::microseconds>(
        std::chrono::duration<double, std::milli>(milliseconds));
  }
};

// Milliseconds since 1970.
template <>
struct Form<WallTime> {
  static constexpr std::int64_t milliseconds_max = 9'000'000'000'000;

  static Json encode(WallTime value) { return static_cast<std::int64_t>(value) / 1'000'000; }
  static void decode(const Json& json, WallTime& value) {
    if (!json.is_number_integer()) return;
    value = WallTime{std::clamp<std::int64_t>(json.get<std::int64_t>(), 0, milliseconds_max) *
                     1'000'000};
  }
};

template <class T>
struct Form<std::optional<T>> {
  static Json encode(const std::optional<T>& value) {
    return value ? codec::encode(*value) : Json();
  }
  static void decode(const Json& json, std::optional<T>& value) {
    if (!json.is_null()) value = codec::decode<T>(json);
  }
};

template <class T>
struct Form<std::vector<T>> {
  static Json encode(const std::vector<T>& values) {
    Json array = Json::array();
    for (const T& value : values) array.push_back(codec::encode(value));
    return array;
  }
  static void decode(const Json& json, std::vector<T>& values) {
    if (!json.is_array()) return;
    for (const Json& element : json) values.push_back(codec::decode<T>(element));
  }
};

}  // namespace plumeria::cli::codec
