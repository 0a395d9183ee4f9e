#include "file_system/backup/compare.h"

#include <algorithm>
#include <cstring>
#include <optional>
#include <utility>

#include "file_system/backup/pipeline.h"

namespace plumeria::backup {

using disk::SegmentRange;

namespace {

using Ranges = std::vector<SegmentRange>;

constexpr std::size_t segments_in_flight = 32, chunks_in_flight = 32;

// A range in which each image is either a hole throughout, or has to be read.
struct Stretch {
  SegmentRange range;
  bool reads_from = false, reads_to = false;
};
using Stretches = std::vector<Stretch>;

bool contains(const Ranges& ranges, std::uint64_t offset) {
  const auto found = std::ranges::upper_bound(ranges, offset, {}, &SegmentRange::end);
  return found != ranges.end() && found->offset <= offset;
}

// Cuts the extents that two images have in a segment wherever one of them begins or ends.
void add_stretches(disk::Segment segment, const Ranges& from, const Ranges& to, Stretches& all) {
  std::vector<std::uint64_t> cuts;
  for (const Ranges* extents : {&from, &to}) {
    for (const SegmentRange& extent : *extents) {
      cuts.push_back(extent.offset);
      cuts.push_back(extent.end);
    }
  }
  std::sort(cuts.begin(), cuts.end());
  for (std::size_t i = 0; i + 1 < cuts.size(); ++i) {
    const Stretch one{
        {segment, cuts[i], cuts[i + 1]}, contains(from, cuts[i]), contains(to, cuts[i])};
    if (one.range.length() > 0 && (one.reads_from || one.reads_to)) all.push_back(one);
  }
}

// `before` is empty if the range was a hole, and nothing if every block counts as changed.
std::vector<Change> differing_blocks(SegmentRange range, std::optional<ByteView> before,
                                     const SharedBytes& after) {
  enum class Block { same, zeros, data };
  const auto classify = [&](std::uint64_t at) {
    const ByteView block =
        after.view().subspan(at, std::min(format::block_size, after.size() - at));
    const bool is_zeros = all_zero(block);
    const bool is_same =
        before &&
        (before->empty() ? is_zeros : std::memcmp(&(*before)[at], block.data(), block.size()) == 0);
    return is_same ? Block::same : is_zeros ? Block::zeros : Block::data;
  };
  std::vector<Change> changes;
  for (std::uint64_t begin = 0, end = 0; begin < after.size(); begin = end) {
    const Block kind = classify(begin);
    do {
      end = std::min<std::uint64_t>(end + format::block_size, after.size());
    } while (end < after.size() && classify(end) == kind);
    if (kind == Block::same) continue;
    changes.push_back({{range.segment, range.offset + begin, range.offset + end},
                       kind == Block::data ? after.slice(begin, end - begin) : SharedBytes()});
  }
  return changes;
}

// Two stages: the first finds the extents of segments, and the second reads them in chunks.
class Comparison {
 public:
  Comparison(Executor& executor, Image* from, Image& to, ChangeConsumer consumer)
      : executor_(executor),
        from_(from),
        to_(to),
        chunks_(executor, chunks_in_flight, std::move(consumer)),
        segments_(executor, segments_in_flight,
                  [this](Stretches stretches) { return push_chunks(std::move(stretches)); }) {}

  // Requires: `ranges` came from joined().
  Task<Status> run(Ranges ranges) {
    Status status;
    for (auto first = ranges.begin(); status && first != ranges.end();) {
      const auto end =
          std::ranges::upper_bound(first, ranges.end(), first->segment, {}, &SegmentRange::segment);
      Ranges of_segment(std::exchange(first, end), end);
      status = co_await segments_.push(stretches_of(std::move(of_segment)));
    }
    status = co_await segments_.finish(status);
    co_return co_await chunks_.finish(status);
  }

 private:
  // Requires: all `ranges` are of one segment.
  Task<Result<Stretches>> stretches_of(Ranges ranges) {
    const disk::Segment segment = ranges.front().segment;
    if (from_ != nullptr) {
      CO_TRY(const bool remains, co_await to_.has_extents(segment));
      if (!remains) co_return co_await removal_of(ranges.front().start());
    }
    Stretches stretches;
    for (const SegmentRange& range : ranges) {
      // To read a short range costs less than to ask for its extents.
      if (from_ != nullptr && range.length() <= change_data_max) {
        stretches.push_back({range, true, true});
        continue;
      }
      CO_TRY(const Ranges after, co_await to_.extents(executor_, range));
      Ranges before;
      if (from_ != nullptr) {
        CO_TRY(before, co_await from_->extents(executor_, range));
      }
      add_stretches(segment, before, after, stretches);
    }
    co_return stretches;
  }

  // A segment is discarded as a whole, or else a store would go on listing it. On the live disk it
  // may have preallocated space, which no extent shows. If it has only a hole in a snapshot, a copy
  // of that snapshot may still have it, for the end of a file (backup/missing_data.h).
  Task<Result<Stretches>> removal_of(disk::Address changed) {
    bool exists = from_->is_live();
    if (!exists) {
      CO_TRY(exists, co_await from_->may_have_segment(changed));
    }
    Stretches stretches;
    if (exists) stretches.push_back({{changed.segment, 0, disk::segment_limit}, true, false});
    co_return stretches;
  }

