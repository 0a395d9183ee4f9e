#include "file_system/fsck/scan/version_check.h"

#include <utility>
#include <vector>

#include "file_system/wal/log_reader.h"

namespace plumeria::fsck {

Task<Status> VersionCheck::read_some() {
  CO_TRY(const wal::Versions entries, co_await table_.next());
  for (const auto& [id, version] : entries) {
    const auto found = found_.find(id);
    if (found != found_.end() && found->second == version) {
      found_.erase(found);
    } else if (!unchecked_.contains(id)) {
      recorded_[id] = version;
    }
  }
  co_return Status();
}

Task<Status> VersionCheck::read_table_until(format::BlockId id) {
  while (!table_.has_passed(id)) CO_TRY_STATUS(co_await read_some());
  co_return Status();
}

Task<Status> VersionCheck::finish() {
  while (!table_.has_ended()) CO_TRY_STATUS(co_await read_some());
  const wal::Versions logs(recorded_.lower_bound({format::log_segment_base, 0}),
                           recorded_.lower_bound({format::orphan_segment_base, 0}));
  for (const auto& entry : logs) {
    const auto slot = static_cast<std::uint32_t>(entry.first.segment - format::log_segment_base);
    const Result<wal::LogState> log = co_await wal::read_log_header(disk_, slot);
    compare(entry.first, log && !log->other_damaged ? wal::log_version(log->header) : entry.second);
  }
  co_return Status();
}

void VersionCheck::see(format::BlockId id, ByteView block) {
  compare(id, format::version_of(block));
  // A block with a bad checksum has no version, and is reported for its checksum.
  if (found_.contains(id) && !format::verify(block, id)) {
    found_.erase(id);
    recorded_.erase(id);
    unchecked_.insert(id);
  }
}

void VersionCheck::compare(format::BlockId id, std::uint64_t version) {
  const auto entry = recorded_.find(id);
  if (entry != recorded_.end() && entry->second == version) {
    recorded_.erase(entry);
  } else {
    found_[id] = version;
  }
}

Task<Status> VersionCheck::see_all(StoreReader& reader) {
  const std::uint64_t base = format::orphan_segment_base;
  CO_TRY(auto segments, co_await reader.segments(base, base + format::slot_limit));
  for (auto one = format::alloc_group_segment; one <= format::directory_segment; ++one) {
    segments.push_back(one);
  }
  const auto visit = [this](format::BlockId id, ByteView block) { see(id, block); };
  const StoreReader::Pause read_table = [this](format::BlockId last) {
    return read_table_until(last);
  };
  for (const std::uint64_t segment : segments) {
    const bool is_of_inodes = segment == format::inode_segment;
    Task<Status> seeing = reader.each_block(segment, visit, is_of_inodes ? read_table : nullptr);
    CO_TRY_STATUS(co_await seeing);
  }
  CO_TRY_STATUS(co_await reader.each_quota_block(visit));
  co_return co_await finish();
}

std::map<format::BlockId, std::string> VersionCheck::lost_writes() const {
  std::map<format::BlockId, std::string> lost;
  for (const auto& [id, recorded] : recorded_) {
    const Status good = wal::check_version(id, found_.contains(id) ? found_.at(id) : 0, recorded);
    if (!good) lost.emplace(id, good.error().what);
  }
  return lost;
}

wal::Versions VersionCheck::corrections() const {
  wal::Versions right = found_;
  for (const auto& [id, recorded] : recorded_) right.try_emplace(id, 0);
  return right;
}

}  // namespace plumeria::fsck
