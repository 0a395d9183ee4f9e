#include "virtual_disk/disk/object/read/read_joiner.h"

#include <algorithm>
#include <vector>

#include "runtime/base/number.h"
#include "schema/format/layout.h"

namespace plumeria::disk::object {
namespace {

// Together these keep a request within the size of an object.
constexpr std::uint64_t joined_read_bytes_max = 64u << 10;
constexpr std::size_t joined_reads_max = 64;

}  // namespace

// Data segments are read in long runs, and may be in an erasure-coded pool.
Task<Result<Bytes>> ReadJoiner::read(Address from, std::uint64_t length) {
  const bool may_join = !format::is_data_segment(raw(from.segment)) &&
                        length <= joined_read_bytes_max &&
                        from.offset % object_size + length <= object_size;
  if (may_join) return join(from, length);
  return reader_.read(from, length);
}

Task<Result<Bytes>> ReadJoiner::join(Address from, std::uint64_t length) {
  const ObjectId object = ObjectId::data(from.segment, from.offset / object_size);
  const Extent wanted{from.offset % object_size, length};
  const bool is_first = !open_.contains(object);
  if (is_first) open_[object] = std::make_shared<Batch>(executor_);
  const std::shared_ptr<Batch> batch = open_[object];
  std::vector<Extent>& parts = batch->question.parts;
  const auto index = static_cast<std::size_t>(std::ranges::find(parts, wanted) - parts.begin());
  if (index == parts.size()) parts.push_back(wanted);
  if (parts.size() == joined_reads_max) open_.erase(object);

  if (is_first) {
    co_await yield_to(executor_);
    const auto found = open_.find(object);
    if (found != open_.end() && found->second == batch) open_.erase(found);
    Task<Result<ObjectContent>> reading = store_.read(object.full_name(), batch->question);
    batch->answer = co_await reading;
    batch->ended.notify_all();
  } else {
    co_await batch->ended.next();
  }

  if (!batch->answer && batch->answer.error().code != Errc::no_entry) {
    if (parts.size() == 1) co_return fail(batch->answer.error());
    co_return co_await reader_.read(from, length);
  }
  Bytes bytes;
  if (batch->answer) bytes = batch->answer->parts[index];
  bytes.resize(length);
  co_return bytes;
}

}  // namespace plumeria::disk::object
