#include "virtual_disk/store/directory/overflow_files.h"

#include <algorithm>

#include "runtime/base/bytes.h"

namespace plumeria::stores {

using disk::Address;
using disk::Segment;

Result<OverflowFiles> OverflowFiles::decode(ByteView bytes) {
  Reader reader(bytes);
  OverflowFiles table(reader.get<std::uint64_t>());
  table.next_ = reader.get<std::uint64_t>();
  bool good =
      table.reach_ > 0 && table.reach_ <= disk::segment_limit && is_stand_in(Segment{table.next_});
  while (good && reader.left() > 0) {
    const auto segment = reader.get<Segment>();
    const auto start = reader.get<std::uint64_t>();
    const auto stand_in = reader.get<Segment>();
    good = !is_stand_in(segment) && start > 0 && start < disk::segment_limit &&
           start % table.reach_ == 0 && is_stand_in(stand_in) && raw(stand_in) < table.next_;
    table.parts_[segment][start] = stand_in;
  }
  if (!good || !reader.finished()) return fail(Errc::corrupt, "register far-parts");
  return table;
}

Bytes OverflowFiles::encode() const {
  Writer writer;
  writer.put(reach_);
  writer.put(next_);
  for (const auto& [segment, parts] : parts_) {
    for (const auto& [start, stand_in] : parts) {
      writer.put(segment);
      writer.put(start);
      writer.put(stand_in);
    }
  }
  return writer.take();
}

std::vector<OverflowFiles::Run> OverflowFiles::overflow_runs(Address from,
                                                             std::uint64_t end) const {
  std::vector<Run> found;
  const auto parts = parts_.find(from.segment);
  if (parts == parts_.end() || from.offset >= end) return found;
  for (auto part = parts->second.lower_bound(from.offset / reach_ * reach_);
       part != parts->second.end() && part->first < end; ++part) {
    const auto [start, stand_in] = *part;
    const std::uint64_t first = std::max(from.offset, start);
    found.push_back({first, std::min(end, start + reach_) - first, {stand_in, first - start}});
  }
  return found;
}

std::vector<OverflowFiles::Run> OverflowFiles::runs(Address from, std::uint64_t end) const {
  std::vector<Run> found = overflow_runs(from, end);
  if (from.offset < reach_) {
    found.insert(found.begin(), {from.offset, std::min(end, reach_) - from.offset, from});
  }
  return found;
}

bool OverflowFiles::covers(Address from, std::uint64_t end) const {
  return runs(from, end).size() == (end - 1) / reach_ - from.offset / reach_ + 1;
}

std::vector<Segment> OverflowFiles::visible(std::vector<Segment> with_files, Segment first,
                                            std::size_t limit) const {
  std::erase_if(with_files, [this](Segment one) { return is_stand_in(one) || has(one); });
  for (const auto& [segment, parts] : parts_) with_files.push_back(segment);
  std::sort(with_files.begin(), with_files.end());
  with_files.erase(with_files.begin(), std::ranges::lower_bound(with_files, first));
  if (with_files.size() > limit) with_files.resize(limit);
  return with_files;
}

void OverflowFiles::add(Address from, std::uint64_t end) {
  for (std::uint64_t start = std::max(from.offset / reach_ * reach_, reach_); start < end;
       start += reach_) {
    if (parts_[from.segment].emplace(start, Segment{next_}).second) ++next_;
  }
}

void OverflowFiles::remove_from(Address from) {
  auto& parts = parts_[from.segment];
  parts.erase(parts.lower_bound(from.offset), parts.end());
  if (parts.empty()) parts_.erase(from.segment);
}

}  // namespace plumeria::stores
