#include "virtual_disk/disk/object/write/write_joiner.h"

#include <utility>

namespace plumeria::disk::object {
namespace {

// A batch is closed at either limit, which keeps it far below the largest request of an OSD.
constexpr std::size_t batch_steps_max = 256;
constexpr std::uint64_t batch_bytes_max = object_size;

}  // namespace

Task<Status> WriteJoiner::add(ObjectId object, ObjectChange::Step step, bool even_if_full) {
  const bool is_first = !open_.contains(object);
  if (is_first) open_[object] = std::make_shared<Batch>(executor_);
  const std::shared_ptr<Batch> batch = open_[object];
  if (const auto* write = std::get_if<ObjectChange::Write>(&step)) {
    batch->bytes += write->data.size();
  }
  batch->change.steps.push_back(std::move(step));
  batch->change.even_if_full |= even_if_full;
  if (batch->change.steps.size() >= batch_steps_max || batch->bytes >= batch_bytes_max) {
    open_.erase(object);
  }
  if (!is_first) {
    co_await batch->ended.next();
    co_return batch->result;
  }

  co_await yield_to(executor_);
  const auto found = open_.find(object);
  if (found != open_.end() && found->second == batch) open_.erase(found);
  batch->result = co_await send_(object, std::move(batch->change));
  batch->ended.notify_all();
  co_return batch->result;
}

}  // namespace plumeria::disk::object
