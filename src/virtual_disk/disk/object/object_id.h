// Which objects make up a disk on a pool, and how they are named (docs/reference/format.md, "Store
// on a pool").
//
// Segments are cut into data objects. A pool cannot list objects in order, so each of them also has
// a key in a tree of index objects. A *span* is objects_per_span consecutive data objects of one
// segment, and a *group* is segments_per_group consecutive segments:
//
//   root ─► group ─► data object 0 of a segment
//              └───► span ─► every other data object
//
// The value of a span's key is its *stamp*: the newest snapshot when the key was last written. The
// key is written before the first change of a data segment's span after each snapshot. So a span
// whose stamp is below a snapshot has not changed since (docs/design/pool.md, "Finding changes").
#pragma once

#include <compare>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "virtual_disk/disk/disk.h"
#include "virtual_disk/disk/object/object_store.h"

namespace plumeria::disk::object {

constexpr std::uint64_t object_size = 4u << 20;  // bytes
// Keeps the keys of one index object well below the 200,000 at which Ceph warns.
constexpr std::uint64_t objects_per_span = 1u << 16;
// The data segments of one allocation group form one group, so mounts seldom share a group's index.
constexpr std::uint64_t segments_per_group = std::uint64_t{1} << 39;

constexpr std::string_view control_name = "control";

struct ObjectId {
  enum class Level : std::uint8_t { data, span, group, root };

  static ObjectId data(Segment segment, std::uint64_t number) {
    return {Level::data, segment, number};
  }
  static ObjectId span(Segment segment, std::uint64_t number) {
    return {Level::span, segment, number};
  }
  static ObjectId group(std::uint64_t number) { return {Level::group, {}, number}; }
  static ObjectId group_of(Segment segment);
  static ObjectId root() { return {Level::root, {}, 0}; }

  // Nothing unless `name` is that of a data object.
  static std::optional<ObjectId> data_named(std::string_view name);

  std::string name() const;
  // Only the data objects of data segments, which large files have, are in the data pool.
  Pool pool() const;
  ObjectName full_name() const { return {name(), pool()}; }
  // The index object that lists this one, and the key under which it does. Keys sort as the numbers
  // do. Data object 0 and span 0 of a segment share their key. Requires: it is not the root.
  ObjectId parent() const;
  std::string key() const;
  // The span of a data object.
  ObjectId its_span() const { return span(segment, number / objects_per_span); }
  // The span, group or data object that `key` of this index stands for; nothing if it is damaged.
  std::optional<ObjectId> child(std::string_view key) const;

  friend auto operator<=>(const ObjectId&, const ObjectId&) = default;
  template <typename H>
  friend H AbslHashValue(H h, const ObjectId& id) {
    return H::combine(std::move(h), id.level, id.segment, id.number);
  }

  Level level{};
  Segment segment{};  // of a data object or a span
  std::uint64_t number = 0;
};

// Whether a data object or an index object could have this name.
bool is_data_or_index_name(std::string_view name);

// The value of a key with this stamp, and back. A damaged value gives the highest stamp.
Bytes encode_stamp(PoolSnapshot stamp);
PoolSnapshot decode_stamp(ByteView value);

// The part of a range that lies in one data object.
struct ObjectRange {
  ObjectId object;
  Extent extent;  // within the object
};
std::vector<ObjectRange> split_at_objects(Address from, std::uint64_t length);

// Returns sixteen hexadecimal digits, so that the texts sort as the numbers do.
std::string sortable(std::uint64_t number);

}  // namespace plumeria::disk::object
