#include "sim/world/disk_image.h"

#include <algorithm>
#include <set>

namespace plumeria::sim {

std::byte* DiskImage::own(Block& block) {
  if (!block) {
    block = std::make_shared<Block::element_type>();
  } else if (block.use_count() > 1) {
    block = std::make_shared<Block::element_type>(*block);
  }
  return block->data();
}

const DiskImage::Blocks& DiskImage::blocks_of(Segment segment) const {
  static const Blocks none;
  const auto found = segments_.find(segment);
  return found == segments_.end() ? none : found->second;
}

Bytes DiskImage::read(Address from, std::uint64_t length) const {
  Bytes bytes(length);
  const Blocks& all = blocks_of(from.segment);
  const std::uint64_t end = from.offset + length;
  for (auto block = all.lower_bound(from.offset / block_size);
       block != all.end() && block->first * block_size < end; ++block) {
    const std::uint64_t start = block->first * block_size;
    const std::uint64_t first = std::max(from.offset, start);
    std::copy_n(block->second->data() + (first - start), std::min(end, start + block_size) - first,
                bytes.data() + (first - from.offset));
  }
  return bytes;
}

std::uint64_t DiskImage::length(Segment segment) const {
  const auto found = lengths_.find(segment);
  return found == lengths_.end() ? 0 : found->second;
}

void DiskImage::cut(Address end) {
  clear(end, ~0ull);
  if (end.offset < length(end.segment)) lengths_[end.segment] = end.offset;
}

void DiskImage::write(Address to, ByteView data) {
  lengths_[to.segment] = std::max(length(to.segment), to.offset + data.size());
  for (std::uint64_t offset = to.offset; !data.empty();) {
    const std::uint64_t inside = offset % block_size;
    const std::size_t part = std::min<std::uint64_t>(data.size(), block_size - inside);
    std::copy_n(data.begin(), part, own(segments_[to.segment][offset / block_size]) + inside);
    data = data.subspan(part);
    offset += part;
  }
}

void DiskImage::clear(Address from, std::uint64_t length) {
  if (from.offset == 0 && length == ~0ull) lengths_.erase(from.segment);
  const auto segment = segments_.find(from.segment);
  if (segment == segments_.end()) return;
  Blocks& all = segment->second;
  const std::uint64_t end = end_of_range(from.offset, length);
  for (auto block = all.lower_bound(from.offset / block_size);
       block != all.end() && block->first * block_size < end;) {
    const std::uint64_t start = block->first * block_size;
    const std::uint64_t first = std::max(from.offset, start) - start;
    const std::uint64_t last = std::min(end - start, block_size);
    if (first == 0 && last == block_size) {
      block = all.erase(block);
    } else if (block->second == decayed()) {
      ++block;
    } else {
      std::byte* bytes = own(block->second);
      std::fill(bytes + first, bytes + last, std::byte{0});
      ++block;
    }
  }
  if (all.empty()) segments_.erase(segment);
}

void DiskImage::flip(Address at, std::byte bits) {
  own(segments_[at.segment][at.offset / block_size])[at.offset % block_size] ^= bits;
}

const DiskImage::Block& DiskImage::decayed() {
  static const Block block = std::make_shared<Block::element_type>();
  return block;
}

void DiskImage::decay(Address in_block) {
  segments_[in_block.segment][in_block.offset / block_size] = decayed();
}

bool DiskImage::has_decayed(Address from, std::uint64_t length) const {
  const Blocks& all = blocks_of(from.segment);
  for (auto block = all.lower_bound(from.offset / block_size);
       block != all.end() && block->first * block_size < from.offset + length; ++block) {
    if (block->second == decayed()) return true;
  }
  return false;
}

bool DiskImage::shares_block(const DiskImage& other, Address in_block) const {
  const Blocks &ours = blocks_of(in_block.segment), &theirs = other.blocks_of(in_block.segment);
  const std::uint64_t number = in_block.offset / block_size;
  return ours.contains(number) && theirs.contains(number) && ours.at(number) == theirs.at(number);
}

std::optional<disk::Extent> DiskImage::next_extent(Segment segment, std::uint64_t from) const {
  const Blocks& all = blocks_of(segment);
  auto block = all.lower_bound(from / block_size);
  if (block == all.end()) return std::nullopt;
  const std::uint64_t start = std::max(from, block->first * block_size);
  std::uint64_t next = block->first;
  for (; block != all.end() && block->first == next; ++block) ++next;
  return disk::Extent{start, next * block_size - start};
}

std::vector<Segment> DiskImage::list_segments(Segment first, std::size_t limit) const {
  std::vector<Segment> found;
  for (auto at = segments_.lower_bound(first); at != segments_.end() && found.size() < limit;
       ++at) {
    found.push_back(at->first);
  }
  return found;
}

std::vector<disk::SegmentRange> DiskImage::list_changes(const DiskImage& other, Address from,
                                                        std::size_t limit) const {
  std::set<Address> starts;
  const auto add_unshared = [&starts](const DiskImage& one, const DiskImage& another) {
    for (const auto& [segment, length] : one.lengths_) {
      if (!another.lengths_.contains(segment)) starts.insert({segment, 0});
    }
    for (const auto& [segment, all] : one.segments_) {
      const Blocks& theirs = another.blocks_of(segment);
      for (const auto& [number, block] : all) {
        const auto same = theirs.find(number);
        if (same != theirs.end() && same->second == block) continue;
        starts.insert({segment, number * block_size});
      }
    }
  };
  add_unshared(*this, other);
  add_unshared(other, *this);
  std::vector<disk::SegmentRange> ranges;
  for (const Address& start : starts) {
    const Address end{start.segment, std::min(start.offset + block_size, disk::segment_limit)};
    if (end <= from || ranges.size() == limit) continue;
    ranges.push_back({start.segment, std::max(start, from).offset, end.offset});
  }
  return ranges;
}

std::vector<std::uint64_t> DiskImage::blocks(Address from, std::uint64_t length) const {
  std::vector<std::uint64_t> numbers;
  const Blocks& all = blocks_of(from.segment);
  const std::uint64_t end = end_of_range(from.offset, length);
  for (auto block = all.lower_bound(from.offset / block_size);
       block != all.end() && block->first * block_size < end; ++block) {
    numbers.push_back(block->first);
  }
  return numbers;
}

bool DiskImage::has_block(Segment segment, std::uint64_t number) const {
  return blocks_of(segment).contains(number);
}

std::uint64_t DiskImage::block_count(Segment segment) const { return blocks_of(segment).size(); }

std::uint64_t DiskImage::block_count() const {
  std::uint64_t count = 0;
  for (const auto& [segment, all] : segments_) count += all.size();
  return count;
}

}  // namespace plumeria::sim
