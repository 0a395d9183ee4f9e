// The files of a directory store that are not segments (docs/format.md, "Directory store"): who it is, who
// holds it, whether it was closed cleanly, who may change it, and its registers.
//
//   store         identity, as text: format, identity number, checksum
//   lock          flock(2)ed while the store is open; names the holder
//   state         slot file: incarnation, clean or not
//   leases        slot file: disk::Admission
//   history       store/directory/history_file.h
//   registers/    a slot file each; its sequence number is the register's version
//   snapshots/    store/directory/snapshots/snapshot_files.h; not before the first one
//   segments/     regions/ for shared regions, 00/ … ff/ for data segments by their lowest byte
//
// All calls block. Threads: one at a time.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "disk/admission.h"
#include "disk/disk.h"
#include "os/file/host_file.h"
#include "store/directory/slot_file.h"

namespace plumeria::stores {

// 1: without snapshots, which a program that knows none would damage. A store has it until the
// first snapshot is made, and again when the last one is gone.
constexpr std::uint32_t store_format_plain = 1;
constexpr std::uint32_t store_format_snapshots = 2;
// From the first far part on (store/directory/overflow_files.h), for ever, with or without snapshots.
constexpr std::uint32_t store_format_overflow = 3;
constexpr std::uint32_t store_format = store_format_overflow;  // the latest
constexpr int regions_directory = 256;  // after the 256 directories of data segments
constexpr int segment_directories = 257;

std::string segment_directory(const std::string& store, int dir);
int directory_of(disk::Segment segment);
std::string segment_path(const std::string& store, disk::Segment segment);
// A register's name as a file name, and back.
std::string register_file_name(std::string_view name);
std::string register_name(std::string_view file_name);

struct StoredRegister {
  SlotFile file;
  disk::Register content;
};

// In the message of Errc::in_use, if the holder has said that he ends.
constexpr std::string_view ending_mark = ", which is ending";

class ControlFiles {
 public:
  // Makes the files of a new store; the directory is missing or empty (lost+found does not count).
  // After an error all is as it was.
  static Status make(const std::string& path);
  // Removes what make() makes, and what a store has got since: for a new one that is of no use.
  static void unmake(const std::string& path);
  // Checks the identity, takes the lock, reads everything. Errors: see DirectoryStore::open().
  // With `salvage`, which is told of it, missing directories of data segments are made anew.
  static Result<ControlFiles> open(std::string path, bool read_only,
                                   const std::function<void(std::string_view)>& salvage = {});
  // Before anything is changed; durable when it returns. The store is not clean from then on.
  Status begin_incarnation();

  std::uint64_t identity() const { return identity_; }
  std::uint64_t incarnation() const { return incarnation_; }
  bool was_clean() const { return was_clean_; }
  // A file one of whose slots was torn or damaged while the other one serves; or empty.
  const std::string& half_damaged() const { return half_damaged_; }
  // Errc::io if somebody has removed, moved or unmounted it: then what is written goes nowhere.
  Status still_there() const;
  // Syncs all of the host's file system. Fails if a write to that has failed since open() or the
  // last call, whoever else was told; the first call may also tell of one before. Any thread.
  Status sync_host_file_system() const;
  // What those who find the store held are told ends with ending_mark from now on.
  void say_ending();
  // Whoever writes does so after a clean end. Requires: everything is flushed.
  Status mark_clean();
  // Lets go of the store without a word, so that it can be opened anew.
  void release() { lock_.reset(); }
  // After that, for good. Requires: none of them is being written.
  void close_files();
  // Durable when it returns. store_format_overflow is never left.
  Status set_format(std::uint32_t format);

  disk::Admission admission;  // as it was when the store was opened
  std::map<std::string, StoredRegister, std::less<>> registers;
  SlotFile& leases() { return *leases_; }

 private:
  Status lock(bool read_only);
  Status read_identity();
  Status read_state(bool read_only);
  Status read_leases(bool read_only);
  Status read_registers(bool read_only);
  // A missing one would look like segments that were never written.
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
