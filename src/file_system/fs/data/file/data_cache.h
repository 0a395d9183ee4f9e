// Reads of file data: from memory where possible, else from the disk, with read-ahead for
// sequential readers (docs/design/file-data.md, "Cached file data").
//
// The kernel caches nothing for a direct handle, so what is read through one is kept here. So is
// what has been written back while such a handle could read it. What is read for the kernel's page
// cache is here only from its read-ahead until the kernel has asked for it, unless another mount
// could make the kernel lose the pages, and the file takes at most half of the cache. A stream
// through a file that the cache cannot hold is not kept.
//
// Invariant  A cached byte is the file's byte, unless the file's dirty data cover it. So a write
//            need not look here, but whoever removes dirty data or changes the file in another way
//            calls written_back() or invalidate().
// Locks      Data are cached only while this mount holds the inode's lock, or that byte range of
//            it, or else between retain() and granted(), when nobody reads them. Read-ahead pins
//            nothing, so no revoke waits for it: invalidate() makes it discard what it brings.
// Memory     Clean data get what metadata and dirty data leave of the mount's cache size.
// Threads    The executor's.
// Errors     Errc::io if the disk has lost data that the inode expects (format/expected_data.h). A
//            read-ahead that fails is ignored, and the read that wants its data asks the disk
//            again.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "file_system/cache/clean_data.h"
#include "file_system/cache/read_ahead.h"
#include "file_system/cache/transfer_window.h"
#include "file_system/fs/data/file/inodes.h"
#include "file_system/fs/upcalls.h"
#include "schema/format/expected_data.h"

namespace plumeria::fs {

using cache::Destination;

// Returns the Errc::io for a call that has found expected data to be lost at `offset` of the file.
std::unexpected<Error> missing_data(std::uint64_t inode, std::uint64_t offset);

struct DataCacheUses {
  World world_;
  disk::VirtualDisk& disk_;
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  Lease& lease_;
  TaskScope& tasks_;
  DirtyBudget& budget_;
  FileTable& files_;
  Inodes& inodes_;
  std::uint64_t cache_size_;
};

class DataCache : private DataCacheUses {
 public:
  explicit DataCache(DataCacheUses uses);
  ~DataCache();
  DataCache(const DataCache&) = delete;
  DataCache& operator=(const DataCache&) = delete;

  // Fewer bytes than asked for mean the end of the file. Requires: the inode's lock is pinned, or
  // is being revoked and waits for the caller. A caller that brings the inode's `block` needs only
  // a pinned byte range.
  Task<Result<Bytes>> read(InodeNumber inode, std::uint64_t offset, std::uint32_t length,
                           Destination destination, BlockRef block = {});
  // Like read() for an application, but returns nothing instead of waiting or failing. Requires:
  // this mount holds the inode's lock. Another operation may have it pinned.
  std::optional<Bytes> read_if_cached(InodeNumber inode, std::uint64_t offset,
                                      std::uint32_t length);

  // Whether a read of these bytes would not ask the disk. Requires: as read_if_cached().
  bool is_cached(InodeNumber inode, std::uint64_t offset, std::uint32_t length);

  // Begins to read all data of those inodes that are small regular files, for the kernel's page
  // cache. Requires: their locks are pinned during the call.
  void prefetch(const std::vector<BlockRef>& inodes);

  // The disk has received these data of the file, and they no longer count as dirty.
  void written_back(const File& file, const cache::DirtyData& written);
  // Caches these bytes, which are the file's. Requires: the whole lock is held.
  void keep(InodeNumber inode, const cache::DirtyData& data);
  // The bytes in [begin, end) may have changed.
  void invalidate(InodeNumber inode, std::uint64_t begin, std::uint64_t end);
  // Any of the file's bytes may have changed, or may change without notice from now on.
  void invalidate(InodeNumber inode);
  // To be called when the lock of an unchanged file is released. Keeps its cached data, which are
  // valid again if no other mount changes the file before granted(). Returns false if there are
  // none.
  bool retain(InodeNumber inode);
  // The lock or a range of it is held again. Retained data are dropped unless `is_intact`, which
  // says that the file has not changed meanwhile.
  void granted(InodeNumber inode, bool is_intact);
  // Another mount takes the file's lock, so read-ahead may back off. invalidate() or retain() must
  // follow.
  void revoked(cache::FileRange lost) { streams_.revoked(world_.clock.now(), lost); }
  void invalidate_all() { clean_.clear(); }
  // Evicts what no longer fits. To be called when dirty data have grown.
  void trim() { clean_.shrink_to(capacity()); }

  std::uint64_t bytes() const { return clean_.bytes(); }

 private:
  using FileRange = cache::FileRange;
  using FillId = cache::CleanData::FillId;
  // A run of a file's bytes on the disk.
  struct Part {
    std::uint64_t offset = 0;  // in the file
    disk::Address from;
    std::uint64_t length = 0;
    // The part lies in an expected range, so a short read means that data are lost.
    bool is_expected = false;
  };
  struct Places {
    std::vector<Part> parts;  // Holes are left out.
    format::ExpectedData expected;
  };

  struct Prefetch {
    FillId fill{};
    FileRange range;
    Places places;
  };

  std::uint64_t capacity() const;
  bool keeps_copy_of_pages(const BlockRef& block) const;
  bool exceeds_cache(const BlockRef& block) const;
  const File& file_of(FileRange range) const { return files_[InodeNumber{range.file}]; }
  FileRange within_file(const BlockRef& block, std::uint64_t offset, std::uint64_t length) const;
  FileRange missing_of(const BlockRef& block, FileRange range) const;
  Places places_of(const BlockRef& block, FileRange range) const;

  Bytes read_memory(const BlockRef& block, FileRange range, Destination destination);
  Task<Result<Bytes>> read_memory_and_disk(BlockRef block, FileRange range,
                                           Destination destination);
  Task<Result<Bytes>> read_disk(BlockRef block, FileRange range, Destination destination);
  Task<Result<Bytes>> read_places(FileRange range, Places places);
  Task<Result<Bytes>> read_parts(FileRange range, std::vector<Part> parts);
  Task<Result<Bytes>> read_expected(std::uint64_t inode, Part part);

  bool may_cache(LockName name, FileRange range) const;
  void read_ahead(const BlockRef& block, FileRange range, bool is_miss, Destination destination);
  Task<void> fill_in_background(FillId fill, FileRange range, Places places);
  Task<void> fill_together(std::vector<Prefetch> files);
  std::optional<FillId> begin_fill(FileRange range, Destination destination);
  void end_fill(FillId fill, SharedBytes data);

  cache::CleanData clean_;
  NumberSet<InodeNumber> retained_;
  cache::ReadAhead streams_;
  cache::TransferWindow window_;
  Event fill_ended_{world_.executor};
};

}  // namespace plumeria::fs
