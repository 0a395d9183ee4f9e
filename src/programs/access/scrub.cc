#include "programs/access/scrub.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <tuple>
#include <utility>

#include "node/mount/snapshot.h"
#include "programs/access/snapshot_series.h"
#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/async.h"
#include "runtime/os/file/host_directory.h"
#include "runtime/os/process/this_process.h"
#include "virtual_disk/disk/restore_mark.h"
#include "virtual_disk/disk/snapshot_name.h"
#include "virtual_disk/disk/space.h"

namespace plumeria::access {
namespace {

constexpr Duration scrub_space_interval = 25ms;
constexpr Duration prompt_refusal_max = 500ms;  // half of a lock server's deadline for a try
// The position is recorded after a tenth of the time so far, within these bounds.
constexpr Duration position_interval_min = 2s, position_interval_max = 5min;
// After a longer pause a scrub begins anew, because its result would be about long ago.
constexpr Duration position_age_max = 35 * 24h;

// A lock of programs, or a lock on the directory if the store has no lock service. The acts of a
// Store block, so another thread renews the lease.
class ScrubLock {
 public:
  ~ScrubLock() {
    if (pin_) runtime_.executor.stop();
    runtime_.pool.wait_until_idle();
    pin_.drop();
    if (has_lease_) (void)runtime_.run(visit_->end());
    if (link_) (void)runtime_.run(link_->stop());
  }

  Status take(Store& store) {
    const Status taken = try_to_take(store);
    if (taken || taken.error().code != Errc::again) return taken;
    return fail_because(Errc::in_use, "another scrub of " + store.name() + " is running");
  }

 private:
  Status try_to_take(Store& store) {
    const Location::Kind kind = store.location().kind;
    if (kind == Location::Kind::directory || kind == Location::Kind::mounted) {
      TRY(directory_, os::try_lock_directory(store.name() + "/segments"));
      return {};
    }
    TRY(link_, store.join(runtime_, {}));
    visit_.emplace(runtime_.world(), link_->disk(), link_->transport(), link_->lock_server(),
                   os::process_label("scrub"), /*has_log=*/false);
    TRY_STATUS(runtime_.run(visit_->begin(store.context().server_timeout)));
    has_lease_ = true;
    TRY(pin_, acquire_unless_in_use(visit_->clerk()));
    runtime_.pool.submit([this] { runtime_.executor.run(); }, {});
    return {};
  }

  // A holder that lives refuses a try at once. For one that was killed the lock server does, after
  // its deadline, until the holder's lease has run out.
  Result<clerk::Pin> acquire_unless_in_use(clerk::Clerk& clerk) {
    const TimePoint last = runtime_.executor.now() + 3 * clerk.join_result().lease_duration;
    for (;;) {
      const TimePoint asked = runtime_.executor.now();
      const lock::LockName name = clerk.program_lock(lock::scrub_name());
      Result<clerk::Pin> pin = runtime_.run(clerk.try_acquire(name, lock::Mode::exclusive));
      if (pin || runtime_.executor.now() - asked < prompt_refusal_max || asked > last) return pin;
    }
  }

  os::FileDescriptor directory_;
  Runtime runtime_;
  std::unique_ptr<Link> link_;
  std::optional<mount::Visit> visit_;
  bool has_lease_ = false;
  clerk::Pin pin_;
};

// One check, which ends early at a signal, when space runs short, or when the store is silent. It
// does not wait for the reads in flight then.
class ScrubRun final : public fsck::Observer {
 public:
  ScrubRun(Store& store, bool restarts) : store_(store), restarts_(restarts) {}

  Status open(Purpose purpose) {
    TRY(open_, store_.open(runtime_, purpose));
    // Either call also tells a client without rights why it is refused.
    if (purpose == Purpose::read) {
      TRY_STATUS(runtime_.run(disk::check_not_half_restored(open_->disk())));
    } else {
      TRY_STATUS(runtime_.run(open_->disk().usage()));
    }
    return {};
  }

  Status check_room_for_snapshot() {
    TRY_STATUS(runtime_.run(available_above(0)));
    return {};
  }

