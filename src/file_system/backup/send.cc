#include "file_system/backup/send.h"

#include <absl/strings/str_cat.h>

#include <optional>
#include <utility>

#include "file_system/backup/compare.h"
#include "file_system/backup/missing_data.h"
#include "file_system/backup/pipeline.h"
#include "file_system/backup/redaction.h"
#include "file_system/backup/source_check.h"
#include "file_system/backup/unreadable_files.h"
#include "file_system/fsck/scan/data_scan.h"
#include "runtime/base/number.h"

namespace plumeria::backup {
namespace {

constexpr std::size_t reads_in_flight = 32;

// The header tells how much follows, so that the receiver can find out whether it has room.
class Sender {
 public:
  Sender(World world, StreamHeader header, Image& image, ByteSink& sink, SourceCheck& check,
         Progress progress)
      : executor_(world.executor),
        header_(std::move(header)),
        image_(image),
        sink_(sink),
        check_(check),
        progress_(std::move(progress)),
        redaction_(world, image),
        encoder_(!header_.revoked.empty()) {}

  // Goes by extents, and so counts blocks of zeros too, rather than read the whole store twice.
  Task<Status> send_all() {
    CO_TRY_STATUS(co_await redaction_.survey_all());
    CO_TRY(std::vector<disk::SegmentRange> ranges, co_await image_.whole_segments());
    CO_TRY(ranges, co_await list_extents(executor_, image_, joined(std::move(ranges))));
    CO_TRY(ranges, co_await redaction_.blocks_in_use(std::move(ranges)));
    for (const disk::SegmentRange& extent : ranges) {
      if (holds_contents(extent.segment)) header_.data.add(extent.segment, extent.length());
    }
    CO_TRY_STATUS(co_await begin());
    ChangeConsumer encode = [this](std::vector<Change> changes) { return add(std::move(changes)); };
    co_return co_await compare(executor_, nullptr, image_, std::move(encode));
  }

  Task<Status> send_differences(Image& base) {
    CO_TRY(const std::vector<Difference> all, co_await redaction_.differences_from(base));
    for (const Difference& one : all) {
      if (!one.is_hole) header_.data.add(one.range.segment, one.range.length());
    }
    Status status = co_await begin();
    Pipeline<Change> reads(executor_, reads_in_flight,
                           [this](Change change) { return add({std::move(change)}); });
    for (auto one = all.begin(); status && one != all.end(); ++one) {
      status = co_await reads.push(read_change(image_, *one));
    }
    co_return co_await reads.finish(status);
  }

  Task<Status> end() {
    encoder_.end();
    return write_encoded();
  }

 private:
  Task<Status> add(std::vector<Change> changes) {
    CO_TRY_STATUS(co_await check_.see(changes));
    CO_TRY(changes, co_await redaction_.apply(std::move(changes)));
    for (const Change& change : changes) {
      if (header_.base || !change.data.empty()) encoder_.add(change);
    }
    co_return co_await write_encoded();
  }

  Task<Status> begin() {
    encoder_.begin(header_);
    return write_encoded();
  }
  Task<Status> write_encoded() {
    std::vector<SharedBytes> parts = encoder_.take();
    if (!parts.empty()) CO_TRY_STATUS(co_await sink_.write(std::move(parts)));
    if (progress_) progress_(encoder_.size());
    co_return Status();
  }

  Executor& executor_;
  StreamHeader header_;
  Image& image_;
  ByteSink& sink_;
  SourceCheck& check_;
  const Progress progress_;
  Redaction redaction_;
  StreamEncoder encoder_;
};

// For a forced send. Reads everything that the stream will contain, and spoils the inode of each
// file that has unreadable or missing data. That takes a pass of its own, because a stream has the
// inodes before the data.
Task<Result<Unreadable>> spoil_unreadable_files(World world, Image* base, Image& image) {
  if (base == nullptr) {
    ChangeConsumer ignore = [](std::vector<Change>) { return Task<Status>::ready(); };
    CO_TRY_STATUS(co_await compare(world.executor, nullptr, image, std::move(ignore)));
  } else {
    Redaction redaction(world, image);
    CO_TRY_STATUS(co_await redaction.differences_from(*base));
  }
  CO_TRY(const Unreadable unreadable, co_await find_unreadable(world, image));
  for (const auto& file : unreadable.files) CO_TRY_STATUS(co_await image.spoil_inode(file.first));
  co_return unreadable;
}

}  // namespace

Task<Status> send(World world, disk::VirtualDisk& disk, ByteSink& sink, SendOptions options) {
  CO_TRY(const disk::Snapshot snapshot, co_await snapshot_named(disk, options.name));
  StreamHeader header;
  header.snapshot = SnapshotName{snapshot.name, snapshot.created};
  std::optional<Image> base;
  if (!options.since.empty()) {
    CO_TRY(const disk::Snapshot older, co_await snapshot_named(disk, options.since));
    if (older.id >= snapshot.id) {
      co_return fail_because(Errc::invalid, absl::StrCat("snapshot ", older.name,
                                                         " is not older than ", snapshot.name));
    }
    header.base = SnapshotName{older.name, older.created};
    base.emplace(disk, older.id, options.activity);
    CO_TRY_STATUS(co_await base->recover(world));
    base->tolerate(Image::Tolerance::pages);  // Unreadable pages of the base count as changed.
  }
  Image image(disk, snapshot.id, options.activity);
  CO_TRY_STATUS(co_await image.recover(world));
  image.tolerate(Image::Tolerance::segments);
  CO_TRY_STATUS(co_await check_index(world, image, base ? &*base : nullptr));
  header.superblock = image.superblock();
  header.superblock.is_redacted = true;
  header.revoked = image.revoked();
  CO_TRY(const auto missing, co_await find_missing_data(world, base ? &*base : nullptr, image));
  for (const disk::SegmentRange& range : missing)
    image.add_failure(range, fsck::missing_data_reason);
  if (!missing.empty() && !options.is_forced) {
    CO_TRY(const Unreadable lost, co_await find_unreadable(world, image));
    if (lost.any()) co_return fail(report_unreadable(lost, image));
  }
  Unreadable spoiled;
  if (options.is_forced) {
    CO_TRY(spoiled, co_await spoil_unreadable_files(world, base ? &*base : nullptr, image));
  }
  // The copy will differ from this snapshot. It gets another creation time, so that no later
  // incremental stream accepts it as its base.
  if (spoiled.any()) header.snapshot.created = WallTime{raw(snapshot.created) + 1};

  SourceCheck check(world.executor, image);
  Sender sender(world, std::move(header), image, sink, check, std::move(options.progress));
  Task<Status> sending = base ? sender.send_differences(*base) : sender.send_all();
  CO_TRY_STATUS(co_await sending);
  CO_TRY(const Unreadable unreadable, co_await find_unreadable(world, image));
  if (options.is_forced && unreadable != spoiled) {
    co_return fail_because(Errc::io, "further pages became unreadable meanwhile; send it again");
  }
  if (options.is_forced) CO_TRY_STATUS(co_await sender.end());
  if (unreadable.any()) co_return fail(report_unreadable(unreadable, image));
  CO_TRY_STATUS(check.conclude());
  if (!options.is_forced) CO_TRY_STATUS(co_await sender.end());
  co_return Status();
}

}  // namespace plumeria::backup
