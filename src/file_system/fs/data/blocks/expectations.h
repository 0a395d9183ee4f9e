// Keeps the expected data of inodes true, and as complete as is cheap (format/expected_data.h;
// docs/design/file-data.md, "Missing data").
//
// Adding       A commit adds what it knows to be durable. That takes no request of its own.
// Withdrawing  A call that is about to contradict the inode first logs a withdrawal, and syncs it.
// Writes       A write into a host file or object that is too short would lengthen it, and so turn
//              the lost bytes into zeros. The first write behind the known bytes therefore checks.
//              So does the first change that takes the sentinel from a page, but not all its bytes.
//
// Locks, log and threads are as in fs/data/blocks/data_writer.h. Only adding depends on the store's
// feature, because other mounts may hear of an upgrade first.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <tuple>

#include "file_system/fs/data/file/file_table.h"
#include "file_system/fs/data/file/inodes.h"
#include "schema/format/expected_data.h"
#include "schema/format/superblock.h"

namespace plumeria::fs {

using format::ExpectedData;

struct ExpectationsUses {
  disk::VirtualDisk& disk_;
  wal::Log& log_;
  cache::BlockCache& cache_;
  const format::Superblock& superblock_;
  FileTable& files_;
};

class Expectations : private ExpectationsUses {
 public:
  explicit Expectations(ExpectationsUses uses) : ExpectationsUses(uses) {}

  // Returns what the inode does not expect yet, and may expect once `data` and all that the file
  // has sent earlier are durable. Requires: a file that needs a segment for `data` has one.
  ExpectedData with_sent(const File& file, const BlockRef& block,
                         const cache::DirtyData& data) const;
  // Completes `expected` from the disk, if something was left out. `is_dense`: the file has no
  // holes, so its ranges can become one. Errors only leave it incomplete. Returns whether it has
  // found anything, which a flush must then make durable before the record.
  Task<bool> complete(ExpectedData& expected, BlockRef block, std::uint64_t size, bool is_dense);
  // Logs all that the disk has of a file that is older than the store's upgrade.
  // Fails with Errc::no_space if the file has dirty data, which a commit has been unable to write.
  Task<Status> record_existing(BlockRef block);
  static bool lacks_any(const InodeView& inode);  // whether record_existing() could add something

  // Whether a write has to call withdraw_for_write() first. That needs the whole lock.
  static bool is_contradicted(const BlockRef& block, std::uint64_t offset, ByteView data);
  Task<Status> withdraw_for_write(EditableInode inode, std::uint64_t offset, SharedBytes data);
  // For a hole in the whole pages [first, last), with zeros from `offset` and up to `end`.
  Task<Status> withdraw_for_hole(EditableInode inode, std::uint64_t offset, std::uint64_t first,
                                 std::uint64_t last, std::uint64_t end);

  // Whether a write of [begin, end) has to call check_write() first, which reads single bytes. That
  // fails with Errc::io if the write would turn lost data into zeros.
  bool needs_check(const BlockRef& block, std::uint64_t begin, std::uint64_t end) const;
  Task<Status> check_write(BlockRef block, std::uint64_t begin, std::uint64_t end);
  // Its two halves. The first is for a call that lengthens a host file or object up to `offset`.
  // The second is for one that replaces or removes [begin, end), and with it the sentinel of a page
  // of which other bytes stay.
  Task<Status> check_length(BlockRef block, std::uint64_t offset);
  Task<Status> check_sentinels(BlockRef block, std::uint64_t begin, std::uint64_t end);
  // To be called for each write that goes ahead.
  void note_write(const BlockRef& block, std::uint64_t offset, std::uint64_t length);

 private:
  // A host file or object: the inode, its generation, and the first byte. For a small block the
  // last byte of its page stands there, with which nothing else begins.
  using Place = std::tuple<std::uint64_t, std::uint64_t, std::uint64_t>;

  ExpectedData::Range place_around(std::uint64_t offset) const;
  bool may_lengthen(const InodeView& inode, std::uint64_t offset) const;
  std::optional<std::uint64_t> unchecked_sentinel(const InodeView& inode, std::uint64_t begin,
                                                  std::uint64_t end) const;
  std::uint64_t known_end(const InodeView& inode, std::uint64_t place) const;
  void raise_known_end(const InodeView& inode, std::uint64_t place, std::uint64_t end);
  Task<Status> find_sentinels(ExpectedData& expected, BlockRef block, std::uint64_t size);
  Task<Status> find_ranges(ExpectedData& expected, disk::Segment segment, std::uint64_t size,
                           bool stops_at_gap);
  Task<Status> log(BlockRef block, ExpectedData expected);

  // How far each place is known to be stored, or to be written by this mount. Never iterated.
  absl::flat_hash_map<Place, std::uint64_t> known_ends_;
};

}  // namespace plumeria::fs
