#include "file_system/backup/reserve.h"

#include <algorithm>

#include "schema/format/layout.h"
#include "virtual_disk/disk/restore_mark.h"

namespace plumeria::backup {
namespace {

constexpr std::uint64_t reserve_step = 1u << 20;  // bytes

disk::Address in_reserve(std::uint64_t offset) { return {disk::restore_reserve_segment, offset}; }

}  // namespace

Task<Status> Reserve::fill(std::uint64_t wanted, std::uint64_t spared) {
  if (!disk_.traits().reserves_space) co_return Status();
  CO_TRY(size_, co_await disk_.allocated(disk::restore_reserve_segment));
  CO_TRY(const disk::Usage usage, co_await disk_.usage());
  // The allocation itself takes some blocks of the host.
  const std::uint64_t left = usage.available - std::min(usage.available, spared + reserve_step);
  const std::uint64_t more = std::min(wanted - std::min(wanted, size_), left);
  if (more > 0) {
    const Status allocated = co_await disk_.preallocate(in_reserve(size_), more, lease_);
    if (!allocated && allocated.error().code != Errc::no_space) co_return allocated;
    if (allocated) size_ += more;
  }
  unspent_ = size_;
  co_return co_await disk_.flush();
}

Task<Status> Reserve::spend(std::uint64_t bytes) {
  unspent_ -= std::min(unspent_, bytes);
  return unspent_ + reserve_step <= size_ ? shrink_to(unspent_) : Task<Status>::ready();
}

Task<Status> Reserve::advance(std::uint64_t bytes) {
  return shrink_to(size_ - std::min(size_, bytes));
}

Task<Status> Reserve::shrink_to(std::uint64_t size) {
  const std::uint64_t before = size_;
  size_ = size / format::block_size * format::block_size;
  if (size_ == before) return Task<Status>::ready();
  return disk_.discard(in_reserve(size_), before - size_, lease_);
}

}  // namespace plumeria::backup
