#include "lock_service/lockd/accesses/access_table.h"

#include <utility>
#include <vector>

#include "runtime/base/checksum.h"
#include "runtime/base/coro/async.h"

namespace plumeria::lockd {
namespace {

constexpr std::size_t access_entry_size = 16, access_checksum_at = 12;
static_assert(access_entry_size * lock::accesses_per_page == format::block_size);

// It is never zero, so that zeros are no intact entry.
std::uint32_t checksum_of_access(ByteView entry, std::uint64_t inode) {
  return static_cast<std::uint32_t>(checksum(entry.first(access_checksum_at), inode)) | 1;
}

void decode_access(const std::vector<Result<Bytes>>& copies, std::size_t index, WallTime now,
                   StoredAccessPage& page) {
  const std::uint64_t inode = page.number * lock::accesses_per_page + index;
  bool has_intact = false, has_damaged = false;
  for (const Result<Bytes>& copy : copies) {
    const ByteView entry =
        copy ? ByteView(*copy).subspan(index * access_entry_size, access_entry_size) : ByteView();
    if (copy && all_zero(entry)) continue;
    if (copy &&
        load<std::uint32_t>(&entry[access_checksum_at]) == checksum_of_access(entry, inode)) {
      has_intact = true;
      page.entries[index].merge({load<WallTime>(entry.data()), load<std::uint32_t>(&entry[8])},
                                now);
    } else {
      has_damaged = true;
    }
  }
  page.is_damaged |= has_damaged;
  if (has_intact || !has_damaged) return;
  page.entries[index] = {now, lock::AccessTime::lost};
  page.has_lost = true;
}

}  // namespace

Task<Result<StoredAccessPage>> read_access_page(Executor& executor, disk::VirtualDisk& disk,
                                                std::uint64_t number, WallTime now) {
  std::vector<Task<Result<Bytes>>> reads;
  for (const disk::Segment segment : access_segments) {
    reads.push_back(disk.read({segment, number * format::block_size}, format::block_size));
  }
  const std::vector<Result<Bytes>> copies = co_await gather(executor, std::move(reads));
  for (const Result<Bytes>& copy : copies) {
    const bool is_passing =
        !copy && copy.error().code != Errc::io && copy.error().code != Errc::corrupt;
    if (is_passing) co_return fail(copy.error());
  }
  StoredAccessPage page{.number = number};
  for (std::size_t index = 0; index < lock::accesses_per_page; ++index) {
    decode_access(copies, index, now, page);
  }
  co_return page;
}

Task<Status> write_access_page(Executor& executor, disk::VirtualDisk& disk,
                               const StoredAccessPage& page, lock::LeaseNumber lease) {
  Bytes bytes(format::block_size);
  for (std::size_t index = 0; index < lock::accesses_per_page; ++index) {
    std::byte* const entry = &bytes[index * access_entry_size];
    const std::uint64_t inode = page.number * lock::accesses_per_page + index;
    store(entry, page.entries[index].time);
    store(entry + 8, page.entries[index].sets);
    store(entry + access_checksum_at, checksum_of_access({entry, access_entry_size}, inode));
  }
  const SharedBytes data(std::move(bytes));
  std::vector<Task<Status>> writes;
  for (const disk::Segment segment : access_segments) {
    const disk::Address to{segment, page.number * format::block_size};
    writes.push_back(disk.write(to, data, lease, disk::Durability::retain));
  }
  const std::vector<Status> written = co_await gather(executor, std::move(writes));
  co_return written.front() ? written.back() : written.front();
}

}  // namespace plumeria::lockd
