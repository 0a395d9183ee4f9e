// The one number by which programs of different versions work together (docs/design/versions.md).
//
// A store records its release in its view. A program joins a store of its own release or of the one
// before, and speaks the protocol of the store's release. So code asks for that release, and never
// what a peer knows. Code that serves only the previous release's programs says so in a comment,
// which tests/lint finds once it may be deleted.
#pragma once

#include <cstdint>

namespace plumeria {

// The values are sent in handshakes and stored in views. From 1.4 on they are major << 24 |
// minor << 16. For programs of 1.3, which take them for sets of bits, they also have those of v1_3.
enum class ReleaseNumber : std::uint64_t {
  older = 0,  // and any other number below v1_3
  v1_3 = 0x1fff,
  v1_4 = 0x0104'1fff,
};

constexpr ReleaseNumber previous_release = ReleaseNumber::v1_3;
constexpr ReleaseNumber own_release = ReleaseNumber::v1_4;

}  // namespace plumeria
