#include "file_system/cache/recorded_versions.h"

#include <algorithm>
#include <utility>

namespace plumeria::cache {

Task<Result<std::vector<std::uint64_t>>> RecordedVersions::read(format::BlockId first,
                                                                std::uint64_t count) {
  if (!disk_.traits().is_write_through) co_return co_await wal::read_versions(disk_, first, count);
  if (world_.clock.now() >= pages_expire_at_) {
    pages_.clear();
    pages_expire_at_ = world_.clock.now() + 1s;
  }
  std::vector<std::uint64_t> versions;
  for (format::BlockId id = first; versions.size() < count; ++id.number) {
    const std::uint64_t within = id.number % wal::versions_per_page;
    const format::BlockId page{id.segment, id.number - within};
    if (!pages_.contains(page)) {
      CO_TRY(auto entries, co_await wal::read_versions(disk_, page, wal::versions_per_page));
      pages_[page] = std::move(entries);
    }
    versions.push_back(pages_[page][within]);
  }
  co_return versions;
}

Task<Status> RecordedVersions::record(wal::Versions versions, Task<Status> writes) {
  if (disk_.traits().is_write_through) {
    CO_TRY_STATUS(co_await writes);
    for (const auto& [id, version] : versions) batch_[id] = version;
    co_return Status();
  }
  std::vector<Task<Status>> both;
  both.push_back(std::move(writes));
  both.push_back(wal::write_versions(world_.executor, disk_, std::move(versions), lease_));
  const std::vector<Status> results = co_await gather(world_.executor, std::move(both));
  co_return results.front();
}

Task<void> RecordedVersions::write_batch() {
  const Mutex::Guard guard = co_await writing_batch_.lock();
  wal::Versions batch = std::exchange(batch_, {});
  (void)co_await wal::raise_versions(world_.executor, disk_, std::move(batch), lease_);
}

}  // namespace plumeria::cache
