#include "node/fuse/events/events.h"

#include <linux/capability.h>
#include <signal.h>
#include <sys/inotify.h>
#include <unistd.h>

#include <algorithm>

#include "node/fuse/connection/thread_state.h"
#include "node/mount/changes/change_listing.h"
#include "runtime/os/loop/try_thread.h"
#include "runtime/os/process/descriptor_table.h"

namespace plumeria::fuse::events {
namespace {

// A series ends after either of these. The pause between two lets records gather, so that a
// directory's lock is taken from its writer less often.
constexpr std::size_t series_records_max = 1024;
constexpr Duration series_time_max = 250ms, series_pause = 10ms;
// After a scan, nine times its CPU time passes before the next.
constexpr int scan_pause_factor = 9;
// While records arrive, a scan is made this often to notice the watches that have been removed.
constexpr Duration watches_age_max = 2s;
// For this long the moves with an unknown side may wait for one scan.
constexpr Duration scan_wait_max = 1s;
constexpr Duration register_interval = 500ms;
constexpr std::size_t moved_directories_max = 4096, stuck_scans_max = 64;

// The events that a record raises in the directories of its names.
std::uint32_t mask_of(lock::ChangeKind kind) {
  using enum lock::ChangeKind;
  switch (kind) {
    case created:
      return IN_CREATE;
    case removed:
      return IN_DELETE;
    case moved:
      return IN_MOVE;
    case modified:
      return IN_MODIFY;
    case attributes:
      return IN_ATTRIB;
    case closed:
      return IN_CLOSE_WRITE;
  }
  return 0;
}

// The events that it raises on its inodes.
std::uint32_t own_mask_of(lock::ChangeKind kind) {
  return lock::changes_name(kind) ? IN_ATTRIB | IN_DELETE_SELF : mask_of(kind);
}

}  // namespace

Status check_support(const fuse_init_out& init) {
  if ((init.flags2 & has_expire_only_2) == 0) {
    return fail_because(Errc::not_supported, "-o events needs Linux 6.5, or Debian's 6.1");
  }
  constexpr std::uint64_t needed =
      1u << CAP_DAC_OVERRIDE | 1u << CAP_FOWNER | 1u << CAP_SYS_ADMIN | 1u << CAP_SYS_PTRACE;
  if (may_open_by_handle() && (capabilities_of(::getpid()) & needed) == needed) return {};
  return fail_because(Errc::not_permitted,
                      "-o events needs root outside of any user namespace, with CAP_DAC_OVERRIDE, "
                      "CAP_DAC_READ_SEARCH, CAP_FOWNER, CAP_SYS_ADMIN and CAP_SYS_PTRACE");
}

Events::Events(CacheParts& cache, const fs::Upcalls& upcalls, EchoGate& gate)
    : cache_(cache),
      gate_(gate),
      queue_(upcalls, connection_.cache_register().events_complete_until(), [this] { wake(); }) {
  cache_.dentries.moves().set_move_by_rename(std::bind_front(&Events::move_directory, this));
}

Events::~Events() {
  cache_.dentries.moves().set_move_by_rename(nullptr);
  if (scan_ != nullptr) scan_->is_cancelled = true;
}

// A mount of a subdirectory does not have the store's root.
bool Events::is_reachable(const lock::FileId& file) const {
  const fs::InodeNumber inode{file.inode};
  return inode == fs::root_inode ? inode == connection_.root() : queue_.is_in_kernel(file);
}

bool Events::is_watched(const lock::FileId& file, std::uint32_t mask) const {
  const auto found = watches_.find(file.inode);
  return found != watches_.end() && (found->second & mask) != 0 && is_reachable(file);
}

bool Events::is_any_name_watched(const lock::ChangeRecord& record) const {
  return is_watched(record.name.directory, mask_of(record.kind)) ||
         is_watched(record.new_name.directory, mask_of(record.kind));
}

bool Events::needs_echo(const lock::ChangeRecord& record) const {
  const std::uint32_t mask = own_mask_of(record.kind);
  return is_any_name_watched(record) || is_watched(record.file, mask) ||
         is_watched(record.replaced, mask);
}

// Whether one side of a move is watched, and the other one could be.
bool Events::has_unknown_side(const lock::ChangeRecord& record) const {
  const auto is_unknown = [this](const lock::ChangedName& name) {
    return is_reachable(name.directory) && !is_watched(name.directory, IN_MOVE);
  };
  return record.kind == lock::ChangeKind::moved && is_any_name_watched(record) &&
         (is_unknown(record.name) || is_unknown(record.new_name));
}

// An echo that slept for the kernel's lock of a directory would make all later lookups there sleep
// behind it. So it begins only after the requests that have arrived by `time` are answered. Nor
// does it take that lock from the move of a directory.
bool Events::would_wait_in_kernel(const lock::ChangeRecord& record, TimePoint time) const {
  if (!needs_echo(record)) return false;
  const auto may_be_locked = [&](const lock::FileId& directory) {
    const fs::InodeNumber inode{directory.inode};
    return is_reachable(directory) && (connection_.replies().may_lock(inode, time) ||
                                       cache_.dentries.moves().is_part_of_a_move(inode));
  };
  return may_be_locked(record.name.directory) || may_be_locked(record.new_name.directory) ||
         (record.is_directory && may_be_locked(record.file));
}

// ---- Records ----

void Events::wake() {
  if (kernel_.now() >= register_at_) {
    register_at_ = kernel_.now() + register_interval;
    connection_.cache_register().set_events_complete_until(queue_.complete_until());
  }
  if (queue_.ready() > 0 && !std::exchange(is_working_, true)) tasks_.spawn(work());
  if (queue_.has_gaps() && !std::exchange(is_listing_, true)) tasks_.spawn(close_gaps());
}

Task<void> Events::work() {
  co_await yield_to(connection_.executor());  // The caller of wake() must not be called back.
  while (!connection_.has_ended() && queue_.ready() > 0) {
    if (may_echo()) co_await echo_queued();
    const bool is_behind = may_echo() && queue_.ready() >= series_records_max;
    co_await sleep_until(connection_.executor(),
                         kernel_.now() + (is_behind ? Duration() : series_pause));
  }
  is_working_ = false;
}

// Both halves of a move must be raised by one call. So such a record waits for its scan, and the
// records behind it wait too. If the scan is slow, the halves are raised apart.
Task<void> Events::echo_queued() {
  EchoSeries series(cache_, gate_, counts_);
  const TimePoint end = kernel_.now() + series_time_max;
  const auto is_free = [this] {
    const lock::ChangeRecord* const record = queue_.front();
    return record == nullptr || !would_wait_in_kernel(*record, *front_since_);
  };
  bool awaits_scan = false, is_usable = true;
  for (std::size_t left = std::min(queue_.ready(), series_records_max);
       left > 0 && kernel_.now() < end; --left) {
    if (!front_since_) front_since_ = kernel_.now();
    const bool may_begin = co_await connection_.poll(stuck_timeout, is_free);
    const lock::ChangeRecord* const next = queue_.front();
    if (!may_begin || !may_echo() || next == nullptr) break;
    awaits_scan = !is_scan_overdue_ && !queue_.is_front_scanned() && has_unknown_side(*next);
    if (awaits_scan) break;
    if (!series.has_begun() && needs_echo(*next)) {
      is_usable = co_await series.begin();
      if (!is_usable) break;
      ++left;
      continue;  // Another record may be in front by now.
    }
    front_since_.reset();
    Task<void> echoing = echo(&series, queue_.take());
    co_await echoing;
    queue_.done();
    if (queue_.postponed() > 0) request_scan();
  }
  co_await series.finish();
  if (kernel_.now() - scanned_at_ > watches_age_max) request_scan();
  if (awaits_scan) {
    const bool has_ended = co_await wait_for_new_scan(scan_wait_max);
    is_scan_overdue_ = !has_ended;
  }
  if (!is_usable) co_await sleep_until(connection_.executor(), kernel_.now() + series_time_max);
}

// The parts of the record that are not known to be watched are postponed one by one, before
// anything waits. So an unwatched directory delays no event of a watched one.
Task<void> Events::echo(EchoSeries* series, lock::ChangeRecord record) {
  std::vector<fs::InodeNumber> inodes;
  const bool is_named = is_any_name_watched(record);
  for (const lock::FileId& file : std::array{record.file, record.replaced}) {
    if (is_watched(file, own_mask_of(record.kind))) {
      inodes.push_back(fs::InodeNumber{file.inode});
    } else if (is_reachable(file)) {
      queue_.postpone({.kind = record.kind, .file = file});
    }
  }
  if (!is_named &&
      (is_reachable(record.name.directory) || is_reachable(record.new_name.directory))) {
    queue_.postpone(record);
  }
  for (const auto side : std::array{&lock::ChangeRecord::name, &lock::ChangeRecord::new_name}) {
    if (is_watched((record.*side).directory, mask_of(record.kind))) continue;
    lock::ChangeRecord half{.kind = record.kind, .is_directory = record.is_directory};
    half.*side = std::exchange(record.*side, {});
    if (is_named && is_reachable((half.*side).directory)) queue_.postpone(std::move(half));
  }
  if (is_named && !was_raised_by_move(record)) {
    const bool has_reached_inode = co_await series->raise_for_names(record);
    if (has_reached_inode) co_return;
  }
  for (const fs::InodeNumber inode : inodes) co_await series->raise_for_inode(inode, record.kind);
}

// ---- Renamed directories ----

Task<bool> Events::move_directory(fs::InodeNumber directory, Name target,
                                  std::shared_ptr<BlockingCall>* call) {
  moved_.erase(directory);
  if (!may_echo()) co_return false;
  EchoSeries series(cache_, gate_, counts_);
  bool is_moved = co_await series.begin();
  if (is_moved) is_moved = co_await series.move_directory(directory, target, call);
  co_await series.finish();
  if (moved_.size() >= moved_directories_max) moved_.clear();  // Their events may be repeated.
  if (is_moved) moved_[directory] = std::move(target);
  co_return is_moved;
}

// One move in the kernel may stand for several renames, so the entry stays until the last of them.
bool Events::was_raised_by_move(const lock::ChangeRecord& record) {
  if (record.kind != lock::ChangeKind::moved || !record.is_directory) return false;
  const fs::InodeNumber directory{record.file.inode};
  const auto moved = moved_.find(directory);
  if (moved == moved_.end()) return false;
  const Name place = kernel_.names.last_name(directory).value_or(Name());
  const bool is_valid = queue_.is_in_kernel(record.file) && moved->second.is(place.dentry());
  const lock::ChangedName& name = record.new_name;
  if (!is_valid || moved->second.is({fs::InodeNumber{name.directory.inode}, name.text})) {
    moved_.erase(moved);
  }
  return is_valid;
}

// ---- Gaps ----

Task<void> Events::close_gaps() {
  co_await yield_to(connection_.executor());  // The caller of wake() must not be called back.
  const mount::ChangeQueue::Gaps gaps = queue_.take_gaps();
  (void)co_await wait_for_new_scan(for_ever);
  std::vector<std::pair<fs::InodeNumber, WallTime>> to_list;
  for (const auto& [inode, mask] : watches_) {
    std::optional<WallTime> since;
    for (const std::uint64_t key : std::array{inode, mount::ChangeQueue::every_inode}) {
      const auto gap = gaps.find(key);
      if (gap != gaps.end()) since = std::min(since.value_or(gap->second), gap->second);
    }
    if (since && is_reachable({inode})) to_list.emplace_back(fs::InodeNumber{inode}, *since);
  }
  for (const auto& one : to_list) co_await list(one.first, one.second);
  // After a take-over the register has to keep the gap, so that the successor lists again.
  if (connection_.has_ended()) co_return;
  queue_.close_gaps();
  is_listing_ = false;
  wake();
}

// What the listing finds joins the queue, a batch at a time. Other records go on meanwhile.
Task<void> Events::list(fs::InodeNumber watched, WallTime since) {
  mount::ChangeListing listing(kernel_.operations, watched, since);
  std::uint64_t last_added = 0;
  const auto may_go_on = [&] { return !kernel_.is_leaving && queue_.has_passed(last_added); };
  while (!listing.is_done()) {
    co_await yield_to(connection_.executor());
    (void)co_await connection_.poll(for_ever, may_go_on);
    if (connection_.has_ended()) break;
    const std::uint64_t place = queue_.reserve_place();
    std::vector<lock::ChangeRecord> records = co_await listing.next();
    if (records.empty()) continue;
    queue_.add_listed(place, std::move(records));
    last_added = place;
    wake();
  }
}

// ---- Scans ----

void Events::request_scan() {
  wants_scan_ = true;
  if (!std::exchange(is_scanning_, true)) tasks_.spawn(scan());
}

Task<bool> Events::wait_for_new_scan(Duration timeout) {
  const auto has_ended = [this, begun = scans_begun_] { return scans_ended_ > begun; };
  request_scan();
  return connection_.poll(timeout, has_ended, &scan_ended_);
}

// Returns false if the scan has to be repeated. Its thread is detached, because neither a take-over
// nor an unmount may wait for a process that blocks it.
Task<bool> Events::run_scan() {
  std::erase_if(stuck_, [](const auto& one) { return one->is_done.load(); });
  scan_ = std::make_shared<Scan>();
  for (const auto& one : stuck_) scan_->skipped.insert(one->process);
  auto thread = os::try_thread([number = connection_.device().connection(), its = scan_] {
    sigset_t all;
    sigfillset(&all);
    pthread_sigmask(SIG_BLOCK, &all, nullptr);
    os::keep_only_descriptors({});
    scan_watches(number, *its);
  });
  if (thread) thread->detach();
  for (std::uint32_t process = 0; !connection_.has_ended(); process = scan_->process) {
    const bool is_done =
        co_await connection_.poll(reply_timeout, [this] { return scan_->is_done.load(); });
    if (is_done || !thread) co_return scan_->is_done;
    const ThreadState state = state_of(scan_->thread).value_or(ThreadState());
    if (state.activity == ThreadState::Activity::blocked && process == scan_->process &&
        stuck_.size() < stuck_scans_max) {
      stuck_.emplace_back(scan_)->is_cancelled = true;
      break;
    }
  }
  co_return false;
}

Task<void> Events::scan() {
  const auto is_wanted = [this](const lock::ChangeRecord& record) {
    const bool is_of_inode = record.name.empty() && record.new_name.empty();
    return is_of_inode ? is_watched(record.file, own_mask_of(record.kind))
                       : is_any_name_watched(record);
  };
  while ((wants_scan_ || queue_.postponed() > 0) && !connection_.has_ended()) {
    co_await sleep_until(connection_.executor(), may_scan_at_);
    wants_scan_ = false;
    ++scans_begun_;
    const std::uint64_t mark = queue_.begin_scan();
    for (bool is_complete = false; !is_complete;) {
      is_complete = co_await run_scan();
      if (connection_.has_ended()) co_return;
    }
    watches_ = std::move(scan_->watches);
    // Until the kernel has the attributes of the mount's root, it gives that the number 1.
    if (auto root = watches_.extract(FUSE_ROOT_ID))
      watches_[raw(connection_.root())] |= root.mapped();
    scanned_at_ = kernel_.now();
    may_scan_at_ = scanned_at_ + scan_pause_factor * scan_->cpu_time;
    queue_.end_scan(mark, is_wanted);
    ++scans_ended_;
    is_scan_overdue_ = false;
    scan_ended_.notify_all();
    wake();
  }
  is_scanning_ = false;
}

}  // namespace plumeria::fuse::events
