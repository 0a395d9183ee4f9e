#include "runtime/base/containers/packed_map.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <map>

#include "runtime/base/testing/heap_size.h"

namespace plumeria {
namespace {

struct Value {
  std::uint64_t number = 0;
  bool is_busy = false;
};
std::uint32_t looks = 0;  // of pack() at values
struct Packed {
  std::uint32_t its_key = 0, number = 0;

  static std::optional<Packed> of(std::uint32_t key, const Value& value) {
    ++looks;
    if (value.is_busy || value.number > UINT32_MAX) return {};
    return Packed{key, static_cast<std::uint32_t>(value.number)};
  }
  std::uint32_t key() const { return its_key; }
  Value value() const { return {number, false}; }
};
using Map = PackedMap<std::uint32_t, Value, Packed>;

std::map<std::uint32_t, std::uint64_t> contents(const Map& map) {
  std::map<std::uint32_t, std::uint64_t> all;
  map.for_each([&all](std::uint32_t key, const Value& value) {
    EXPECT_TRUE(all.emplace(key, value.number).second) << key;
  });
  return all;
}

TEST(PackedMapTest, IsAMapWhateverIsPacked) {
  Map map;
  std::map<std::uint32_t, std::uint64_t> expected;
  for (std::uint32_t i = 0; i < 50'000; ++i) {
    const std::uint32_t key = i * 7919 % 10'007;
    switch (i % 5) {
      case 0:
        map.erase(key);
        expected.erase(key);
        break;
      case 1:
        map.put(key, {i, i % 2 == 0});
        expected[key] = i;
        break;
      case 2:
        ASSERT_EQ(map.find(key) != nullptr, expected.contains(key));
        ASSERT_EQ(map.contains(key), expected.contains(key));
        break;
      default:
        ASSERT_EQ(map[key].number, expected[key]);
        map[key].number = expected[key] = i % 100 == 0 ? 1ull << 40 : i;
    }
    map.pack();
  }
  EXPECT_EQ(map.size(), expected.size());
  EXPECT_EQ(contents(map), expected);
}

TEST(PackedMapTest, WhatIsBusyStaysWhereItIs) {
  Map map;
  Value& busy = map[1];
  busy.is_busy = true;
  for (std::uint32_t key = 2; key < 10'000; ++key) {
    map[key].number = key;
    map.pack();
  }
  EXPECT_EQ(map.find(1), &busy);
}

TEST(PackedMapTest, APackedValueTakesLittleMoreThanItsBytes) {
  constexpr std::uint32_t values = 400'000;
  const std::size_t before = heap_size();
  Map map;
  for (std::uint32_t key = 0; key < values; ++key) {
    map[key].number = key;
    map.pack();
  }
  EXPECT_LE(heap_size() - before, values * 3 * sizeof(Packed) / 2);
}

// Most of the work of pack() is to look at values; it must not look at all of them each time.
TEST(PackedMapTest, ManyThatCannotBePackedDoNotHoldUpPacking) {
  Map map;
  constexpr std::uint32_t busy = 30'000;
  for (std::uint32_t key = 0; key < busy; ++key) {
    map[key].is_busy = true;
    map.pack();
  }
  looks = 0;
  constexpr std::uint32_t others = 1000;
  for (std::uint32_t key = busy; key < busy + others; ++key) {
    map[key].number = key;
    map.pack();
  }
  EXPECT_GT(looks, 0u);
  EXPECT_LE(looks, 3 * others);
}

}  // namespace
}  // namespace plumeria