  Result<ScrubOutcome> check(fsck::Options options) {
    begun_ = runtime_.executor.now();
    record_at_ = options.snapshot == disk::SnapshotId::none ? TimePoint::max()
                                                            : begun_ + position_interval_min;
    shown_ = std::exchange(options.observer, this);
    go_on_from_record(*options.scrub);
    runtime_.wind_up_at_signal([this] { end(fail_because(Errc::interrupted, "stopped")); });
    Result<fsck::Report> report = runtime_.run(check_until_ended(options));
    runtime_.signals.let_through();
    runtime_.pool.wait_until_idle();  // A position must not be recorded after the result.
    TRY_STATUS(report);
    admin::ScrubResult result{.finished = runtime_.executor.wall(),
                              .duration = duration(),
                              .files = report->files,
                              .unreadable = report->unreadable.size(),
                              .damaged = report->problem_count};
    if (options.scrub->reads_data) result.bytes = report->data_bytes;
    result.unfinished = other_position_;
    result.has_checksums = open_->disk().traits().has_checksums;
    (void)runtime_.run(open_->close(/*has_failed=*/false));
    return ScrubOutcome{*std::move(report), result};
  }

  // The last result with this scrub's position, unless that is recorded already.
  std::optional<admin::ScrubResult> take_position() {
    if (!std::exchange(has_advanced_, false) || other_position_) return std::nullopt;
    record_.unfinished->updated = runtime_.executor.wall();
    record_.unfinished->duration = duration();
    return record_;
  }

 private:
  // A record that cannot be read only makes the scrub begin at the beginning.
  void go_on_from_record(fsck::ScrubOptions& options) {
    const auto found = runtime_.run(admin::read_scrub_result(open_->disk()));
    if (found && *found) record_ = **found;
    std::optional<admin::UnfinishedScrub>& last = record_.unfinished;
    const WallTime now = runtime_.executor.wall();
    if (last && raw(last->updated) < raw(now) - position_age_max.count()) last.reset();
    if (last && last->reads_data && !options.reads_data) other_position_ = last;
    if (!last || restarts_ || last->reads_data != options.reads_data) {
      last = admin::UnfinishedScrub{.reads_data = options.reads_data};
      return;
    }
    std::ranges::sort(last->unreadable);
    options.from = {last->inode, last->offset, last->bytes, last->unreadable};
    duration_before_ = last->duration;
    store_.context().tell(
        absl::StrCat("the scrub goes on where the last one has stopped, at inode ", last->inode,
                     "; --restart would begin anew"));
  }

  Duration duration() const { return duration_before_ + (runtime_.executor.now() - begun_); }

  void progress(std::string_view phase, std::uint64_t done) override {
    if (shown_ != nullptr) shown_->progress(phase, done);
  }
  void data_progress(std::uint64_t done, std::uint64_t total) override {
    record_.unfinished->bytes_total = total;
    if (shown_ != nullptr) shown_->data_progress(done, total);
  }
  bool wants_end() override { return false; }
  void reached(const fsck::ScrubPosition& position) override {
    admin::UnfinishedScrub& now = *record_.unfinished;
    std::tie(now.inode, now.offset, now.bytes) =
        std::tie(position.inode, position.offset, position.bytes);
    now.unreadable = position.unreadable;
    has_advanced_ = true;
    if (runtime_.executor.now() < record_at_ || other_position_) return;
    record_at_ = TimePoint::max();
    runtime_.pool.submit(
        [store = &store_, result = *take_position()] { (void)store->record_scrub(result); },
        [this] {
          const TimePoint ended = runtime_.executor.now();
          record_at_ = ended + std::clamp((ended - begun_) / 10, position_interval_min,
                                          position_interval_max);
        });
  }

  void end(Result<fsck::Report> report) {
    if (!ended_.is_set()) ended_.set(std::move(report));
  }

  Task<Result<fsck::Report>> check_until_ended(fsck::Options options) {
    if (options.snapshot != disk::SnapshotId::none) tasks_.spawn(watch_space());
    tasks_.spawn(check_to_end(options));
    Future<Result<fsck::Report>> ending = ended_.future();
    Result<fsck::Report> report = co_await ending;
    co_return report;
  }

  Task<void> check_to_end(fsck::Options options) {
    Result<fsck::Report> report = co_await fsck::run(runtime_.world(), open_->disk(), options);
    if (!report &&
        (report.error().code == Errc::corrupt || report.error().code == Errc::not_a_store)) {
      const std::string finding = report.error().message() + "; the rest was not checked";
      report = fsck::Report{.problems = {finding}, .problem_count = 1};
    }
    if (options.snapshot != disk::SnapshotId::none) {
      const auto all = co_await open_->disk().list_snapshots();
      if (all && std::ranges::count(*all, options.snapshot, &disk::Snapshot::id) == 0) {
        report = fail_because(Errc::stale, "the scrub's snapshot was deleted; run it again");
      }
    }
    end(std::move(report));
  }

