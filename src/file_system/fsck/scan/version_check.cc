#include "file_system/fsck/scan/version_check.h"

#include <utility>
#include <vector>

#include "file_system/wal/log_reader.h"

namespace plumeria::fsck {

Task<Status> VersionCheck::begin(disk::VirtualDisk& disk) {
  CO_TRY(recorded_, co_await wal::read_all_versions(disk));
  const wal::Versions logs(recorded_.lower_bound({format::log_segment_base, 0}),
                           recorded_.lower_bound({format::orphan_segment_base, 0}));
  for (const auto& entry : logs) {
    const auto slot = static_cast<std::uint32_t>(entry.first.segment - format::log_segment_base);
    const Result<wal::LogState> log = co_await wal::read_log_header(disk, slot);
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
  for (const std::uint64_t segment : segments) {
    CO_TRY_STATUS(co_await reader.each_block(segment, visit));
  }
  co_return co_await reader.each_quota_block(visit);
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
