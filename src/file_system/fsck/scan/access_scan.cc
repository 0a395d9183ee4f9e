#include "file_system/fsck/scan/access_scan.h"

#include <absl/strings/str_cat.h>

#include <set>
#include <utility>

#include "lock_service/lockd/accesses/access_table.h"
#include "runtime/base/coro/async.h"

namespace plumeria::fsck {

Task<Result<std::vector<std::uint64_t>>> damaged_access_pages(World world, disk::VirtualDisk& disk,
                                                              StoreReader& reader) {
  constexpr std::size_t reads_at_once = 32;
  std::set<std::uint64_t> written;
  for (const disk::Segment segment : lockd::access_segments) {
    CO_TRY(const auto ranges, co_await reader.written_ranges(raw(segment)));
    for (const StoreReader::Range& range : ranges) {
      for (std::uint64_t page = range.first; page < range.end; ++page) written.insert(page);
    }
  }
  std::vector<std::uint64_t> damaged;
  for (auto next = written.begin(); next != written.end();) {
    std::vector<Task<Result<lockd::StoredAccessPage>>> reads;
    for (; next != written.end() && reads.size() < reads_at_once; ++next) {
      reads.push_back(lockd::read_access_page(world.executor, disk, *next, world.clock.wall()));
    }
    const auto pages = co_await gather(world.executor, std::move(reads));
    for (const Result<lockd::StoredAccessPage>& page : pages) {
      if (!page) co_return fail(page.error());
      if (page->is_damaged) damaged.push_back(page->number);
    }
  }
  co_return damaged;
}

std::string access_page_name(std::uint64_t page) {
  const std::uint64_t first = page * lock::accesses_per_page;
  return absl::StrCat("access times of inodes ", first, " to ",
                      first + lock::accesses_per_page - 1);
}

}  // namespace plumeria::fsck
