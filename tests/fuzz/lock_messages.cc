// What clerks and lock servers send each other, and what servers keep in registers.
#include "fuzz.h"
#include "schema/lock/messages.h"
#include "schema/lock/server_end.h"
#include "schema/lock/view.h"

namespace plumeria::fuzz {
namespace {

// What was understood means the same once more.
void decode(ByteView bytes, lock::Direction from) {
  const auto message = lock::decode_message(bytes, from);
  if (!message) return;
  lock::Outbox outbox;
  for (const lock::Item& item : message->items) outbox.add(item);
  std::vector<lock::Item> again;
  for (const Bytes& encoded : outbox.take(message->header)) {
    const auto part = lock::decode_message(encoded, from);
    CHECK(part.has_value());
    again.insert(again.end(), part->items.begin(), part->items.end());
  }
  CHECK(again == message->items);
}

void decode_view(ByteView bytes) {
  const auto view = lock::decode_view(bytes);
  if (!view) return;
  const auto again = lock::decode_view(lock::encode_view(*view));
  CHECK(again && *again == *view);
}

}  // namespace

void run(ByteView bytes) {
  for (const lock::Direction from : {lock::Direction::from_clerk, lock::Direction::from_server}) {
    decode(bytes, from);
    // The same as items behind a right header.
    lock::Outbox outbox;
    if (from == lock::Direction::from_clerk) {
      outbox.add(lock::Leave{});
    } else {
      outbox.add(lock::Ready{});
    }
    Bytes whole = outbox.take({from, lock::Epoch{1}, lock::LeaseNumber{1}}).at(0);
    whole.insert(whole.end(), bytes.begin(), bytes.end());
    decode(whole, from);
  }
  if (const auto end = lock::decode_server_end(bytes)) {
    CHECK(lock::encode_server_end(*end) == to_bytes(bytes));
  }
  decode_view(bytes);
  // Its magic is the seed of its checksum.
  if (bytes.size() >= 4) decode_view(with_checksum(bytes, load<std::uint32_t>(bytes.data())));
}

}  // namespace plumeria::fuzz
