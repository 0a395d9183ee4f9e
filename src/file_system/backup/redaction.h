// Keeps out of a stream whatever the files of its snapshot do not have (docs/design/snapshots.md,
// "What a stream leaves out"): free blocks and inodes, bytes beyond the end of a file, removed
// names and attributes, and the contents of files without links. All of it reads as zeros in the
// copy, which passes fsck if the snapshot does. Damaged metadata are passed on as they are.
//
// Order      One call of survey_all() or differences_from(), and then any of the others.
// Ownership  Borrows the image, which is recovered.
// Threads    The executor's. One call at a time.
// Errors     Those of the images.
#pragma once

#include <cstdint>
#include <map>
#include <vector>

#include "file_system/backup/claims.h"
#include "file_system/backup/compare.h"
#include "schema/format/alloc_group.h"

namespace plumeria::backup {

class Redaction {
 public:
  using Ranges = std::vector<disk::SegmentRange>;

  Redaction(World world, Image& image) : world_(world), image_(image), groups_(image) {}

  // For a full stream. Reads all inodes.
  Task<Status> survey_all();
  // For an incremental stream. Returns the places that it must carry, in ascending order. They suit
  // every copy of `base`, whether that has what a stream leaves out or not. All inodes are read
  // only if data have changed without their inode, as after a crash.
  Task<Result<std::vector<Difference>>> differences_from(Image& base);

  // Returns the blocks of `extents` that a stream may have bytes of, joined.
  Task<Result<Ranges>> blocks_in_use(Ranges extents);
  // Returns what a stream has in the place of `changes`: data and holes for the same ranges.
  // Requires: they hold bytes of the image, in places that the first call has covered.
  Task<Result<std::vector<Change>>> apply(std::vector<Change> changes);

 private:
  // The allocation groups of an image. One that is damaged, or has lost a write, proves nothing.
  class Groups {
   public:
    explicit Groups(Image& image) : image_(image) {}
    Task<Result<bool>> is_free(format::Unit unit, std::uint64_t number);
    // Whether the data segment had not been handed out yet.
    Task<Result<bool>> is_future(std::uint64_t segment);

   private:
    Task<Result<ByteView>> sound_block(std::uint64_t group);  // empty if it is not sound

    Image& image_;
    std::map<std::uint64_t, Bytes> blocks_;
  };

  Task<Result<Ranges>> changes_of_claims(Image& base, Claims before);
  Task<Result<bool>> are_owners_known(Ranges places, Ranges orphan_lists);
  std::uint64_t length_of_segment(std::uint64_t segment) const;
  Task<Result<std::uint64_t>> length_of_block(format::BlockId id);
  Task<Result<Ranges>> bytes_in_use(disk::SegmentRange range);
  Task<Result<SharedBytes>> redact(Change change);
  Task<Status> redact_block(format::BlockId id, MutableByteView block);

  World world_;
  Image& image_;
  Groups groups_;
  Claims claims_;
};

}  // namespace plumeria::backup
