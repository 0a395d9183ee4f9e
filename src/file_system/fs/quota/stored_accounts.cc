#include "file_system/fs/quota/stored_accounts.h"

#include <algorithm>

namespace plumeria::fs {

Task<Result<StoredAccounts>> read_stored_accounts(disk::VirtualDisk& disk, const bool* is_stopped) {
  constexpr std::uint64_t size = format::block_size, blocks_per_read = 256;
  const disk::Segment segment{format::account_segment};
  StoredAccounts all;
  for (format::BlockId id{raw(segment), 0}; id.number < format::quota_id_limit;) {
    if (is_stopped != nullptr && *is_stopped) co_return fail(Errc::shut_down);
    // The account of id n is block n of a sparse segment. Its holes are skipped.
    CO_TRY(const auto extent, co_await disk.next_extent(segment, id.offset()));
    if (!extent) break;
    id.number = std::max(id.number, extent->offset / size);
    const std::uint64_t count = std::min(extent->length / size + 1, blocks_per_read);
    const disk::Address from{segment, id.offset()};
    if (is_stopped != nullptr && *is_stopped) co_return fail(Errc::shut_down);
    CO_TRY(const Bytes blocks, co_await disk.read(from, count * size));
    for (std::uint64_t i = 0; i < count; ++i, ++id.number) {
      const ByteView block = ByteView(blocks).subspan(i * size, size);
      if (!format::verify(block, id) || !format::check_account(block, id)) continue;
      const format::Account account = format::account_of(block);
      if (!account.is_vacant()) all.emplace(format::QuotaId{id.number}, account);
    }
  }
  co_return all;
}

}  // namespace plumeria::fs
