#include "file_system/backup/stream.h"

#include <absl/strings/str_cat.h>

#include "runtime/base/check.h"
#include "runtime/base/checksum.h"

namespace plumeria::backup {
namespace {

constexpr std::string_view stream_magic = "PLUMSEND";
constexpr std::uint64_t plain_stream_version = 1, stream_version = 2;  // 2 has revocations
constexpr std::size_t preamble_size = 16, record_header_size = 48;

void put_name(Writer& writer, const SnapshotName& snapshot) {
  writer.put(snapshot.created);
  writer.put_text(snapshot.name);
}

SnapshotName get_name(Reader& reader) {
  SnapshotName snapshot;
  snapshot.created = reader.get<WallTime>();
  snapshot.name = reader.get_text();
  return snapshot;
}

Result<StreamHeader> decode_stream_header(ByteView payload, bool has_revocations) {
  Reader reader(payload);
  StreamHeader header;
  header.snapshot = get_name(reader);
  const SnapshotName base = get_name(reader);
  if (!base.name.empty()) header.base = base;
  const ByteView superblock = reader.get_raw(format::block_size);
  while (has_revocations && reader.left() >= sizeof(CertificateId)) {
    header.revoked.push_back(reader.get<CertificateId>());
  }
  if (!reader.finished() || !disk::check_snapshot_name(header.snapshot.name) ||
      (header.base && !disk::check_snapshot_name(base.name))) {
    return fail(Errc::corrupt);
  }
  TRY(header.superblock, format::decode_superblock(superblock));
  return header;
}

}  // namespace

StreamEncoder::StreamEncoder(bool has_revocations) {
  Writer writer(preamble_size);
  writer.put_raw(as_bytes(stream_magic));
  writer.put(has_revocations ? stream_version : plain_stream_version);
  last_checksum_ = checksum(writer.view());
  append(SharedBytes(writer.take()));
}

void StreamEncoder::begin(const StreamHeader& header) {
  Writer writer;
  put_name(writer, header.snapshot);
  put_name(writer, header.base.value_or(SnapshotName()));
  writer.put_raw(format::encode_superblock(header.superblock));
  for (const CertificateId certificate : header.revoked) writer.put(certificate);
  // The amount takes the place of an address, which this record does not need.
  const disk::Address amount{disk::Segment{header.data.bytes}, header.data.region_bytes};
  const RecordHeader record{RecordKind::begin, amount, writer.size()};
  add_record(record, SharedBytes(writer.take()));
}

void StreamEncoder::add(const Change& change) {
  CHECK(change.data.size() <= change_data_max);
  CHECK(change.data.empty() || change.data.size() == change.range.length());
  const RecordKind kind = change.data.empty() ? RecordKind::hole : RecordKind::data;
  add_record({kind, change.range.start(), change.range.length()}, change.data);
}

void StreamEncoder::end() { add_record({RecordKind::end, {}, 0}, SharedBytes()); }

void StreamEncoder::add_record(const RecordHeader& header, SharedBytes payload) {
  Writer writer(record_header_size);
  writer.put(header.kind);
  writer.put(header.start.segment);
  writer.put(header.start.offset);
  writer.put(header.length);
  writer.put(payload.empty() ? std::uint64_t{0} : checksum(payload.view()));
  last_checksum_ = checksum(writer.view(), last_checksum_);
  writer.put(last_checksum_);
  append(SharedBytes(writer.take()));
  if (!payload.empty()) append(std::move(payload));
}

void StreamEncoder::append(SharedBytes bytes) {
  size_ += bytes.size();
  parts_.push_back(std::move(bytes));
}

std::size_t StreamDecoder::wanted() const {
  CHECK(!is_finished());
  if (state_ == State::preamble) return preamble_size;
  if (state_ == State::record_header) return record_header_size;
  return state_ == State::payload ? record_.length : 1;
}

Result<std::optional<Change>> StreamDecoder::feed(Bytes bytes) {
  CHECK(bytes.size() <= wanted());
  const bool is_short = bytes.size() < wanted();
  if (state_ != State::payload) record_position_ = size_;
  size_ += bytes.size();
  if (state_ == State::end_of_input) {
    if (!is_short) return damaged("something follows its last record");
    state_ = State::finished;
    return std::nullopt;
  }
  if (size_ == 0) return fail_because(Errc::corrupt, "the stream is empty; has the sender failed?");
  if (is_short) {
    return fail_because(Errc::corrupt, absl::StrCat("the stream is cut off after ", size_,
                                                    " bytes; send it again"));
  }
  if (state_ == State::record_header) return take_record_header(bytes);
  if (state_ == State::payload) return take_payload(std::move(bytes));
  TRY_STATUS(take_preamble(bytes));
  return std::nullopt;
}

Status StreamDecoder::take_preamble(ByteView bytes) {
  Reader reader(bytes);
  if (as_text(reader.get_raw(stream_magic.size())) != stream_magic) {
    return fail_because(Errc::corrupt, "the input is not a stream of `plumeria snapshot send`");
  }
  const auto version = reader.get<std::uint64_t>();
  has_revocations_ = version == stream_version;
  if (!has_revocations_ && version != plain_stream_version) {
    return fail_because(Errc::version,
                        absl::StrCat("the stream has format ", version, ", and this program knows ",
                                     stream_version, "; it is damaged, or of a newer Plumeria"));
  }
  last_checksum_ = checksum(bytes);
  state_ = State::record_header;
  return {};
}

Result<std::optional<Change>> StreamDecoder::take_record_header(ByteView bytes) {
  Reader reader(bytes);
  record_.kind = reader.get<RecordKind>();
  record_.start.segment = reader.get<disk::Segment>();
  record_.start.offset = reader.get<std::uint64_t>();
  record_.length = reader.get<std::uint64_t>();
  payload_checksum_ = reader.get<std::uint64_t>();
  last_checksum_ = checksum(bytes.first(record_header_size - 8), last_checksum_);
  if (reader.get<std::uint64_t>() != last_checksum_) return damaged("a record's checksum is wrong");
  if (!is_allowed(record_)) return damaged("a record makes no sense");
  if (record_.kind == RecordKind::hole) return change_of_record(SharedBytes());
  state_ = record_.kind == RecordKind::end ? State::end_of_input : State::payload;
  return std::nullopt;
}

bool StreamDecoder::is_allowed(const RecordHeader& record) const {
  const bool fits_payload = record.length > 0 && record.length <= change_data_max;
  if (!header_) {
    const std::uint64_t bytes = raw(record.start.segment);
    return record.kind == RecordKind::begin && fits_payload && bytes <= disk::segment_limit &&
           record.start.offset <= bytes;
  }
  if (record.kind == RecordKind::end) return record.length == 0;
  const bool has_right_length = (record.kind == RecordKind::data && fits_payload) ||
                                (record.kind == RecordKind::hole && record.length > 0);
  return has_right_length && holds_contents(record.start.segment) &&
         record.start >= changed_until_ && record.start.offset < disk::segment_limit &&
         record.length <= disk::segment_limit - record.start.offset;
}

Result<std::optional<Change>> StreamDecoder::take_payload(Bytes bytes) {
  if (checksum(bytes) != payload_checksum_) return damaged("a record's data have a wrong checksum");
  state_ = State::record_header;
  if (record_.kind == RecordKind::data) return change_of_record(SharedBytes(std::move(bytes)));
  Result<StreamHeader> header = decode_stream_header(bytes, has_revocations_);
  if (!header && header.error().code == Errc::version) return fail(header.error());
  if (!header) return damaged("its header makes no sense");
  header_ = *std::move(header);
  header_->data = {raw(record_.start.segment), record_.start.offset};
  return std::nullopt;
}

Change StreamDecoder::change_of_record(SharedBytes data) {
  const disk::Address start = record_.start;
  changed_until_ = disk::Address{start.segment, start.offset + record_.length};
  return {{start.segment, start.offset, changed_until_.offset}, std::move(data)};
}

std::unexpected<Error> StreamDecoder::damaged(const std::string& why) const {
  return fail_because(Errc::corrupt, absl::StrCat("the stream is damaged at byte ",
                                                  record_position_, ": ", why, "; send it again"));
}

}  // namespace plumeria::backup
