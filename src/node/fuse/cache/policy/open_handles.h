// Decides which handles go past the kernel's page cache, and counts the handles of each file by
// what they can do to its pages (docs/design/kernel.md, "Direct handles"). Does no I/O.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <cstdint>
#include <map>
#include <set>

#include "file_system/fs/operations.h"
#include "node/fuse/cache/policy/saved_records.h"

namespace plumeria::fuse {

class OpenHandles {
 public:
  struct Options {
    bool is_alone = false;        // No other mount can change the files.
    bool direct_may_map = false;  // FUSE_DIRECT_IO_ALLOW_MMAP, since Linux 6.6
  };
  explicit OpenHandles(Options options) : options_(options) {}

  // The FOPEN_* flags for a handle with these flags of open(2). `is_contended`: the file is among
  // the ContendedFiles.
  std::uint32_t reply_flags(std::uint32_t flags, bool is_contended = false) const;

  // A handle counts as in use from when it is asked for, until it fails or is closed.
  void opening(fs::InodeNumber inode) { ++files_[inode].handles; }
  void open_failed(fs::InodeNumber inode);
  static constexpr std::uint32_t unknown_user = ~0u;
  void opened(fs::InodeNumber inode, fs::HandleId handle, std::uint32_t flags,
              std::uint32_t uid = unknown_user);
  void closed(fs::InodeNumber inode, fs::HandleId handle);
  // The kernel has pages of the file, or is given some.
  void has_pages(fs::InodeNumber inode);

  bool is_open(fs::InodeNumber inode) const { return files_.contains(inode); }
  bool has_writer(fs::InodeNumber inode) const { return counts(inode).writers > 0; }
  // Whether a handle is open for reading and writing. Only such a one can be mapped for writing.
  bool may_be_mapped(fs::InodeNumber inode) const { return counts(inode).mappable > 0; }
  // Whether write(2) may change pages before the daemon hears of it.
  bool has_cached_writer(fs::InodeNumber inode) const { return counts(inode).cached_writers > 0; }
  // Whether the file has had a direct handle that can be mapped since it was opened. Each mmap(2)
  // of one invalidates all pages without a request.
  bool may_be_mapped_directly(fs::InodeNumber inode) const { return counts(inode).had_direct_map; }
  // Whether any memory of any process may be a writable mapping of a file of this mount.
  bool may_have_mapped_pages() const { return !with_mapped_pages_.empty(); }

  std::vector<fs::InodeNumber> open_files() const;  // in no order
  // The files that may be mapped for writing, each with the users who have opened it so.
  std::map<fs::InodeNumber, std::set<std::uint32_t>> mappers() const;
  std::vector<SavedHandle> save() const;  // for a take-over

 private:
  struct Counts {
    std::uint32_t handles = 0, writers = 0, mappable = 0, cached_writers = 0;
    bool had_direct_map = false;
  };
  bool is_direct(std::uint32_t flags) const;
  Counts counts(fs::InodeNumber inode) const;
  void count(Counts& counts, std::uint32_t flags, int step) const;

  const Options options_;
  absl::flat_hash_map<fs::InodeNumber, Counts> files_;
  absl::flat_hash_map<fs::HandleId, SavedHandle> handles_;    // as opened; fcntl(2) changes flags
  absl::flat_hash_map<fs::HandleId, std::uint32_t> mappers_;  // the user of each such handle
  absl::flat_hash_set<fs::InodeNumber> with_mapped_pages_;
};

}  // namespace plumeria::fuse
