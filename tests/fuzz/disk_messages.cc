// What mounts and disk servers send each other, and a store's lists of leases and overflow files.
#include "fuzz.h"
#include "virtual_disk/disk/admission.h"
#include "virtual_disk/disk/wire.h"
#include "virtual_disk/store/directory/overflow_files.h"

namespace plumeria::fuzz {

void run(ByteView bytes) {
  using namespace disk::wire;
  (void)type_of(bytes);
  (void)decode_open(bytes);
  (void)decode_opened(bytes);
  (void)decode_no_session(bytes);
  (void)decode_usage({}, bytes);
  (void)decode_segments(bytes);
  (void)decode_snapshots(bytes);
  (void)decode_ranges(bytes);
  if (const auto parts = stores::OverflowFiles::decode(bytes)) {
    const auto again = stores::OverflowFiles::decode(parts->encode());
    CHECK(again && again->encode() == parts->encode());
  }
  (void)disk::Admission::decode(bytes);
  if (const auto leases = disk::Admission::decode(with_checksum(bytes))) {
    const auto again = disk::Admission::decode(leases->encode());
    CHECK(again && again->encode() == leases->encode());
  }
  ByteView payload;
  if (const auto request = decode_request(bytes, &payload)) {
    const Bytes again = encode(*request);
    ByteView nothing;
    CHECK(again.size() + payload.size() <= bytes.size() && decode_request(again, &nothing));
  }
  if (const auto reply = decode_reply(bytes, &payload)) {
    CHECK(payload.size() <= bytes.size());
  }
}

}  // namespace plumeria::fuzz
