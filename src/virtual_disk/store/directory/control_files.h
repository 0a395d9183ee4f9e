// The files of a directory store other than its segments (docs/reference/format.md, "Directory
// store"). They record its identity, its holder, whether it was closed cleanly, its leases and its
// registers. A *slot file* holds one value that is replaced atomically (slot_file.h).
//
//   store         identity, as text: format, identity number, checksum
//   lock          flock(2)ed while the store is open; names the holder
//   state         slot file: incarnation, clean or not
//   leases        slot file: disk::Admission
//   history       see history_file.h
//   registers/    one slot file each; its sequence number is the register's version
//   snapshots/    see snapshots/snapshot_files.h; created with the first snapshot
//   segments/     regions/ for shared regions, 00/ … ff/ for data segments by their lowest byte
//
// Threads     One at a time. All calls block.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/os/file/host_file.h"
#include "virtual_disk/disk/admission.h"
#include "virtual_disk/disk/disk.h"
#include "virtual_disk/store/directory/salvage.h"
#include "virtual_disk/store/directory/slot_file.h"

namespace plumeria::stores {

// A store's format never falls. Format 2 is that of a store with snapshots from before 1.3.
constexpr std::uint32_t store_format_plain = 1;
// Set with the first overflow file (overflow_files.h) and kept for ever, with or without snapshots.
constexpr std::uint32_t store_format_overflow = 3;
// Set before a snapshot first records an extent as unreadable, and kept for ever. A store of this
// format may also have snapshots and overflow files.
constexpr std::uint32_t store_format_unreadable = 4;
// Set with each new snapshot. The store's snapshots may record runs of absent segments, and spread
// their files over directories.
constexpr std::uint32_t store_format_large = 5;
constexpr std::uint32_t store_format = store_format_large;  // the latest
constexpr int regions_directory = 256;  // after the 256 directories of data segments
constexpr int segment_directories = 257;

// Segment files lie in directories with numbers from 0 to regions_directory. These three return the
// path of directory `dir`, the number of a segment's directory, and the path of a segment's file.
std::string segment_directory(const std::string& store, int dir);
int directory_of(disk::Segment segment);
std::string segment_path(const std::string& store, disk::Segment segment);
// Convert a register's name to a file name, and back.
std::string register_file_name(std::string_view name);
std::string register_name(std::string_view file_name);

struct StoredRegister {
  SlotFile file;
  disk::Register content;
};

// Whether the last holder of the store at `path` has announced that it is shutting down.
bool is_holder_ending(const std::string& path);

class ControlFiles {
 public:
  // Creates the files of a new store. The directory must be missing or empty, apart from
  // lost+found. An error leaves it as it was.
  static Status make(const std::string& path);
  // Removes what make() created and what the store has added since. Only for a new store that turns
  // out not to be needed.
  static void unmake(const std::string& path);
  // Checks the identity, takes the lock and reads everything. For errors see
  // DirectoryStore::open(). With `salvage`, missing directories of data segments and a damaged file
  // `state` are created anew, and each such repair is reported to `salvage`.
  static Result<ControlFiles> open(std::string path, bool read_only, const Salvage& salvage = {});
  // Opens for reading, without leases and registers. A damaged state counts as unclean.
  static Result<ControlFiles> open_for_snapshots(std::string path);
  // Durably starts a new incarnation and marks the store unclean. Call it before any change.
  Status begin_incarnation();

  std::uint64_t identity() const { return identity_; }
  std::uint64_t incarnation() const { return incarnation_; }
  bool was_clean() const { return was_clean_; }
  std::uint32_t format() const { return format_; }
  // The path of a file that has one torn or damaged slot and one good one; or empty.
  const std::string& half_damaged() const { return half_damaged_; }
  // Errc::io if the store's directory was removed, moved or unmounted, so that writes would be
  // lost.
  Status still_there() const;
  // Syncs the host's whole file system. Fails if a write to it has failed since open() or the last
  // call, even if another process has seen that error already. The first call may also report an
  // earlier failure. May be called from any thread.
  Status sync_host_file_system() const;
  // Notes in the file `lock` that this process is shutting down. Other processes see that in their
  // error message, and through is_holder_ending().
  void say_ending();
  // Records a clean shutdown and releases the lock. Requires: everything is flushed.
  Status mark_clean();
  // Releases the lock without marking the store clean, so that it can be opened again.
  void release() { lock_.reset(); }
  // Closes the files for good, after release(). Requires: none of them is being written.
  void close_files();
  // Durable on return. From store_format_overflow on, the format is never lowered.
  Status set_format(std::uint32_t format);
  // Reads the files `store` and `state` from the device, and writes each one anew from memory if it
  // is damaged. Requires: begin_incarnation() has been called.
  Status rewrite_if_damaged();

  disk::Admission admission;  // as it was when the store was opened
  std::map<std::string, StoredRegister, std::less<>> registers;
  SlotFile& leases() { return *leases_; }

 private:
  Status lock(bool read_only);
  Status read_identity();
  Status read_state(bool read_only);
  Status replace_damaged_state(const Salvage& tell);
  Status read_leases(bool read_only);
  Status read_registers(bool read_only);
  // A missing directory would otherwise look like segments that were never written.
  Result<std::vector<std::string>> missing_directories() const;
  // `file` was just opened: a damaged slot is repaired if a power cut can have torn it.
  Status check_slots(SlotFile& file, ByteView value, bool read_only) const;

  std::string path_;
  os::FileDescriptor lock_;
  std::uint64_t identity_ = 0;
  std::uint32_t format_ = 0;
  std::uint64_t incarnation_ = 0;
  bool was_clean_ = false;
  std::string half_damaged_;
  std::optional<SlotFile> state_, leases_;
};

}  // namespace plumeria::stores
