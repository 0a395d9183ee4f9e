#include "schema/format/xattrs.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "schema/format/contents.h"
#include "schema/format/directory.h"

namespace plumeria::format {
namespace {

using testing::HasSubstr;

constexpr std::uint64_t inode = 7;
constexpr std::uint64_t first = 3;

// Lays the attributes out in blocks numbered from `first`, followed by `spare` stale blocks.
std::vector<Bytes> blocks_with(const Xattrs& xattrs, std::size_t spare = 0) {
  const Bytes row = encode_xattrs(xattrs);
  std::vector<Bytes> blocks(blocks_for(xattrs) + spare, Bytes(block_size));
  for (std::size_t i = 0; i < blocks.size(); ++i) {
    format_block(blocks[i], BlockType::xattrs, inode, 1);
    if (i + 1 < blocks.size()) set_next_xattr_block(blocks[i], first + i + 1);
    set_xattr_part(blocks[i], Bytes(xattr_part_max, std::byte{0xff}));
    if (i * xattr_part_max > row.size()) continue;
    const ByteView rest = ByteView(row).subspan(i * xattr_part_max);
    set_xattr_part(blocks[i], rest.first(std::min(rest.size(), xattr_part_max)));
  }
  return blocks;
}

Result<Xattrs> decode(const std::vector<Bytes>& blocks) {
  XattrChain chain(inode, first);
  while (chain.next()) TRY_STATUS(chain.add(blocks.at(chain.next()->number - first)));
  return chain.xattrs();
}

Bytes bytes_of(std::string_view text) { return to_bytes(std::as_bytes(std::span(text))); }

TEST(XattrsTest, ReadsBackWhatWasWritten) {
  const Xattrs xattrs{{"user.empty", {}},
                      {"user.a", bytes_of("value")},
                      {"user.longest", Bytes(xattr_value_max, std::byte{8})},
                      {"user." + std::string(250, 'n'), Bytes(3000, std::byte{9})}};
  const std::vector<Bytes> blocks = blocks_with(xattrs);
  EXPECT_EQ(decode(blocks).value(), xattrs);
  for (const Bytes& block : blocks) EXPECT_TRUE(check_contents(block, directory_block(first)));
}

TEST(XattrsTest, AnEntryMayBeCutAnywhereAndSpareBlocksDoNotCount) {
  for (std::size_t size = xattr_part_max - 30; size < xattr_part_max; ++size) {
    const Xattrs xattrs{{"user.a", Bytes(size)}, {"user.b", bytes_of("xy")}};
    EXPECT_EQ(decode(blocks_with(xattrs)).value(), xattrs) << size;
    EXPECT_EQ(decode(blocks_with(xattrs, 2)).value(), xattrs) << size;
  }
}

TEST(XattrsTest, AShorterPartLeavesNothingOfALongerOne) {
  const Xattrs shorter{{"user.b", bytes_of("x")}};
  Bytes block = blocks_with({{"user.a", Bytes(2000, std::byte{1})}}).front();
  set_xattr_part(block, encode_xattrs(shorter));
  EXPECT_EQ(block, blocks_with(shorter).front());
}

TEST(XattrsTest, FillsABlockToItsLastByte) {
  const std::string name = "user.a";
  const std::size_t most = xattr_part_max - 4 - name.size();
  EXPECT_EQ(blocks_for({{name, Bytes(most)}}), 1u);
  EXPECT_EQ(blocks_for({{name, Bytes(most + 1)}}), 2u);
}

TEST(XattrsTest, NamesBeforeALongValueAreKnownFromTheFirstBlock) {
  XattrChain chain(inode, first);
  EXPECT_FALSE(chain.has_passed("security.x"));
  ASSERT_TRUE(chain.add(blocks_with({{"security.x", {}}, {"user.b", Bytes(9000)}}).front()));
  for (const char* name : {"security.a", "security.x", "user.a"})
    EXPECT_TRUE(chain.has_passed(name));
  for (const char* name : {"user.b", "user.c"}) EXPECT_FALSE(chain.has_passed(name));
}

TEST(XattrsTest, RefusesWhatItCannotBe) {
  const auto good = blocks_with({{"user.a", bytes_of("1")}, {"user.b", bytes_of("2")}});
  const auto refused = [&good](std::size_t at, std::uint8_t value) {
    std::vector<Bytes> blocks = good;
    blocks.front()[at] = std::byte{value};
    const auto read = decode(blocks);
    return read ? std::string() : read.error().message();
  };
  EXPECT_THAT(refused(4, 3), HasSubstr("directory block 3"));        // another type
  EXPECT_THAT(refused(24, 8), HasSubstr("of inode 7"));              // another owner
  EXPECT_THAT(refused(33, 16), HasSubstr("longer than the block"));  // used
  EXPECT_THAT(refused(34, first), HasSubstr("without end"));         // next
  EXPECT_THAT(refused(39, 1), HasSubstr("a block that cannot be"));
  EXPECT_THAT(refused(xattrs_at, 0), HasSubstr("impossible"));  // no name
  EXPECT_THAT(refused(xattrs_at + 1, 1), HasSubstr("impossible"));
  EXPECT_THAT(refused(xattrs_at + 3, 200), HasSubstr("cut off"));
  EXPECT_THAT(refused(xattrs_at + 9, 'c'), HasSubstr("out of order"));
  EXPECT_THAT(refused(32, 13), HasSubstr("cut off"));
}

}  // namespace
}  // namespace plumeria::format
