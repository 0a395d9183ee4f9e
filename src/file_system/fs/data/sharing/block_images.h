// Sends an inode's block, and some more of its directory or extended attributes, along with its
// lock, and puts those into the cache that come with a grant (docs/design/locks.md, "Images").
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

  // Does nothing unless an operation awaits the lock. Requires: its blocks are clean, and nothing
  // waits between this call and its release.
  void send(InodeNumber inode, Mode keep);

 private:
  void receive(const lock::Images& images);
};

// The block as it is on the disk, without most zeros at its end. Requires: it is clean.
Bytes image_of(const cache::Block& block);

}  // namespace plumeria::fs
