#include "fs/data/blocks/new_blocks.h"

#include "base/coro/run_all.h"
#include "base/testing/rare.h"
#include "disk/write_and_flush.h"

namespace plumeria::fs {
namespace {

disk::Address in_small_segment(std::uint64_t offset) {
  return {disk::Segment{format::small_segment}, offset};
}

}  // namespace

void NewBlocks::write(const cache::DirtyData& blocks, disk::Durability durability,
                      std::vector<Task<Status>>& writes) {
  for (const auto& [offset, bytes] : blocks.joined(write_size_max)) {
    writes.push_back(disk_.write(in_small_segment(offset), bytes, lease_.number(), durability));
  }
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
  const auto runs = blocks.joined(write_size_max);
  if (runs.size() == 1) {
    const disk::Address to = in_small_segment(runs[0].first);
    co_return co_await disk::write_and_flush(disk_, to, runs[0].second, lease_.number());
  }
  std::vector<Task<Status>> writes;
  for (const auto& [offset, bytes] : runs) {
    writes.push_back(
        disk_.write(in_small_segment(offset), bytes, lease_.number(), disk::Durability::retain));
  }
  CO_TRY_STATUS(co_await run_all(world_.executor, std::move(writes)));
  co_return co_await disk_.flush_retained();
}

}  // namespace plumeria::fs
