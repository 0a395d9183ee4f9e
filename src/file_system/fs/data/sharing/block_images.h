// Sends copies of metadata blocks, their *images*, along with an inode's lock, so that the next
// holder need not read them from the disk (docs/design/locks.md, "Images"). It sends the inode's
// own block, and a few recently used blocks of its directory entries or extended attributes. While
// it exists, this object also puts the images that arrive with a grant into the cache.
//
// Threads    The executor's. Nothing here waits.
// Errors     None. A block whose image is missing or damaged is read from the disk.
#pragma once

#include "file_system/fs/data/sharing/related_locks.h"
#include "schema/lock/images.h"

namespace plumeria::fs {

struct BlockImagesUses {
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  Inodes& inodes_;
  RelatedLocks& related_locks_;
};

class BlockImages : private BlockImagesUses {
 public:
  explicit BlockImages(BlockImagesUses uses);
  ~BlockImages();
  BlockImages(const BlockImages&) = delete;
  BlockImages& operator=(const BlockImages&) = delete;

  // To be called just before the inode's lock is released or downgraded; `keep` is the mode that
  // this mount retains. Does nothing unless an operation waits for the lock (Clerk::is_awaited()):
  // another mount's if the lock is held exclusively, and else an upgrade of this mount. Requires:
  // the lock's blocks are clean, and the caller does not suspend between this call and the release.
  void send(InodeNumber inode, Mode keep);

 private:
  void receive(const lock::Images& images);
};

// Returns the block as it is on the disk, with its checksum. Trailing zeros are cut off in steps of
// 256 bytes. Requires: the block is clean.
Bytes image_of(const cache::Block& block);

}  // namespace plumeria::fs
