// The codec of all binary messages. A type lists its fields once, in their order on the wire, and
// that list both encodes and decodes it:
//
//   void fields(auto& wire) {
//     wire(first, last);
//     wire.require(first <= last);  // Only the decoder checks this.
//   }
//
//   integer, enum        little-endian. An enum must pass is_known(value), if it has that function.
//   bool                 one byte
//   Duration, TimePoint  nanoseconds in an i64. A duration must not be negative.
//   std::string          its size, then its bytes
//   std::vector          its count, then its elements
//   std::optional        a bool, then the value if there is one
//   wire.blob(x)         a u32 size in bytes, then the bytes or numbers of x
//   wire.rest(list)      elements up to the end of the message
//   wire.padding(n)      n zero bytes, which the decoder ignores
//
// Invariant   fields() assigns to a member only if `wire.is_decoding`, because the encoder calls it
//             on constant objects.
// Ownership   Encoder and Decoder borrow their bytes.
// Errors      The decoder accepts untrusted bytes. It never reads beyond them, and allocates only
//             for elements that it has reached. fields() runs on after a failure, so it must
//             tolerate any values.
#pragma once

#include <cstdint>
#include <cstring>
#include <optional>
#include <string>
#include <type_traits>
#include <vector>

#include "runtime/base/bytes.h"
#include "runtime/base/time.h"

namespace plumeria::codec {

// A dialect has the choices in which the protocols differ.
struct DefaultDialect {
  using TextSize = std::uint32_t;
  using ListCount = std::uint8_t;
  // The encoder truncates a longer text, and the decoder refuses it.
  static constexpr std::size_t text_max = UINT32_MAX;  // bytes
  static constexpr std::uint8_t true_max = 255;        // the highest byte that decodes as a bool
};

template <class T>
concept Number = std::is_integral_v<T> || std::is_enum_v<T>;

// Like snprintf(), it writes what fits and counts everything. Without a buffer it only measures.
template <class Dialect = DefaultDialect>
class Encoder {
 public:
  static constexpr bool is_decoding = false;

  explicit Encoder(MutableByteView to = {}) : to_(to) {}
  std::size_t size() const { return size_; }

  void operator()(const auto&... values) { (put(values), ...); }
  void require(bool) {}
  void blob(const SharedBytes& bytes) { put_sized<std::uint32_t>(bytes.view()); }
  template <Number T>
  void blob(const std::vector<T>& list) {
    put_sized<std::uint32_t>(std::as_bytes(std::span(list)));
  }
  void rest(const auto& list) {
    for (const auto& element : list) put(element);
  }
  void padding(std::size_t size) {
    for (std::size_t i = 0; i < size; ++i) put(std::byte{0});
  }

 private:
  template <class T>
  void put(const T& value) {
    if constexpr (Number<T>) {
      put_raw(&value, sizeof value);
    } else if constexpr (!std::is_empty_v<T>) {
      const_cast<T&>(value).fields(*this);
    }
  }
  void put(Duration time) { put(std::int64_t{time.count()}); }
  void put(TimePoint time) { put(time.time_since_epoch()); }
  void put(const std::string& text) {
    const std::string_view cut = std::string_view(text).substr(0, Dialect::text_max);
    put_sized<typename Dialect::TextSize>(as_bytes(cut));
  }
  void put(const Bytes& bytes) { put_sized<typename Dialect::ListCount>(bytes); }
  template <class T>
  void put(const std::vector<T>& list) {
    put(static_cast<typename Dialect::ListCount>(list.size()));
    rest(list);
  }
  template <class T>
  void put(const std::optional<T>& value) {
    put(value.has_value());
    if (value) put(*value);
  }
  template <class Size>
  void put_sized(ByteView bytes) {
    put(static_cast<Size>(bytes.size()));
    if (!bytes.empty()) put_raw(bytes.data(), bytes.size());
  }
  void put_raw(const void* from, std::size_t size) {
    if (size <= to_.size() && size_ <= to_.size() - size) std::memcpy(&to_[size_], from, size);
    size_ += size;
  }

  MutableByteView to_;
  std::size_t size_ = 0;
};

template <class Dialect = DefaultDialect>
class Decoder {
 public:
  static constexpr bool is_decoding = true;

  explicit Decoder(ByteView from) : reader_(from) {}
  bool ok() const { return reader_.ok() && is_valid_; }
  std::size_t left() const { return reader_.left(); }
  bool finished() const { return ok() && left() == 0; }

  void operator()(auto&... values) { (get(values), ...); }
  void require(bool condition) { is_valid_ = is_valid_ && condition; }
  void blob(SharedBytes& bytes) { bytes = SharedBytes::copy_of(reader_.get_blob()); }
  template <Number T>
  void blob(std::vector<T>& list) {
    const ByteView bytes = reader_.get_blob();
    require(bytes.size() % sizeof(T) == 0);
    list.resize(bytes.size() / sizeof(T));
    if (!list.empty()) std::memcpy(list.data(), bytes.data(), list.size() * sizeof(T));
  }
  void rest(auto& list) {
    while (ok() && left() > 0) get(list.emplace_back());
  }
  void padding(std::size_t size) { reader_.get_raw(size); }

 private:
  template <class T>
  void get(T& value) {
    if constexpr (Number<T>) {
      value = reader_.get<T>();
      if constexpr (requires { is_known(value); }) require(is_known(value));
    } else if constexpr (!std::is_empty_v<T>) {
      value.fields(*this);
    }
  }
  void get(bool& value) {
    const auto byte = reader_.get<std::uint8_t>();
    require(byte <= Dialect::true_max);
    value = byte != 0;
  }
  void get(Duration& time) {
    time = Duration(reader_.get<std::int64_t>());
    require(time >= Duration::zero());
  }
  void get(TimePoint& time) { time = TimePoint(Duration(reader_.get<std::int64_t>())); }
  void get(std::string& text) {
    text = as_text(reader_.get_raw(reader_.get<typename Dialect::TextSize>()));
    require(text.size() <= Dialect::text_max);
  }
  void get(Bytes& bytes) {
    bytes = to_bytes(reader_.get_raw(reader_.get<typename Dialect::ListCount>()));
  }
  template <class T>
  void get(std::vector<T>& list) {
    const std::size_t count = reader_.get<typename Dialect::ListCount>();
    list.clear();
    while (ok() && list.size() < count) get(list.emplace_back());
  }
  template <class T>
  void get(std::optional<T>& value) {
    bool is_there = false;
    get(is_there);
    if (is_there) get(value.emplace());
  }

  Reader reader_;
  bool is_valid_ = true;
};

// The values one after the other, in the default dialect.
Bytes encode(const auto&... values) {
  Encoder<> measure;
  measure(values...);
  Bytes bytes(measure.size());
  Encoder<>{bytes}(values...);
  return bytes;
}

// Whether the bytes are valid values of these types and nothing more. Requires: the values are
// newly constructed.
[[nodiscard]] bool decode(ByteView bytes, auto&... values) {
  Decoder<> wire(bytes);
  wire(values...);
  return wire.finished();
}

}  // namespace plumeria::codec
