#include "schema/format/xattrs.h"

#include <algorithm>

#include "runtime/base/check.h"
#include "schema/format/alloc_group.h"
#include "schema/format/directory.h"

namespace plumeria::format {
namespace {

constexpr std::size_t entry_header = 4;
constexpr std::size_t used_and_next_at = 32;

std::size_t used_of(ByteView block) { return load<std::uint16_t>(block.data() + used_and_next_at); }
std::uint64_t next_of(ByteView block) {
  return load<std::uint64_t>(block.data() + used_and_next_at) >> 16;
}

std::size_t row_bytes(const Xattrs& xattrs) {
  std::size_t bytes = 0;
  for (const auto& [name, value] : xattrs) bytes += entry_header + name.size() + value.size();
  return bytes;
}

Status damaged_xattrs(BlockId id, std::string_view what) {
  return fail(Errc::corrupt, absl::StrCat(to_string(id), " (", std::string(what), ")"));
}

}  // namespace

std::size_t blocks_for(const Xattrs& xattrs) {
  return (row_bytes(xattrs) + xattr_part_max - 1) / xattr_part_max;
}

Bytes encode_xattrs(const Xattrs& xattrs) {
  Bytes row(row_bytes(xattrs));
  std::byte* to = row.data();
  for (const auto& [name, value] : xattrs) {
    CHECK(value.size() <= xattr_value_max);
    store(to, static_cast<std::uint8_t>(name.size()));
    store(to + 1, static_cast<std::uint8_t>(value.size() >> 16));
    store(to + 2, static_cast<std::uint16_t>(value.size()));
    to = std::ranges::copy(as_bytes(name), to + entry_header).out;
    to = std::ranges::copy(value, to).out;
  }
  return row;
}

void set_xattr_part(MutableByteView block, ByteView part) {
  CHECK(part.size() <= xattr_part_max);
  store(block.data() + used_and_next_at, static_cast<std::uint16_t>(part.size()));
  std::fill(std::ranges::copy(part, block.begin() + xattrs_at).out, block.end(), std::byte{0});
}

void set_next_xattr_block(MutableByteView block, std::uint64_t number) {
  store<std::uint64_t>(block.data() + used_and_next_at, number << 16 | used_of(block));
}

Status check_xattr_block(ByteView block, BlockId id, std::uint64_t inode) {
  if (type_of(block) != BlockType::xattrs || owner_of(block) != inode) {
    return damaged_xattrs(id,
                          absl::StrCat("is a ", type_name(type_of(block)), " of ", owner_of(block),
                                       ", expected extended attributes of inode ", inode));
  }
  if (used_of(block) > xattr_part_max) {
    return damaged_xattrs(id, "extended attributes longer than the block");
  }
  if (alloc_group_of(Unit::directory_block, next_of(block)) >= alloc_group_limit) {
    return damaged_xattrs(id, "extended attributes go on in a block that cannot be");
  }
  return {};
}

std::optional<BlockId> XattrChain::next() const {
  if (next_ == 0) return std::nullopt;
  return directory_block(next_);
}

Status XattrChain::add(ByteView block) {
  CHECK(next_ != 0);
  const BlockId id = directory_block(next_);
  TRY_STATUS(check_xattr_block(block, id, inode_));
  next_ = next_of(block);
  if (++blocks_ == xattr_blocks_max && next_ != 0) {
    return damaged_xattrs(id, "extended attributes without end");
  }
  if (has_ended_) return {};
  const ByteView part = block.subspan(xattrs_at, used_of(block));
  rest_.insert(rest_.end(), part.begin(), part.end());
  has_ended_ = part.size() < xattr_part_max || next_ == 0;
  if (const char* wrong = take_entries()) return damaged_xattrs(id, wrong);
  if (has_ended_ && !rest_.empty()) return damaged_xattrs(id, "extended attribute cut off");
  return {};
}

const char* XattrChain::take_entries() {
  ByteView rest = rest_;
  rest_name_.clear();
  while (rest.size() >= entry_header) {
    const std::size_t name_length = load<std::uint8_t>(rest.data());
    const std::size_t value_length = std::size_t{load<std::uint8_t>(rest.data() + 1)} << 16 |
                                     load<std::uint16_t>(rest.data() + 2);
    if (name_length == 0 || value_length > xattr_value_max) return "impossible extended attribute";
    if (entry_header + name_length > rest.size()) break;
    std::string name(as_text(rest.subspan(entry_header, name_length)));
    const bool ascends = xattrs_.empty() || xattrs_.rbegin()->first < name;
    if (!ascends || name.contains('\0')) return "extended attributes out of order";
    const ByteView behind = rest.subspan(entry_header + name_length);
    if (value_length > behind.size()) {
      rest_name_ = std::move(name);
      break;
    }
    xattrs_.emplace_hint(xattrs_.end(), std::move(name), to_bytes(behind.first(value_length)));
    rest = behind.subspan(value_length);
  }
  rest_.erase(rest_.begin(), rest_.end() - static_cast<std::ptrdiff_t>(rest.size()));
  return nullptr;
}

bool XattrChain::has_passed(const std::string& name) const {
  return has_ended_ || next_ == 0 || rest_name_ > name ||
         (!xattrs_.empty() && xattrs_.rbegin()->first >= name);
}

}  // namespace plumeria::format
