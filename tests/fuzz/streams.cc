// The stream that `plumeria snapshot receive` reads.
#include <algorithm>

#include "file_system/backup/stream.h"
#include "fuzz.h"

namespace plumeria::fuzz {
namespace {

// What the decoder accepts must be safe to write to a disk.
void decode(ByteView bytes) {
  backup::StreamDecoder decoder;
  for (disk::Address last_end; !decoder.is_finished();) {
    CHECK(decoder.wanted() <= backup::change_data_max);
    const ByteView next = bytes.first(std::min(bytes.size(), decoder.wanted()));
    bytes = bytes.subspan(next.size());
    const auto change = decoder.feed(to_bytes(next));
    if (!change) return;
    if (!*change) continue;
    const auto& [range, data] = **change;
    CHECK(decoder.header().has_value());
    CHECK(backup::holds_contents(range.segment));
    CHECK(last_end <= range.start() && range.offset < range.end);
    CHECK(range.end <= disk::segment_limit);
    CHECK(data.empty() || data.size() == range.length());
    last_end = disk::Address{range.segment, range.end};
  }
  CHECK(bytes.empty());
  CHECK(disk::check_snapshot_name(decoder.header()->snapshot.name).has_value());
}

// Takes the bytes for the fields and payloads of records, and adds the right checksums.
Bytes with_checksums(ByteView bytes) {
  backup::StreamEncoder encoder;
  Reader reader(bytes);
  if (reader.get<std::uint8_t>() % 2 == 0) {
    backup::StreamHeader header;
    header.snapshot.name = "name";
    header.superblock.features = format::basic_features;
    header.superblock.log_size = 1u << 20;
    header.superblock.lease_milliseconds = 1000;
    encoder.begin(header);
  }
  while (reader.left() > 0) {
    backup::RecordHeader record;
    record.kind = backup::RecordKind{reader.get<std::uint8_t>()};
    record.start.segment = reader.get<disk::Segment>();
    record.start.offset = reader.get<std::uint64_t>();
    record.length = reader.get<std::uint64_t>();
    const std::size_t payload = record.kind == backup::RecordKind::hole ? 0 : record.length;
    encoder.add_record(record,
                       SharedBytes::copy_of(reader.get_raw(std::min(payload, reader.left()))));
  }
  encoder.end();
  Writer writer;
  for (const SharedBytes& part : encoder.take()) writer.put_raw(part.view());
  return writer.take();
}

}  // namespace

void run(ByteView bytes) {
  decode(bytes);
  decode(with_checksums(bytes));
}

}  // namespace plumeria::fuzz
