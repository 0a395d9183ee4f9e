// A small value in a host file that is replaced atomically and durably, even when the disk is full.
//
// The file holds two fully allocated slots of equal size. A write goes to the slot with the older
// value and then syncs. So a power cut leaves the old value or the new one, and a value that fits
// into a slot needs no new space.
//
// A slot holds a magic number, a sequence number, the length, a checksum of the value seeded with
// the sequence number, and the value. A slot of zeros is empty. The sequence number grows by one
// with each write.
//
// A damaged slot is either a write that a power cut tore or a fault of the medium. Only the owner
// knows whether a write can have been torn, so it must check one_slot_damaged().
//
// Threads     Any, one at a time. Every call blocks.
// Errors      The message names the path.
#pragma once

#include <cstdint>
#include <string>

#include "runtime/base/bytes.h"
#include "runtime/base/result.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::stores {

class SlotFile {
 public:
  // The longest value, in bytes. write() does not check it, and a longer value may make a file that
  // open() refuses.
  static constexpr std::uint64_t value_size_max = (4u << 20) - 16;

  // Makes directory/name with this value, replacing what is there.
  static Result<SlotFile> create(std::string directory, std::string name, ByteView value,
                                 std::uint64_t sequence);
  // Errc::corrupt if no slot is good.
  static Result<SlotFile> open(std::string directory, std::string name, bool read_only);

  std::uint64_t sequence() const { return sequence_; }
  const std::string& path() const { return path_; }
  bool one_slot_damaged() const { return one_slot_damaged_; }
  // Moves out the value that open() found.
  Bytes take_value() { return std::move(value_); }

  // Durable when it returns; the sequence number is one higher. After an error either value may be
  // found by the next open().
  Status write(ByteView value);
  // Reads the file from the device. If it is damaged or missing, logs a warning, and durably
  // creates it anew with `value` and the same sequence number. Requires: `value` is the file's
  // present value.
  Status rewrite_if_damaged(ByteView value);
  void close() { file_.reset(); }  // Writes fail from then on.

 private:
  SlotFile(std::string directory, std::string name)
      : directory_(std::move(directory)), name_(std::move(name)), path_(directory_ + "/" + name_) {}

  Status replace(ByteView value, std::uint64_t sequence);

  std::string directory_, name_, path_;
  os::FileDescriptor file_;
  std::uint64_t slot_size_ = 0;
  std::uint64_t sequence_ = 0;
  int current_slot_ = 0;
  bool one_slot_damaged_ = false;
  Bytes value_;
};

}  // namespace plumeria::stores
