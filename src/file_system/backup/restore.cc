#include "file_system/backup/restore.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <functional>
#include <utility>

#include "file_system/backup/compare.h"
#include "file_system/backup/missing_data.h"
#include "file_system/fsck/scan/superblocks.h"
#include "lock_service/lockd/election/term.h"
#include "runtime/base/checksum.h"
#include "runtime/base/log/log.h"
#include "virtual_disk/disk/keeps_index.h"

namespace plumeria::backup {
namespace {

// A directory store with snapshots syncs twice for each round of first writes, and a pool waits for
// its OSDs. Both serve many writes in the time of one.
constexpr std::size_t writes_in_flight = 64;

// The holes of a stream that has arrived (docs/reference/format.md, "Restore mark").
constexpr disk::SegmentRange hole_list{disk::Segment{7}, 0, disk::segment_limit};

Change data_at(disk::Address to, SharedBytes data) {
  return {{to.segment, to.offset, to.offset + data.size()}, std::move(data)};
}

Task<Result<std::monostate>> as_result(Task<Status> task) {
  CO_TRY_STATUS(co_await task);
  co_return std::monostate();
}

void warn_of_live_leases(const lock::View& view) {
  for (const lock::LeaseRecord& record : view.leases) {
    if (record.state != lock::LeaseState::live || record.is_server || record.in_process) continue;
    log_warning(absl::StrCat("lease ", raw(record.lease), " of ", record.label,
                             " is ended; if that is a mount which still runs, unmount it"));
  }
}

}  // namespace

Restore::Restore(World world, disk::VirtualDisk& disk, RestoreOptions options)
    : world_(world),
      disk_(disk),
      options_(std::move(options)),
      claim_(world, disk),
      writes_(world.executor, writes_in_flight,
              [](std::monostate) { return Task<Status>::ready(); }) {}

Task<Status> Restore::check_unused() {
  if (options_.is_shared) {
    CO_TRY(use_, co_await fsck::observe_use(world_, disk_));
    co_return fsck::refuse_if_in_use(use_);
  }
  CO_TRY(const lockd::Sighting seen, co_await lockd::read_view(disk_));
  use_.view = seen.view;
  co_return Status();
}

Status Restore::revoke(std::vector<CertificateId> certificates) {
  revoked_ = std::move(certificates);
  std::vector<CertificateId> all = use_.view.revoked;
  add_revoked(all, revoked_);
  if (all.size() <= lock::revoked_max) return {};
  return fail_because(
      Errc::invalid,
      absl::StrCat("the stream and the store have revoked ", all.size(), " certificates, and ",
                   lock::revoked_max, " are the limit; send a full stream to a new store"));
}

Task<Status> Restore::plan(Goal goal, bool is_repair) {
  goal_ = std::move(goal);
  is_repair_ = is_repair;
  if (goal_.snapshot != nullptr) {
    Image present(disk_, disk::SnapshotId::none);
    present.tolerate(Image::Tolerance::segments);
    CO_TRY_STATUS(co_await check_index(world_, *goal_.snapshot, &present));
  }
  CO_TRY(plan_, co_await make_plan(world_.executor, disk_, goal_));
  co_return is_repair ? Status() : plan_.check_room();
}

// Until the mark is set, a crash leaves the other leases in the view, and the next server replays
// their logs. From then on those logs must not count any more.
Task<Status> Restore::begin(disk::RestoreMark mark) {
  Task<Status> taking =
      options_.is_shared ? claim_.take(use_, options_.label) : claim_.take_alone();
  CO_TRY_STATUS(co_await taking);
  warn_of_live_leases(use_.view);
  // The plan has missed what a stalled process has written before its fence, and what the index has
  // lacked.
  const bool is_outdated = options_.is_shared && !use_.view.leases.empty();
  if (is_outdated) forget_changes();
  CO_TRY(const bool was_repaired, co_await repair_index());
  if ((is_outdated || was_repaired) && !mark.arrival)
    CO_TRY_STATUS(co_await plan(goal_, is_repair_));
  // A server looks for a forgotten reserve only if the register exists.
  CO_TRY(const disk::Register before, co_await disk_.read_register(disk::restore_register));
  if (before.version == 0) {
    CO_TRY_STATUS(co_await disk::write_restore_mark(disk_, std::nullopt, claim_.lease()));
  }
  reserve_.emplace(disk_, claim_.lease());
  // A first receive fills its reserve only under the mark. Otherwise a crash would leave a disk
  // that is neither empty nor half restored.
  Task<Status> filling = goal_.snapshot != nullptr ? fill_reserve() : reserve_->fill(0, 0);
  CO_TRY_STATUS(co_await filling);
  if (!is_repair_ && disk_.traits().reserves_space) {  // Others may have taken space meanwhile.
    CO_TRY(const disk::Usage usage, co_await disk_.usage());
    plan_.available = reserve_->size() + usage.available;
    CO_TRY_STATUS(plan_.check_room());
  }
  mark_ = std::move(mark);
  CO_TRY_STATUS(co_await disk::write_restore_mark(disk_, mark_, claim_.lease()));
  co_return co_await end_other_leases();
}

// Returns whether the index of the live disk has lacked anything.
Task<Result<bool>> Restore::repair_index() {
  if (goal_.snapshot != nullptr) {
    Image present(disk_, disk::SnapshotId::none);
    present.tolerate(Image::Tolerance::segments);
    CO_TRY(const std::vector<disk::Segment> unindexed,
           co_await find_unindexed(world_, present, goal_.snapshot, goal_.superblock.geometry));
    if (unindexed.empty()) co_return false;
  }
  forget_changes();
  CO_TRY(const auto entered, co_await disk::repair_index(disk_, claim_.lease()));
  co_return !entered.empty();
}

void Restore::forget_changes() {
  if (goal_.snapshot != nullptr) goal_.snapshot->forget_changes();
}

Task<Status> Restore::fill_reserve() {
  return reserve_->fill(plan_.cost + plan_.margin + plan_.kept_back, plan_.incoming);
}

Task<Status> Restore::end_other_leases() {
  // A first receive makes a new store, which gets the release that mkfs would give it.
  const ReleaseNumber release =
      mark_.base.empty() && !mark_.arrival ? own_release : ReleaseNumber::older;
  std::function<void(lock::View&)> keep_own = [this, release](lock::View& view) {
    const lock::LeaseNumber own = claim_.lease();
    add_revoked(view.revoked, revoked_);
    view.release = std::max(view.release, release);
    std::erase_if(view.leases, [own](const lock::LeaseRecord& one) { return one.lease != own; });
  };
  return claim_.change(std::move(keep_own));
}

// The holes come first, because what has filled the disk may be among the things that are to go.
Task<Status> Restore::carry_out() {
  mark_.arrival.reset();
  CO_TRY_STATUS(co_await give_up_short_files());
  forget_changes();
  CO_TRY_STATUS(co_await make_holes(std::move(plan_.holes)));
  const bool undoes_first_receive = is_repair_ && goal_.snapshot == nullptr;  // Nothing follows.
  Task<Status> sizing = undoes_first_receive ? reserve_->advance(reserve_->size()) : fill_reserve();
  CO_TRY_STATUS(co_await sizing);
  Status status = co_await put_superblock();
  for (auto one = plan_.writes.begin(); status && one != plan_.writes.end(); ++one) {
    status = co_await push(copy(*one));
  }
  co_return co_await writes_.finish(status);
}

// Changes the plan of a rollback so that each host file that is too short in the snapshot ends
// where its loss begins. A snapshot of a directory store shares its unchanged bytes with the live
// host file. If that file was cut, a write behind its end would lengthen it again, and the lost
// bytes would then read as zeros in the snapshot too.
Task<Status> Restore::give_up_short_files() {
  if (goal_.snapshot == nullptr || disk_.traits().is_write_through) co_return Status();
  CO_TRY(const std::vector<disk::SegmentRange> lost,
         co_await find_short_files(world_, disk_, *goal_.snapshot));
  for (const disk::SegmentRange& range : lost) {
    for (Plan::Write& one : plan_.writes) {
      if (one.range.segment == range.segment) one.range.end = std::min(one.range.end, range.offset);
    }
    std::erase_if(plan_.writes, [](const auto& one) { return one.range.end <= one.range.offset; });
    plan_.holes.push_back({range.segment, range.offset, disk::segment_limit});
  }
  co_return Status();
}

Task<Status> Restore::put_superblock() {
  CO_TRY(const std::vector<format::BlockId> differing,
         co_await fsck::damaged_superblocks(disk_, goal_.superblock));
  if (differing.empty()) co_return Status();
  const SharedBytes block(format::encode_superblock(goal_.superblock));
  for (const format::BlockId id : differing) {
    const disk::Address to{disk::Segment{id.segment}, id.offset()};
    CO_TRY_STATUS(co_await write_reserved(data_at(to, block)));
  }
  co_return co_await disk_.flush();
}

Task<Status> Restore::apply(StreamReader& stream) {
  std::vector<disk::SegmentRange> holes;
  const Status pushed = co_await push_rest_of(stream, holes);
  CO_TRY_STATUS(co_await writes_.finish(pushed));
  mark_.arrival = disk::Arrival{.created = stream.header().snapshot.created};
  if (!holes.empty()) CO_TRY_STATUS(co_await save_holes(std::move(holes)));
  co_return co_await disk_.flush();
}

Task<Status> Restore::push_rest_of(StreamReader& stream, std::vector<disk::SegmentRange>& holes) {
  for (bool follows_inodes = false;;) {
    CO_TRY(std::optional<Change> change, co_await stream.next());
    if (!change) co_return Status();
    const bool is_of_inodes = change->range.segment == all_inodes.segment;
    // A write behind lost data could hide their loss, so all inodes are checked first.
    if (std::exchange(follows_inodes, is_of_inodes) && !is_of_inodes) {
      CO_TRY_STATUS(co_await writes_.finish(Status()));
    }
    if (change->data.empty()) {
      holes.push_back(change->range);
    } else if (is_of_inodes && goal_.snapshot != nullptr) {
      CO_TRY_STATUS(co_await push(write_inodes(*std::move(change))));
    } else {
      CO_TRY_STATUS(co_await push(write(*std::move(change), disk::Durability::retain)));
    }
  }
}

Task<Status> Restore::write_inodes(Change change) {
  CO_TRY_STATUS(co_await check_nothing_lost(world_, *goal_.snapshot, change));
  co_return co_await write(std::move(change), disk::Durability::retain);
}

Task<Status> Restore::save_holes(std::vector<disk::SegmentRange> holes) {
  Writer writer;
  for (const disk::SegmentRange& hole : holes) {
    writer.put(hole.segment);
    writer.put(hole.offset);
    writer.put(hole.end);
  }
  writer.put(checksum(writer.view()));
  const SharedBytes list(writer.take());
  mark_.arrival->holes_size = list.size();
  for (disk::Address to = hole_list.start(); to.offset < list.size();
       to.offset += change_data_max) {
    const SharedBytes part =
        list.slice(to.offset, std::min(change_data_max, list.size() - to.offset));
    CO_TRY_STATUS(co_await disk_.write(to, part, claim_.lease(), disk::Durability::retain));
  }
  co_return Status();
}

Task<Status> Restore::make_saved_holes() {
  const Error damage{Errc::corrupt, absl::StrCat("the list of holes of ", mark_.target,
                                                 " (roll back to another snapshot)")};
  Bytes list;
  while (const std::uint64_t left = mark_.arrival->holes_size - list.size()) {
    const disk::Address from{hole_list.segment, list.size()};
    CO_TRY(const Bytes part, co_await disk_.read(from, std::min(change_data_max, left)));
    if (part.size() < 8 || all_zero(part)) co_return fail(damage);
    list.insert(list.end(), part.begin(), part.end());
  }
  const ByteView body = ByteView(list).first(list.size() - 8);
  if (load<std::uint64_t>(&list[body.size()]) != checksum(body)) co_return fail(damage);
  std::vector<disk::SegmentRange> holes;
  for (Reader reader(body); reader.left() > 0;) {
    holes.push_back(
        {reader.get<disk::Segment>(), reader.get<std::uint64_t>(), reader.get<std::uint64_t>()});
    if (!reader.ok() || holes.back().offset >= holes.back().end) co_return fail(damage);
  }
  CO_TRY_STATUS(co_await make_holes(std::move(holes)));
  CO_TRY_STATUS(co_await disk_.flush());
  mark_.arrival->holes_size = 0;
  co_return co_await disk::write_restore_mark(disk_, mark_, claim_.lease());
}

// Whole segments go first. A smaller hole needs space for a moment, if a snapshot keeps its bytes.
Task<Status> Restore::make_holes(std::vector<disk::SegmentRange> holes) {
  for (const bool whole : {true, false}) {
    Status status;
    for (auto hole = holes.begin(); status && hole != holes.end(); ++hole) {
      const Change change{*hole, {}};
      if ((hole->length() == disk::segment_limit) != whole) continue;
      status = co_await push(write_reserved(change));
    }
    CO_TRY_STATUS(co_await writes_.finish(status));
  }
  co_return Status();
}

Task<Status> Restore::finish() {
  if (mark_.arrival) {
    // From here on the repair goes forward, because it would take space to fill the holes again.
    CO_TRY_STATUS(co_await disk::write_restore_mark(disk_, mark_, claim_.lease()));
    if (mark_.arrival->holes_size > 0) CO_TRY_STATUS(co_await make_saved_holes());
  }
  CO_TRY_STATUS(co_await make_holes(std::vector(1, hole_list)));
  CO_TRY_STATUS(co_await write_missing_ends());
  CO_TRY_STATUS(co_await disk_.flush());
  if (mark_.arrival) {
    Attempt create = [this] { return create_snapshot(); };
    CO_TRY_STATUS(co_await with_reserve(change_data_max, std::move(create)));
  }
  co_return co_await disk::write_restore_mark(disk_, std::nullopt, claim_.lease());
}

Task<Status> Restore::write_missing_ends() {
  forget_changes();
  Image* origin = goal_.snapshot;
  std::optional<Image> base;
  if (origin == nullptr && !mark_.base.empty()) {  // A rollback finishes an incremental receive.
    CO_TRY(const disk::Snapshot snapshot, co_await snapshot_named(disk_, mark_.base));
    origin = &base.emplace(disk_, snapshot.id, activity());
    CO_TRY_STATUS(co_await origin->recover(world_));
  }
  // Nothing more is copied from the origin, so its damage must not keep the restore from ending.
  if (origin != nullptr) origin->tolerate(Image::Tolerance::segments);
  CO_TRY(const std::vector<Change> ends, co_await find_missing_ends(world_, disk_, origin));
  Status status;
  for (auto end = ends.begin(); status && end != ends.end(); ++end) {
    status = co_await push(write_reserved(*end));
  }
  co_return co_await writes_.finish(status);
}

Task<Status> Restore::create_snapshot() {
  CO_TRY_STATUS(
      co_await disk_.create_snapshot(mark_.target, mark_.arrival->created, claim_.lease()));
  co_return Status();
}

Task<Status> Restore::release(Status outcome) {
  if (reserve_) {
    const Result<std::uint64_t> whole = co_await disk::check_not_half_restored(disk_);
    // If this fails, the next server does it.
    if (whole) (void)co_await disk::drop_restore_reserve(disk_, claim_.lease());
  }
  const Status released = co_await claim_.release();
  co_return outcome ? released : outcome;
}

Task<Status> Restore::copy(Plan::Write planned) {
  const Difference difference{planned.range};
  CO_TRY(Change change, co_await read_change(*goal_.snapshot, difference));
  CO_TRY_STATUS(co_await write_reserved(std::move(change)));
  co_return co_await reserve_->spend(planned.cost);
}

// A pool reserves nothing. It takes the writes of a replay even when it is full, though, and these
// are of that kind: their bytes are durable elsewhere, and are written again after a crash.
Task<Status> Restore::write_reserved(Change change) {
  return with_reserve(change.data.size() + format::block_size,
                      [this, change] { return write(change, disk::Durability::logged); });
}

// Frees `bytes` of the reserve, and then ever more, for as long as the attempt finds no space.
Task<Status> Restore::with_reserve(std::uint64_t bytes, Attempt attempt) {
  for (;; bytes *= 2) {
    const bool is_last = reserve_->size() == 0;
    const Status done = co_await attempt();
    if (done || done.error().code != Errc::no_space || is_last) co_return done;
    CO_TRY_STATUS(co_await reserve_->advance(bytes));
  }
}

Task<Status> Restore::write(Change change, disk::Durability durability) {
  const disk::SegmentRange range = change.range;
  // Only a discard beyond the last possible byte removes a segment.
  const std::uint64_t length =
      range.end == disk::segment_limit ? ~std::uint64_t{0} : range.length();
  Task<Status> writing = change.data.empty()
                             ? disk_.discard(range.start(), length, claim_.lease())
                             : disk_.write(range.start(), change.data, claim_.lease(), durability);
  CO_TRY_STATUS(co_await writing);
  bytes_written_ += change.data.size();
  if (options_.progress) options_.progress(bytes_written_);
  co_return Status();
}

Task<Status> Restore::push(Task<Status> writing) {
  return writes_.push(as_result(std::move(writing)));
}

}  // namespace plumeria::backup
