// Encodes and decodes the stream of `plumeria snapshot send` (docs/reference/format.md, "Stream").
//
//   preamble, begin, any number of (data | hole), end
//
// Each record's checksum is seeded with that of the record before it. So the decoder notices a
// record that is missing, repeated, out of order, or from another stream. Neither class does I/O.
//
// Errors      Errc::corrupt for anything that the sender would not have written, and Errc::version
//             for a stream of a newer program. The message says where. The decoder hands out
//             nothing that it has not checked, and must not be used after an error.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "file_system/backup/change.h"
#include "runtime/base/result.h"
#include "runtime/base/rights.h"
#include "runtime/base/time.h"
#include "schema/format/superblock.h"

namespace plumeria::backup {

// Identifies a snapshot among all stores that hold copies of one file system. A receiver gives its
// snapshot the name and the time of the original.
struct SnapshotName {
  std::string name;
  WallTime created{};
  friend bool operator==(const SnapshotName&, const SnapshotName&) = default;
};

struct StreamHeader {
  SnapshotName snapshot;
  std::optional<SnapshotName> base;         // of an incremental stream
  format::Superblock superblock;            // of the sender
  Amount data = {};                         // at most this much follows
  std::vector<CertificateId> revoked = {};  // by the sender's store
};

enum class RecordKind : std::uint64_t { begin = 1, data = 2, hole = 3, end = 4 };

struct RecordHeader {
  RecordKind kind{};
  disk::Address start;
  std::uint64_t length = 0;  // bytes: of a hole, or else of the payload
};

class StreamEncoder {
 public:
  // Adds the preamble. Revocations need a format that release 1.3 refuses.
  explicit StreamEncoder(bool has_revocations = false);

  // Requires: the header has revocations if and only if the constructor was told so.
  void begin(const StreamHeader& header);
  // Requires: it lies behind the one before, and has at most change_data_max bytes of data.
  void add(const Change& change);
  void end();
  // Adds any record, even one that the decoder refuses.
  void add_record(const RecordHeader& header, SharedBytes payload);

  // Returns the bytes that were added since the last call.
  std::vector<SharedBytes> take() { return std::exchange(parts_, {}); }
  std::uint64_t size() const { return size_; }  // bytes, since the stream began

 private:
  void append(SharedBytes bytes);

  std::vector<SharedBytes> parts_;
  std::uint64_t size_ = 0, last_checksum_ = 0;
};

class StreamDecoder {
 public:
  // How many bytes feed() wants next; at most change_data_max. Requires: not is_finished().
  std::size_t wanted() const;
  // Takes that many bytes, or fewer if the input has ended. Returns the change that they complete,
  // if any. Changes ascend, do not overlap, and are for segments that hold contents.
  Result<std::optional<Change>> feed(Bytes bytes);

  // Set before the first change is returned.
  const std::optional<StreamHeader>& header() const { return header_; }
  // Whether the last record has come, and the input has ended behind it.
  bool is_finished() const { return state_ == State::finished; }
  std::uint64_t size() const { return size_; }  // bytes that were fed

 private:
  enum class State { preamble, record_header, payload, end_of_input, finished };

  Status take_preamble(ByteView bytes);
  Result<std::optional<Change>> take_record_header(ByteView bytes);
  Result<std::optional<Change>> take_payload(Bytes bytes);
  bool is_allowed(const RecordHeader& record) const;
  Change change_of_record(SharedBytes data);
  std::unexpected<Error> damaged(const std::string& why) const;

  State state_ = State::preamble;
  bool has_revocations_ = false;
  std::optional<StreamHeader> header_;
  RecordHeader record_;
  std::uint64_t record_position_ = 0, payload_checksum_ = 0;
  std::uint64_t size_ = 0, last_checksum_ = 0;
  disk::Address changed_until_;
};

}  // namespace plumeria::backup
