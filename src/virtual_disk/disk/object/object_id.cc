#include "virtual_disk/disk/object/object_id.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <charconv>

#include "runtime/base/number.h"
#include "schema/format/alloc_group.h"
#include "schema/format/layout.h"

namespace plumeria::disk::object {
namespace {

static_assert(segments_per_group == format::segments_per_alloc_group);

constexpr std::size_t digits = 16;
constexpr std::string_view index_prefix = "index";

std::string sortable_pair(Segment segment, std::uint64_t number) {
  return absl::StrCat(sortable(raw(segment)), ".", sortable(number));
}

std::optional<std::uint64_t> parse_sortable(std::string_view text) {
  std::uint64_t number = 0;
  std::from_chars(text.data(), text.data() + text.size(), number, 16);
  if (text != sortable(number)) return std::nullopt;
  return number;
}

std::optional<ObjectId> parse_pair(ObjectId::Level level, std::string_view text) {
  if (text.size() <= digits || text[digits] != '.') return std::nullopt;
  const auto segment = parse_sortable(text.substr(0, digits));
  const auto number = parse_sortable(text.substr(digits + 1));
  if (!segment || !number) return std::nullopt;
  return ObjectId{level, Segment{*segment}, *number};
}

}  // namespace

std::string sortable(std::uint64_t number) {
  return absl::StrCat(absl::Hex(number, absl::kZeroPad16));
}

ObjectId ObjectId::group_of(Segment segment) { return group(raw(segment) / segments_per_group); }

std::optional<ObjectId> ObjectId::data_named(std::string_view name) {
  return parse_pair(Level::data, name);
}

std::string ObjectId::name() const {
  if (level == Level::data) return sortable_pair(segment, number);
  if (level == Level::root) return std::string(index_prefix);
  return absl::StrCat(std::string(index_prefix), ".", key());
}

Pool ObjectId::pool() const {
  return level == Level::data && format::is_data_segment(raw(segment)) ? Pool::data : Pool::main;
}

ObjectId ObjectId::parent() const {
  CHECK(level != Level::root);
  if (level == Level::group) return root();
  if (level == Level::span || number == 0) return group_of(segment);
  return span(segment, number / objects_per_span);
}

std::string ObjectId::key() const {
  return parent().level == Level::group ? sortable_pair(segment, number) : sortable(number);
}

std::optional<ObjectId> ObjectId::child(std::string_view key) const {
  std::optional<ObjectId> found;
  if (level == Level::group) {
    found = parse_pair(Level::span, key);
  } else if (const auto parsed = parse_sortable(key)) {
    found = level == Level::root ? group(*parsed) : data(segment, *parsed);
  }
  if (!found || found->parent() != *this) return std::nullopt;
  return found;
}

bool is_data_or_index_name(std::string_view name) {
  if (!name.starts_with(index_prefix)) return parse_pair(ObjectId::Level::data, name).has_value();
  name.remove_prefix(index_prefix.size());
  if (name.empty()) return true;
  const std::string_view key = name.substr(1);
  return name.front() == '.' && (parse_sortable(key) || parse_pair(ObjectId::Level::span, key));
}

Bytes encode_stamp(PoolSnapshot stamp) {
  return stamp == PoolSnapshot{} ? Bytes() : to_bytes(as_bytes(sortable(raw(stamp))));
}

PoolSnapshot decode_stamp(ByteView value) {
  if (value.empty()) return {};
  return PoolSnapshot{parse_sortable(as_text(value)).value_or(~std::uint64_t{0})};
}

std::vector<ObjectRange> split_at_objects(Address from, std::uint64_t length) {
  std::vector<ObjectRange> parts;
  while (length > 0) {
    const std::uint64_t within = from.offset % object_size;
    const std::uint64_t taken = std::min(length, object_size - within);
    parts.push_back({ObjectId::data(from.segment, from.offset / object_size), {within, taken}});
    from.offset += taken;
    length -= taken;
  }
  return parts;
}

}  // namespace plumeria::disk::object
