// Decides which handles are direct, which means that their reads and writes bypass the kernel's
// page cache (docs/design/kernel.md, "Direct handles"). It also counts each file's open handles by
// what they can do to its cached pages. Does no I/O.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <cstdint>
#include <map>
#include <optional>
#include <set>

#include "file_system/fs/operations.h"
#include "node/fuse/cache/policy/saved_records.h"
#include "runtime/base/containers/number_set.h"

namespace plumeria::fuse {

// Whether the flags of an OPEN are those of an execve(2).
constexpr bool opens_for_execution(std::uint32_t flags) {
  return (flags & fs::open_for_execution) != 0;
}

// Whether the file was written in the last old_file_age.
bool is_recently_written(const fs::Attributes& file, WallTime now);

class OpenHandles {
 public:
  struct Options {
    bool is_alone = false;             // No other mount can change the files.
    bool direct_may_map = false;       // FUSE_DIRECT_IO_ALLOW_MMAP, since Linux 6.6
    bool repeats_short_reads = false;  // See CacheOptions.
  };
  explicit OpenHandles(Options options) : options_(options) {}

  // The FOPEN_* flags for the reply to an OPEN or CREATE. `flags` are those of open(2), and
  // `is_changing` makes a handle direct that has_choice().
  std::uint32_t reply_flags(std::uint32_t flags, bool is_changing = false) const;
  // Whether a handle with these flags can be either direct or cached.
  bool has_choice(std::uint32_t flags) const;
  // Whether the file counts as *changing* (docs/design/kernel.md, "Changing files"). Nothing: that
  // depends on is_being_written().
  std::optional<bool> is_changing(fs::InodeNumber inode) const;
  // Whether its times suggest that somebody goes on writing the file: it was written recently, and
  // is empty, was old already, or was opened here with O_APPEND. A build's output is none of these.
  bool is_being_written(const fs::Attributes& file, WallTime now) const;
  // Whether the file has a read-only handle, and its lock has been away while it was open.
  bool is_followed(fs::InodeNumber inode) const;
  // The file was created through its first handle; another mount may change it from now on; the
  // kernel has dropped its inode.
  void created(fs::InodeNumber inode) { created_.insert(inode); }
  void revoked(fs::InodeNumber inode);
  void forget(fs::InodeNumber inode);

  // A file counts as open from opening() on, before the file system has made the handle. Either
  // open_failed() follows, or opened() and later closed().
  void opening(fs::InodeNumber inode) { ++files_[inode].handles; }
  void open_failed(fs::InodeNumber inode);
  static constexpr std::uint32_t unknown_user = ~0u;
  void opened(fs::InodeNumber inode, fs::HandleId handle, std::uint32_t flags,
              std::uint32_t uid = unknown_user);
  void closed(fs::InodeNumber inode, fs::HandleId handle);
  // Records that the kernel has pages of the file, or is being given some.
  void has_pages(fs::InodeNumber inode);

  bool is_open(fs::InodeNumber inode) const { return files_.contains(inode); }
  bool is_writable(fs::HandleId handle) const;
  std::uint32_t writers(fs::InodeNumber inode) const { return counts(inode).writers; }
  bool has_writer(fs::InodeNumber inode) const { return writers(inode) > 0; }
  bool is_executed(fs::InodeNumber inode) const { return counts(inode).executions > 0; }
  // Whether the file has an O_RDWR handle. Only such a handle allows a shared writable mapping, and
  // the kernel does not tell the daemon whether there is one.
  bool may_be_mapped(fs::InodeNumber inode) const { return counts(inode).mappable > 0; }
  // Whether the file has a writable handle that is not direct. A write(2) through it changes the
  // cached pages before the daemon gets the WRITE.
  bool has_cached_writer(fs::InodeNumber inode) const { return counts(inode).cached_writers > 0; }
  // Whether the file has had a direct O_RDWR handle since it was last without any handle. Each
  // mmap(2) of a direct handle invalidates all the file's pages, and sends no request.
  bool may_be_mapped_directly(fs::InodeNumber inode) const { return counts(inode).had_direct_map; }
  // Whether any file has both an O_RDWR handle and cached pages. If so, the buffer of any read(2)
  // on this machine may be a writable mapping of this mount.
  bool may_have_mapped_pages() const { return !with_mapped_pages_.empty(); }
  const auto& with_mapped_pages() const { return with_mapped_pages_; }  // those files

  std::vector<fs::InodeNumber> open_files() const;  // in no order
  // The files that have O_RDWR handles, each with the users who have opened those handles.
  std::map<fs::InodeNumber, std::set<std::uint32_t>> mappers() const;
  std::vector<SavedHandle> save() const;  // for a take-over

 private:
  struct Counts {
    std::uint32_t handles = 0, writers = 0, mappable = 0, cached_writers = 0, executions = 0;
    bool had_direct_map = false, was_revoked = false;
  };
  bool may_be_direct(std::uint32_t flags) const;
  bool is_direct(std::uint32_t flags) const;
  Counts counts(fs::InodeNumber inode) const;
  void count(Counts& counts, std::uint32_t flags, int step) const;

  const Options options_;
  absl::flat_hash_map<fs::InodeNumber, Counts> files_;
  // Each handle with the flags that it was opened with. The flags in later requests may differ,
  // because fcntl(2) changes them.
  absl::flat_hash_map<fs::HandleId, SavedHandle> handles_;
  absl::flat_hash_map<fs::HandleId, std::uint32_t> mappers_;  // the user of each O_RDWR handle
  absl::flat_hash_set<fs::InodeNumber> with_mapped_pages_;
  // The files that only their creator has written, and those that were opened with O_APPEND.
  NumberSet<fs::InodeNumber> created_, logs_;
};

}  // namespace plumeria::fuse