  Task<Status> push_chunks(Stretches stretches) {
    for (const Stretch& stretch : stretches) {
      const std::uint64_t step = stretch.reads_to ? change_data_max : stretch.range.length();
      for (std::uint64_t at = stretch.range.offset; at < stretch.range.end; at += step) {
        Stretch chunk = stretch;
        chunk.range.offset = at;
        chunk.range.end = std::min(at + step, stretch.range.end);
        CO_TRY_STATUS(co_await chunks_.push(changes_in(chunk)));
      }
    }
    co_return Status();
  }

  Task<Result<std::vector<Change>>> changes_in(Stretch chunk) {
    if (!chunk.reads_to) {
      std::vector<Change> hole(1);
      hole.front().range = chunk.range;
      co_return hole;
    }
    Bytes before;
    if (chunk.reads_from) {
      CO_TRY(before, co_await from_->read(chunk.range));
    }
    CO_TRY(Bytes after, co_await to_.read(chunk.range));
    co_return differing_blocks(chunk.range, ByteView(before), SharedBytes(std::move(after)));
  }

  Executor& executor_;
  Image* const from_;
  Image& to_;
  Pipeline<std::vector<Change>> chunks_;
  Pipeline<Stretches> segments_;
};

}  // namespace

Task<Result<Ranges>> list_all_changes(Image& one, Image& other) {
  const bool is_older = other.is_live() || (!one.is_live() && one.id() < other.id());
  Image& older = is_older ? one : other;
  CO_TRY(Ranges all, co_await older.changes_until(is_older ? other.id() : one.id()));
  all.insert(all.end(), one.replayed().begin(), one.replayed().end());
  all.insert(all.end(), other.replayed().begin(), other.replayed().end());
  co_return all;
}

Task<Status> compare(Executor& executor, Image* from, Image& to, ChangeConsumer consumer) {
  Task<Result<Ranges>> listing =
      from == nullptr ? to.whole_segments() : list_all_changes(*from, to);
  CO_TRY(Ranges ranges, co_await listing);
  std::erase_if(ranges, [](const SegmentRange& range) { return !holds_contents(range.segment); });
  Comparison comparison(executor, from, to, std::move(consumer));
  co_return co_await comparison.run(joined(std::move(ranges)));
}

Task<Result<std::vector<Difference>>> list_differences(Executor& executor, Image& from, Image& to) {
  std::vector<Difference> all;
  ChangeConsumer note = [&all](std::vector<Change> changes) {
    for (const Change& change : changes) all.push_back({change.range, change.data.empty()});
    return Task<Status>::ready();
  };
  CO_TRY_STATUS(co_await compare(executor, &from, to, std::move(note)));
  co_return all;
}

Task<Result<Change>> read_change(Image& to, Difference difference) {
  Change change;
  change.range = difference.range;
  if (difference.is_hole) co_return change;
  CO_TRY(Bytes bytes, co_await to.read(difference.range));
  change.data = SharedBytes(std::move(bytes));
  co_return change;
}

Task<Result<Ranges>> list_extents(Executor& executor, Image& image, Ranges ranges) {
  Ranges all;
  Pipeline<Ranges> listings(executor, segments_in_flight, [&all](Ranges some) {
    all.insert(all.end(), some.begin(), some.end());
    return Task<Status>::ready();
  });
  Status status;
  for (auto range = ranges.begin(); status && range != ranges.end(); ++range) {
    status = co_await listings.push(image.extents(executor, *range));
  }
  CO_TRY_STATUS(co_await listings.finish(status));
  co_return all;
}

Task<Status> read_data(Executor& executor, Image& image, Ranges ranges, ChangeConsumer consumer) {
  Comparison comparison(executor, nullptr, image, std::move(consumer));
  co_return co_await comparison.run(joined(std::move(ranges)));
}

std::vector<Change> data_and_holes(SegmentRange range, const SharedBytes& bytes) {
  return differing_blocks(range, std::nullopt, bytes);
}

Task<Status> visit_inodes(World world, Image& image, format::Geometry geometry, Ranges ranges,
                          InodeVisitor visit) {
  CO_TRY(ranges, co_await list_extents(world.executor, image, ranges));
  Pipeline<Change> reads(world.executor, chunks_in_flight, [&](Change part) {
    format::BlockId id{format::inode_segment, part.range.offset / geometry.inode_size};
    const Bytes blocks = geometry.unpack(id.segment, to_bytes(part.data.view()));
    for (std::size_t at = 0; at < blocks.size(); at += format::block_size, ++id.number) {
      visit(id, ByteView(blocks).subspan(at, format::block_size));
    }
    return Task<Status>::ready();
  });
  Status status;
  for (const SegmentRange& range : ranges) {
    for (std::uint64_t at = range.offset; status && at < range.end; at += change_data_max) {
      const Difference part{{range.segment, at, std::min(range.end, at + change_data_max)}};
      if (part.range.length() % format::block_size != 0) break;  // the very end of the segment
      status = co_await reads.push(read_change(image, part));
    }
  }
  co_return co_await reads.finish(status);
}

}  // namespace plumeria::backup
