#include "file_system/fs/data/blocks/new_blocks.h"

#include "runtime/base/testing/rare.h"

namespace plumeria::fs {

std::vector<disk::Write> NewBlocks::writes_of(const cache::DirtyData& blocks) {
  std::vector<disk::Write> writes;
  for (const auto& [offset, bytes] : blocks.joined(write_size_max)) {
    writes.push_back({{disk::Segment{format::small_segment}, offset}, bytes});
  }
  return writes;
}

Task<Status> NewBlocks::write_and_flush(const cache::DirtyData& blocks) {
  const bool is_first = gathering_ == nullptr;
  if (is_first) gathering_ = std::make_shared<Round>(world_.executor);
  const std::shared_ptr<Round> round = gathering_;
  for (const auto& [offset, bytes] : blocks.runs()) round->blocks.insert(offset, bytes);
  if (is_first) {
    co_await yield_to(world_.executor);
    gathering_.reset();
    round->result = co_await write_and_flush_now(round->blocks);
    round->ended.notify_all();
  } else {
    rarely<"fs: new blocks of several files share a write">();
    co_await round->ended.next();
  }
  if (round->result || round->blocks.bytes() == blocks.bytes()) co_return round->result;
  co_return co_await write_and_flush_now(blocks);
}

Task<Status> NewBlocks::write_and_flush_now(const cache::DirtyData& blocks) {
  std::vector<disk::Write> writes = writes_of(blocks);
  if (writes.size() == 1) {
    co_return co_await disk::write_and_flush(disk_, writes[0].to, writes[0].data, lease_.number());
  }
  CO_TRY_STATUS(co_await disk::write_all(world_.executor, disk_, std::move(writes), lease_.number(),
                                         disk::Durability::retain));
  co_return co_await disk_.flush_retained();
}

}  // namespace plumeria::fs