  // A snapshot takes its reserve from the writers at once, and then keeps what they overwrite.
  Task<Result<std::uint64_t>> available_above(std::uint64_t least) {
    CO_TRY(const disk::Usage usage, co_await open_->disk().usage());
    const disk::Space space = disk::space_of(usage);
    least = std::max(least, std::min(space.total / 10, 2 * disk::snapshot_reserve_max));
    if (space.available >= least) co_return space.available;
    co_return fail_because(
        Errc::no_space,
        absl::StrCat(store_.name(), " has only ", space.available >> 20,
                     " MiB of space left, so the scrub gives way to the writers; make room, or "
                     "scrub when less is written"));
  }

  Task<void> watch_space() {
    std::optional<std::uint64_t> at_first;
    while (!ended_.is_set()) {
      silence_.set(runtime_.executor.now() + store_.context().server_timeout);
      const Result<std::uint64_t> available = co_await available_above(at_first.value_or(0) / 2);
      silence_.cancel();
      if (!available) co_return end(fail(available.error()));
      if (!at_first) at_first = *available;
      co_await sleep_for(runtime_.world(), scrub_space_interval);
    }
  }

  Store& store_;
  const bool restarts_;
  fsck::Observer* shown_ = nullptr;
  admin::ScrubResult record_;
  // That of a stopped scrub of the data, which a scrub of the metadata alone leaves in the record.
  std::optional<admin::UnfinishedScrub> other_position_;
  bool has_advanced_ = false;
  TimePoint begun_{}, record_at_{};
  Duration duration_before_{};
  Runtime runtime_;
  std::unique_ptr<OpenStore> open_;
  const Promise<Result<fsck::Report>> ended_{runtime_.executor};
  Alarm silence_{runtime_.executor,
                 [this] { end(fail(Errc::unavailable, store_.name() + " does not answer")); }};
  TaskScope tasks_;
};

Status delete_scrub_snapshots(Store& store) {
  std::vector<std::string> deleted;
  return prune_series(store, *SnapshotSeries::of(disk::scrub_series), 0, deleted);
}

Result<ScrubOutcome> scrub_unused(Store& store, ScrubLock& lock, const fsck::Options& options,
                                  bool restarts) {
  std::optional<ScrubRun> run(std::in_place, store, restarts);
  TRY_STATUS(run->open(Purpose::read));
  TRY_STATUS(lock.take(store));
  Result<ScrubOutcome> outcome = run->check(options);
  const std::optional<admin::ScrubResult> position = run->take_position();
  run.reset();  // It holds the directory.
  if (outcome) outcome->snapshot_deleted = delete_scrub_snapshots(store);
  if (!outcome && position) (void)store.record_scrub(*position);
  return outcome;
}

Result<ScrubOutcome> scrub_in_use(Store& store, ScrubLock& lock, fsck::Options options,
                                  bool restarts) {
  ScrubRun run(store, restarts);
  TRY_STATUS(run.open(Purpose::read_snapshots));
  TRY_STATUS(lock.take(store));
  TRY_STATUS(delete_scrub_snapshots(store));
  TRY_STATUS(run.check_room_for_snapshot());
  TRY(const admin::NewSnapshot snapshot,
      create_next(store, *SnapshotSeries::of(disk::scrub_series)));
  options.snapshot = snapshot.id;
  Result<ScrubOutcome> outcome = run.check(options);
  const bool is_silent = !outcome && outcome.error().code == Errc::unavailable;
  const Status deleted = is_silent ? fail(outcome.error()) : store.delete_snapshot(snapshot.name);
  const std::optional<admin::ScrubResult> position = run.take_position();
  if (!outcome && !is_silent && position) (void)store.record_scrub(*position);
  if (deleted || deleted.error().code == Errc::no_entry) return outcome;
  const Error& why = outcome ? deleted.error() : outcome.error();
  const auto left = fail_because(why.code, absl::StrCat(why.message(), "; snapshot ", snapshot.name,
                                                        " stays until the next scrub"));
  if (!outcome) return left;
  outcome->snapshot_deleted = left;
  return outcome;
}

}  // namespace

Result<ScrubOutcome> scrub(Store& store, const fsck::Options& options, bool restarts) {
  if (store.traits().is_read_only) {
    return fail_because(Errc::not_permitted, "a scrub needs an administrator's certificate");
  }
  ScrubLock lock;
  Result<ScrubOutcome> outcome = store.location().kind == Location::Kind::directory
                                     ? scrub_unused(store, lock, options, restarts)
                                     : scrub_in_use(store, lock, options, restarts);
  if (!outcome) return outcome;
  outcome->recorded = store.record_scrub(outcome->result);
  if (store.location().kind == Location::Kind::served) {  // Only the server knows its host.
    const Result<admin::StatusReport> status = store.status();
    outcome->result.has_checksums = status && status->scrub && status->scrub->has_checksums;
  }
  return outcome;
}

}  // namespace plumeria::access
