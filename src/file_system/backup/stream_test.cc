#include "file_system/backup/stream.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>

namespace plumeria::backup::stream_test {
namespace {

using disk::Segment;
using testing::HasSubstr;

constexpr Segment inodes{format::inode_segment}, file{format::data_segment_bit | 5};

SharedBytes filled(std::size_t size) { return SharedBytes(Bytes(size, std::byte{7})); }

StreamHeader some_header() {
  StreamHeader header{.snapshot = {"tuesday", WallTime{2}}};
  header.base = SnapshotName{"monday", WallTime{1}};
  header.superblock = {.log_size = 1u << 20, .lease_milliseconds = 1000, .hash_seed = 9};
  header.superblock.features = format::basic_features;
  return header;
}

Bytes flattened(const std::vector<SharedBytes>& parts) {
  Writer writer;
  for (const SharedBytes& part : parts) writer.put_raw(part.view());
  return writer.take();
}

// The preamble, then the header and the payload of each record.
std::vector<SharedBytes> some_stream() {
  StreamEncoder encoder;
  encoder.begin(some_header());
  encoder.add({{inodes, 4096, 4196}, filled(100)});
  encoder.add({{file, 0, disk::segment_limit}, {}});
  encoder.end();
  return encoder.take();
}

struct Decoded {
  StreamHeader header;
  std::vector<Change> changes;
};

Result<Decoded> decode(ByteView bytes) {
  StreamDecoder decoder;
  Decoded decoded;
  while (!decoder.is_finished()) {
    const ByteView next = bytes.first(std::min(bytes.size(), decoder.wanted()));
    bytes = bytes.subspan(next.size());
    TRY(const std::optional<Change> change, decoder.feed(to_bytes(next)));
    if (change) decoded.changes.push_back(*change);
  }
  decoded.header = decoder.header().value();
  return decoded;
}

std::string complaint_about(ByteView bytes) {
  const Result<Decoded> decoded = decode(bytes);
  return decoded ? "" : decoded.error().message();
}

TEST(Stream, WhatIsEncodedIsDecoded) {
  const Decoded decoded = decode(flattened(some_stream())).value();
  EXPECT_EQ(decoded.header.snapshot, some_header().snapshot);
  EXPECT_EQ(decoded.header.base, some_header().base);
  EXPECT_EQ(decoded.header.superblock.hash_seed, 9u);
  ASSERT_EQ(decoded.changes.size(), 2u);
  EXPECT_EQ(decoded.changes[0].range, (disk::SegmentRange{inodes, 4096, 4196}));
  EXPECT_EQ(to_bytes(decoded.changes[0].data.view()), Bytes(100, std::byte{7}));
  EXPECT_EQ(decoded.changes[1].range, (disk::SegmentRange{file, 0, disk::segment_limit}));
  EXPECT_TRUE(decoded.changes[1].data.empty());
}

TEST(Stream, ACutAtAnyByteIsNoticed) {
  const Bytes whole = flattened(some_stream());
  EXPECT_THAT(complaint_about({}), HasSubstr("is empty"));
  for (std::size_t size = 1; size < whole.size(); ++size) {
    ASSERT_THAT(complaint_about(ByteView(whole).first(size)), HasSubstr("cut off")) << size;
  }
}

TEST(Stream, AWrongBitInAnyByteIsNoticed) {
  Bytes bytes = flattened(some_stream());
  for (std::size_t at = 0; at < bytes.size(); ++at) {
    const auto bit = static_cast<std::byte>(1u << at % 8);
    bytes[at] ^= bit;
    ASSERT_FALSE(decode(bytes)) << at;
    bytes[at] ^= bit;
  }
}

TEST(Stream, ARecordThatIsMissingOrRepeatedIsNoticed) {
  std::vector<SharedBytes> missing = some_stream(), repeated = some_stream();
  missing.erase(missing.end() - 2);
  repeated.insert(repeated.end() - 1, SharedBytes(repeated.end()[-2]));
  EXPECT_THAT(complaint_about(flattened(missing)), HasSubstr("checksum"));
  EXPECT_THAT(complaint_about(flattened(repeated)), HasSubstr("checksum"));
}

TEST(Stream, NothingMayFollowTheEnd) {
  Bytes bytes = flattened(some_stream());
  bytes.push_back(std::byte{0});
  EXPECT_THAT(complaint_about(bytes), HasSubstr("follows its last record"));
}

TEST(Stream, ItsHeaderCarriesRevocations) {
  StreamHeader header = some_header();
  header.revoked = {CertificateId{7}, CertificateId{3}};
  StreamEncoder encoder(/*has_revocations=*/true);
  encoder.begin(header);
  encoder.end();
  EXPECT_EQ(decode(flattened(encoder.take())).value().header.revoked, header.revoked);
}

TEST(Stream, AnIntactRecordThatNoSenderWritesIsRefused) {
  const RecordHeader refused[] = {
      {RecordKind::hole, {Segment{format::superblock_segment}, 0}, 4096},
      {RecordKind::hole, {Segment{format::log_segment(0)}, 0}, 4096},
      {RecordKind::hole, {Segment{std::uint64_t{0x7f} << 56}, 0}, 4096},
      {RecordKind::hole, {inodes, 4095}, 4096},  // overlaps the record before
      {RecordKind::hole, {file, 1}, disk::segment_limit},
      {RecordKind::hole, {file, ~std::uint64_t{0}}, 2},
      {RecordKind::hole, {file, 0}, 0},
      {RecordKind::data, {file, 0}, change_data_max + 1},
      {RecordKind::begin, {}, 1},
      {RecordKind{5}, {file, 0}, 1},
  };
  for (const RecordHeader& record : refused) {
    StreamEncoder encoder;
    encoder.begin(some_header());
    encoder.add({{inodes, 0, 4096}, {}});
    encoder.add_record(record, SharedBytes());
    encoder.end();
    EXPECT_THAT(complaint_about(flattened(encoder.take())), HasSubstr("makes no sense"))
        << &record - refused;
  }
}

TEST(Stream, AHeaderWithABadNameOrAnUnknownFeatureIsRefused) {
  StreamHeader bad_name = some_header(), newer = some_header();
  bad_name.snapshot.name = "../\033[2J";
  newer.superblock.features = std::uint64_t{1} << 60;
  for (const auto& [header, code] :
       {std::pair(bad_name, Errc::corrupt), std::pair(newer, Errc::version)}) {
    StreamEncoder encoder;
    encoder.begin(header);
    encoder.end();
    const Result<Decoded> decoded = decode(flattened(encoder.take()));
    ASSERT_FALSE(decoded);
    EXPECT_EQ(decoded.error().code, code);
  }
}

}  // namespace
}  // namespace plumeria::backup::stream_test
