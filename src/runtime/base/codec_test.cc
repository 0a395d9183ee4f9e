#include "runtime/base/codec.h"

#include <absl/strings/escaping.h>
#include <gtest/gtest.h>

namespace plumeria::codec::codec_test {
namespace {

enum class Colour : std::uint8_t { red = 1 };
constexpr bool is_known(Colour colour) { return colour == Colour::red; }

struct Sample {
  Colour colour{};
  std::optional<std::uint16_t> number;
  std::vector<std::string> names;
  void fields(auto& wire) {
    wire(colour, number, names);
    wire.require(number != 0);
  }
  friend bool operator==(const Sample&, const Sample&) = default;
};
const Sample sample{Colour::red, 0x1234, {"ab"}};

std::optional<Sample> decoded(ByteView bytes) {
  Sample result;
  return decode(bytes, result) ? std::optional(result) : std::nullopt;
}

TEST(CodecTest, FieldsFollowEachOtherInTheOrderOfTheirList) {
  const Bytes bytes = encode(sample);
  EXPECT_EQ(absl::BytesToHexString(std::string(as_text(bytes))), "0101341201020000006162");
  EXPECT_EQ(decoded(bytes), sample);
}

TEST(CodecTest, TooFewAndTooManyBytesAreRefused) {
  const Bytes bytes = encode(sample);
  for (std::size_t size = 0; size < bytes.size(); ++size) {
    EXPECT_FALSE(decoded(ByteView(bytes).first(size))) << size;
  }
  EXPECT_FALSE(decoded(encode(sample, false)));
}

TEST(CodecTest, UnknownEnumeratorsAndBrokenRequirementsAreRefused) {
  EXPECT_FALSE(decoded(encode(Sample{Colour{2}, 1})));
  EXPECT_FALSE(decoded(encode(Sample{Colour::red, 0})));
}

}  // namespace
}  // namespace plumeria::codec::codec_test
