#include "file_system/fs/data/sharing/block_images.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "runtime/base/testing/rare.h"

namespace plumeria::fs {
namespace {

// Enough for the two leaves of a rename or a split, and the inner blocks above them.
constexpr std::size_t further_images_max = 4;
static_assert(1 + further_images_max <= lock::images_max);
static_assert(lock::image_size_max == format::block_size);

}  // namespace

BlockImages::BlockImages(BlockImagesUses uses) : BlockImagesUses(uses) {
  clerk_.on_images([this](const lock::Images& images) { receive(images); });
}

BlockImages::~BlockImages() { clerk_.on_images({}); }

// A free inode is not sent, because it can be discarded without its lock.
void BlockImages::send(InodeNumber inode, Mode keep) {
  const LockName name = inode_lock(inode);
  const BlockRef first = clerk_.is_awaited(name) ? inodes_.find(inode) : BlockRef();
  if (!first) return;
  std::vector<lock::BlockImage> images;
  const auto add = [&images](const BlockRef& block) {
    if (block) images.push_back({block->id().segment, block->id().number, image_of(*block)});
  };
  add(first);
  const std::size_t further = std::min(cache_.count(name) - 1, further_images_max);
  for (const format::BlockId id : cache_.recently_used(name, further)) add(cache_.find(id));
  // In the order of their use, so that the receiver passes on the newest ones.
  std::ranges::reverse(images);
  clerk_.send_images(name, std::move(images));
  if (keep == Mode::shared) related_locks_.became_shared(inode);
}

// The cache checks that a block of the directory segment belongs to the lock.
void BlockImages::receive(const lock::Images& images) {
  const LockName name = images.name;
  if (name.lock_class != LockClass::inode) return;
  rarely<"fs: blocks come with their lock">();
  for (const lock::BlockImage& image : images.blocks) {
    const format::BlockId id{image.segment, image.number};
    if (id == format::inode_block(name.number) || id.segment == format::directory_segment) {
      cache_.install(id, name, image.start);
    }
  }
  if (clerk_.held(name) == Mode::shared) related_locks_.became_shared(InodeNumber{name.number});
}

Bytes image_of(const cache::Block& block) {
  Bytes image = to_bytes(block.bytes());
  format::seal(image, block.id());
  // A search for the very last byte would take longer than sending.
  constexpr std::size_t step = 256;
  std::size_t size = image.size();
  while (size > step && all_zero(ByteView(image).subspan(size - step, step))) size -= step;
  image.resize(size);
  return image;
}

}  // namespace plumeria::fs
