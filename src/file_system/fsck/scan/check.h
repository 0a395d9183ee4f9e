// Checks the consistency of a whole store: `plumeria fsck`, and the simulator's verdict after
// recovery.
//
// It examines the store as it will be once all logs are replayed, and changes nothing. So it needs
// no recovery first, but the store must not change meanwhile. It checks (see
// docs/reference/format.md):
//
//   - the checksum, type, owner and content of every metadata block;
//   - directory entries, their cookies and the order of the index;
//   - that every inode in use is reachable or on an orphan list, and has the right link count;
//   - that the allocation groups mark exactly what is in use, and that nothing is used twice;
//   - that versions do not fall when free blocks are reused;
//   - that every data segment has an owner, and every log with records belongs to a lease;
//   - that no block has lost a write, and that a pool's index leads to all objects;
//   - that the usage of each quota is that of its files (quota_scan.h);
//   - that the disk has the data which the inodes expect (data_scan.h).
//
// A scrub also reads the data of all files. It goes on after a read error, and names the files that
// the error affects.
//
// Memory      That of inode_scan.h, and the metadata of one directory path.
// Threads     Runs on the executor's thread.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "file_system/fsck/scan/observer.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "virtual_disk/disk/disk.h"
#include "virtual_disk/disk/unreadable.h"

namespace plumeria::fsck {

struct ScrubOptions {
  bool reads_data = true;
  std::uint64_t rate = 0;  // bytes a second that it reads at most; 0: no limit
  // Where an earlier scrub has stopped. The metadata are checked in full all the same.
  ScrubPosition from = {};
};

struct Options {
  std::size_t findings_max = 200;  // that are kept; the others are only counted
  Observer* observer = nullptr;    // sees the progress
  disk::SnapshotId snapshot{};     // to be checked instead of the live disk
  std::optional<ScrubOptions> scrub;
  // Ranges that the caller has already failed to read. A scrub reports the files that have data
  // there, even if its own reads succeed.
  disk::ReadFailures known_failures;
};

// A file or directory on which some calls fail with EIO.
struct UnreadableFile {
  std::string path;  // one of its paths; it begins with "..." where a directory is damaged
  std::vector<disk::Extent> ranges;  // of its data, ascending; none if only its metadata are hit
  std::string reason;
};

struct Report {
  // Each names the block or inode and what is wrong with it.
  std::vector<std::string> problems;
  // Space without an owner, which is wasted but harmless. A crash may leave some.
  std::vector<std::string> leaks;
  std::uint64_t problem_count = 0, leak_count = 0;
  // The files that cannot be read completely, by inode. Every check lists the files whose data the
  // store has lost, which no repair can bring back. A scrub also lists the files that have
  // unreadable data or damaged metadata.
  std::map<std::uint64_t, UnreadableFile> unreadable;

  std::uint64_t inodes = 0, directories = 0, files = 0, symlinks = 0, others = 0;  // in use
  std::uint64_t entries = 0, directory_blocks = 0, small_blocks = 0, data_segments = 0;
  std::uint64_t alloc_groups = 0, orphans = 0;
  std::uint64_t logs = 0, replayed_blocks = 0;  // logs in use; blocks that a replay would change

  std::uint64_t data_bytes = 0;  // that a scrub has read, with those of ScrubOptions::from

  bool is_clean() const { return problem_count == 0 && unreadable.empty(); }
};

// Returns an Error only if the check is impossible: there is no store, it has another version, it
// is half restored, a log is damaged (the message says where), or the disk cannot be read. Other
// damage is in the report.
Task<Result<Report>> run(World world, disk::VirtualDisk& disk, Options options);

}  // namespace plumeria::fsck
