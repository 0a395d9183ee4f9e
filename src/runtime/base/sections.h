// A binary format that lasts across versions: numbered sections, each with its length.
//
//   u16 number | u64 length of the values in bytes | values
//
// The values are encoded as in base/codec.h, except that the count of a list is a u32.
//
// A type lists its sections in `void sections(auto&& section)`, by calling
// `section(number, values...)`. The layout of a section never changes. A later version adds new
// ones instead: with an odd number if a reader may skip them, and with an even number if not.
//
// Errors  The decoder accepts untrusted bytes. The values of a missing section keep their defaults.
#pragma once

#include <cstdint>
#include <string>
#include <type_traits>

#include "runtime/base/codec.h"
#include "runtime/base/result.h"

namespace plumeria::codec {

struct SectionDialect : DefaultDialect {
  using ListCount = std::uint32_t;
};

// Tells a type's sections() whether its argument is the decoder. A type that writes a section only
// in some cases needs this, because it must always offer that section to the decoder. The decoder
// is recognized by the fact that it does not accept temporaries.
template <class Section>
constexpr bool is_decoding(const Section&) {
  return !std::is_invocable_v<Section, std::uint16_t, bool&&>;
}

template <class T>
Bytes encode_sections(const T& value) {
  Bytes bytes;
  const_cast<T&>(value).sections([&bytes](std::uint16_t number, const auto&... values) {
    Encoder<SectionDialect> measure;
    measure(values...);
    const std::uint64_t length = measure.size(), at = bytes.size();
    bytes.resize(at + sizeof number + sizeof length + length);
    Encoder<SectionDialect>{MutableByteView(bytes).subspan(at)}(number, length, values...);
  });
  return bytes;
}

// Errc::version: a section with an even number is unknown. Errc::corrupt: a section is truncated,
// or a known one has invalid values or surplus bytes.
template <class T>
Result<T> decode_sections(ByteView bytes) {
  T value;
  for (Reader reader(bytes); !reader.finished();) {
    const auto found = reader.get<std::uint16_t>();
    Decoder<SectionDialect> wire(reader.get_raw(reader.get<std::uint64_t>()));
    bool is_known = false;
    value.sections([&](std::uint16_t number, auto&... values) {
      if (number != found) return;
      is_known = true;
      wire(values...);
    });
    const std::string name = "section " + std::to_string(found) + " of a message";
    if (!reader.ok() || (is_known && !wire.finished())) return fail(Errc::corrupt, name);
    if (!is_known && found % 2 == 0) {
      return fail_because(Errc::version, name + " needs a later version of the program");
    }
  }
  return value;
}

}  // namespace plumeria::codec
