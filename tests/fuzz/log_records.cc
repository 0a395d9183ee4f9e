// The log: chunks, their records, and what a record does to a block.
#include "fuzz.h"
#include "schema/format/layout.h"
#include "schema/format/log_chunk.h"
#include "schema/format/log_record.h"

namespace plumeria::fuzz {
namespace {

void replay(ByteView record) {
  const auto changes = format::decode_record(record);
  if (!changes) return;
  for (const format::Change& change : *changes) {
    if (change.kind == format::ChangeKind::data_in_place) continue;
    Bytes block(format::block_size);
    format::set_version(block, change.version - 1);
    format::apply_change(change, block);
  }
}

}  // namespace

void run(ByteView bytes) {
  replay(bytes);
  (void)format::decode_chunk(bytes);
  const auto unverified = format::peek_chunk(bytes);
  if (!unverified || unverified->size() > bytes.size()) return;
  const auto records = format::chunk_records(*unverified, bytes);
  if (!records) return;
  for (const ByteView record : *records) replay(record);
}

}  // namespace plumeria::fuzz
