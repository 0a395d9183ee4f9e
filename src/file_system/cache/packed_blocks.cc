#include "file_system/cache/packed_blocks.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cstring>

#include "runtime/base/check.h"
#include "schema/format/inode.h"

namespace plumeria::cache {
namespace {

using format::block_size;

constexpr std::size_t word_size = 8, word_run_max = 255;
constexpr std::uint8_t no_bytes = 0x00, every_byte = 0xff;  // tags

// A slot has these words packed, and then the block.
using KeyWords = std::array<std::uint64_t, 4>;
// A word takes at most ten bytes, and the size of a slot is rounded up by at most an eighth.
using SlotBuffer = std::array<std::byte, (sizeof(KeyWords) + block_size) * 3 / 2>;

// A bit for each byte of the word that is not zero.
std::uint8_t tag_of(const std::byte* word) {
  std::uint8_t tag = no_bytes;
  if (load<std::uint64_t>(word) == 0) return tag;
  for (std::size_t i = 0; i < word_size; ++i) tag |= (word[i] != std::byte{0}) << i;
  return tag;
}

// As in the packing of Cap'n Proto, a word becomes its tag and the bytes that are not zero. The
// tags `no_bytes` and `every_byte` have a count, and stand for so many words. Returns the end.
std::byte* pack_words(ByteView words, std::byte* to) {
  for (const std::byte *at = words.data(), *end = at + words.size(); at < end;) {
    const std::uint8_t tag = tag_of(at);
    *to++ = std::byte{tag};
    const std::byte* next = at + word_size;
    if (tag == no_bytes || tag == every_byte) {
      std::uint8_t count = 1;
      for (; count < word_run_max && next < end && tag_of(next) == tag; next += word_size) ++count;
      *to++ = std::byte{count};
    }
    if (tag != no_bytes) to = std::remove_copy(at, next, to, std::byte{0});
    at = next;
  }
  return to;
}

// Returns the end of what it has read.
const std::byte* unpack_words(const std::byte* from, MutableByteView zeroed) {
  for (std::byte *at = zeroed.data(), *end = at + zeroed.size(); at < end;) {
    auto tag = std::to_integer<std::uint8_t>(*from++);
    std::size_t size = word_size;
    if (tag == no_bytes || tag == every_byte) size *= std::to_integer<std::size_t>(*from++);
    if (tag == every_byte) {
      std::memcpy(at, from, size);
      from += size;
    } else {
      for (; tag != no_bytes; tag &= tag - 1) at[std::countr_zero(tag)] = *from++;
    }
    at += size;
  }
  return from;
}

// The times of an inode have most bytes in common, which this turns into zeros, and back.
void toggle_times(format::BlockId id, MutableByteView block) {
  if (id.segment != format::inode_segment) return;
  const format::InodeView view(block);
  format::InodeEditor editor(block);
  editor.atime(view.atime() ^ view.btime());
  editor.mtime(view.mtime() ^ view.btime());
  editor.ctime(view.ctime() ^ view.btime());
}

std::uint32_t slot_size_for(std::size_t bytes) {
  const std::size_t step = std::max(word_size, std::bit_floor(bytes) / 8);
  return static_cast<std::uint32_t>((bytes + step - 1) / step * step);
}

}  // namespace

PackedBlocks::~PackedBlocks() {
  for (const auto& [size, slab] : slabs_) resize(size, 0);
}

void PackedBlocks::put(format::BlockId id, lock::LockName lock, ByteView block) {
  std::array<std::byte, block_size> copy{};
  std::memcpy(copy.data(), block.data(), block_size);
  format::clear_checksum(copy);
  toggle_times(id, copy);
  const KeyWords key{static_cast<std::uint64_t>(lock.lock_class), lock.number, id.segment,
                     id.number};
  SlotBuffer packed{};
  const std::byte* end = pack_words(copy, pack_words(std::as_bytes(std::span(key)), packed.data()));

  const std::uint32_t size = slot_size_for(end - packed.data());
  const Slot slot{size, slabs_[size].slots};
  resize(size, slot.number + 1);
  write(slot, packed.data());
  CHECK(index_[id.segment].emplace(id.number, slot).second);
  if (id != format::inode_block(lock.number)) by_lock_.insert({lock, id});
  ++blocks_;
}

void PackedBlocks::take(format::BlockId id, MutableByteView zeroed) {
  const Slot slot = slot_of(id);
  SlotBuffer packed{};
  read(slot, packed.data());
  KeyWords key{};
  unpack_words(unpack_words(packed.data(), std::as_writable_bytes(std::span(key))), zeroed);
  toggle_times(id, zeroed);
  remove(slot);
}

void PackedBlocks::drop(lock::LockName lock) {
  for (const format::BlockId id : blocks_of(lock)) remove(slot_of(id));
}

// Fibonacci hashing spreads the victims evenly over the bytes of all slabs.
void PackedBlocks::evict() {
  std::uint64_t bytes = 0;
  for (const auto& [size, slab] : slabs_) bytes += std::uint64_t{size} * slab.slots;
  CHECK(bytes > 0);
  std::uint64_t victim = (++evictions_ * 0x9e3779b97f4a7c15 >> 16) % bytes;
  for (const auto& [size, slab] : slabs_) {
    if (victim / size < slab.slots)
      return remove({size, static_cast<std::uint32_t>(victim / size)});
    victim -= std::uint64_t{size} * slab.slots;
  }
}

std::optional<lock::LockName> PackedBlocks::lock_of(format::BlockId id) const {
  const auto segment = index_.find(id.segment);
  if (segment == index_.end()) return std::nullopt;
  const auto found = segment->second.find(id.number);
  if (found == segment->second.end()) return std::nullopt;
  return key_in(found->second).first;
}

std::size_t PackedBlocks::count(lock::LockName lock) const { return blocks_of(lock).size(); }

// The nodes of a B-tree are about two thirds full.
std::uint64_t PackedBlocks::index_pages() const {
  const std::uint64_t bytes =
      blocks_ * (sizeof(std::uint64_t) + sizeof(Slot)) + by_lock_.size() * sizeof(Key);
  return bytes * 3 / 2 / block_size;
}

PackedBlocks::Key PackedBlocks::key_in(Slot slot) const {
  SlotBuffer packed{};
  read(slot, packed.data());
  KeyWords key{};
  unpack_words(packed.data(), std::as_writable_bytes(std::span(key)));
  return {{static_cast<lock::LockClass>(key[0]), key[1]}, {key[2], key[3]}};
}

std::vector<format::BlockId> PackedBlocks::blocks_of(lock::LockName lock) const {
  std::vector<format::BlockId> ids;
  const format::BlockId inode = format::inode_block(lock.number);
  if (lock_of(inode) == lock) ids.push_back(inode);
  auto other = by_lock_.lower_bound(Key(lock, format::BlockId()));
  for (; other != by_lock_.end() && other->first == lock; ++other) ids.push_back(other->second);
  return ids;
}

void PackedBlocks::remove(Slot slot) {
  const Key key = key_in(slot);
  index_.at(key.second.segment).erase(key.second.number);
  by_lock_.erase(key);
  --blocks_;
  const Slot last{slot.size, slabs_.at(slot.size).slots - 1};
  if (last.number != slot.number) {
    SlotBuffer packed{};
    read(last, packed.data());
    write(slot, packed.data());
    const format::BlockId moved = key_in(slot).second;
    index_.at(moved.segment).at(moved.number) = slot;
  }
  resize(slot.size, last.number);
}

void PackedBlocks::resize(std::uint32_t slot_size, std::uint32_t slots) {
  Slab& slab = slabs_.at(slot_size);
  slab.slots = slots;
  const std::size_t needed = (std::uint64_t{slot_size} * slots + block_size - 1) / block_size;
  for (; slab.pages.size() < needed; ++pages_) {
    slab.pages.push_back(static_cast<std::byte*>(pool_.allocate(block_size)));
  }
  for (; slab.pages.size() > needed; --pages_) {
    pool_.deallocate(slab.pages.back(), block_size);
    slab.pages.pop_back();
  }
}

// The bytes of the slot from `offset` on, as far as they lie in one page.
MutableByteView PackedBlocks::part_of(Slot slot, std::size_t offset) const {
  const std::uint64_t at = std::uint64_t{slot.size} * slot.number + offset;
  return {slabs_.at(slot.size).pages[at / block_size] + at % block_size,
          std::min<std::size_t>(slot.size - offset, block_size - at % block_size)};
}

void PackedBlocks::read(Slot slot, std::byte* to) const {
  for (std::size_t done = 0; done < slot.size;) {
    const ByteView part = part_of(slot, done);
    std::memcpy(to + done, part.data(), part.size());
    done += part.size();
  }
}

void PackedBlocks::write(Slot slot, const std::byte* from) {
  for (std::size_t done = 0; done < slot.size;) {
    const MutableByteView part = part_of(slot, done);
    std::memcpy(part.data(), from + done, part.size());
    done += part.size();
  }
}

}  // namespace plumeria::cache
