#include "programs/observe/mount/mount_figures_source.h"

#include <absl/strings/str_cat.h>

#include <algorithm>

#include "runtime/base/number.h"
#include "schema/stats/pending_lock.h"

namespace plumeria::observe {
namespace {

constexpr std::size_t lock_waits_listed = 16, owners_listed = 32, contended_listed = 10,
                      lost_listed = 10, ancestors_listed = 3;
constexpr std::size_t listed_path_max = 300;  // bytes

// Keeps the end of a long path, which says the most.
std::string shortened_path(std::string path) {
  if (path.size() <= listed_path_max) return path;
  return "/..." + path.substr(path.size() - listed_path_max);
}

stats::MountState state_in(const mount::MountStatus& status) {
  return {.lease = raw(status.clerk.join_result.lease),
          .epoch = status.clerk.epoch,
          .locks = status.clerk.locks_shared + status.clerk.locks_exclusive,
          .revokes = status.clerk.revokes + status.clerk.downgrades,
          .log_used = status.log.used,
          .cache_used = status.cache_used,
          .dirty_data = status.dirty_data,
          .open_files = status.open_files,
          .rejoins = status.rejoins,
          .losses_of_changes = status.losses_of_changes};
}

}  // namespace

MountFiguresSource::MountFiguresSource(const Clock& clock, CallSource& calls,
                                       const mount::Mount& mount)
    : clock_(clock),
      calls_(calls),
      mount_(mount),
      daemon_(calls.daemon_process()),
      label_(mount.status().label),
      older_{clock.now(), {}},
      newer_(older_) {}

void MountFiguresSource::tick() {
  older_ = std::exchange(newer_, Mark{clock_.now(), calls_.meters().calls.activity()});
  calls_.meters().contention.age(newer_.at);
}

std::string MountFiguresSource::path_of(std::uint64_t inode) const {
  if (inode == raw(fs::root_inode)) return "/";  // A mount of a subdirectory has no name for it.
  return shortened_path(calls_.kernel_cache().path_of(fs::InodeNumber{inode}));
}

// The lock of inode 0 is no file's (docs/design/locks.md, "Single-mount mode").
std::string MountFiguresSource::path_of(lock::LockName name) const {
  return name.lock_class == lock::LockClass::inode && name.number != 0 ? path_of(name.number) : "";
}

std::string MountFiguresSource::labelled(const std::string& path) const {
  return calls_.kernel_cache().path_below(label_, path);
}

stats::MountFigures MountFiguresSource::figures(std::uint64_t of_interest) const {
  const stats::Meters& meters = calls_.meters();
  const mount::MountStatus status = mount_.status();
  stats::MountFigures figures{.daemon = daemon_, .state = state_in(status)};
  figures.total = figures.recent = meters.calls.activity();
  figures.recent -= older_.activity;
  figures.recent_interval = clock_.now() - older_.at;
  figures.lock_waits = lock_waits();
  figures.file_lock_owners = file_lock_owners(of_interest);
  figures.contended = meters.contention.worst(contended_listed);
  for (stats::ContendedPath& one : figures.contended) one.path = path_of(one.inode);
  if (const std::optional<stats::Call> use = meters.calls.last_use(of_interest)) {
    figures.last_use = {of_interest, use->operation, calls_.process_with(use->thread, use->uid, 0)};
  }
  const std::vector<std::string>& lost = status.lost_paths;
  for (std::size_t i = lost.size() - std::min(lost.size(), lost_listed); i < lost.size(); ++i) {
    figures.lost_paths.push_back(shortened_path(lost[i]));
  }
  return figures;
}

std::vector<stats::LockWait> MountFiguresSource::lock_waits() const {
  std::vector<stats::PendingLock> locks = mount_.pending_locks();
  std::ranges::sort(locks, {}, &stats::PendingLock::since);
  std::vector<stats::LockWait> waits;
  for (const stats::PendingLock& one : locks) {
    const Duration waited = clock_.now() - one.since;
    if (waited < waiting_from || waits.size() == lock_waits_listed) break;
    waits.push_back({one.name, path_of(one.name), waited});
  }
  return waits;
}

std::vector<stats::FileLockOwner> MountFiguresSource::file_lock_owners(
    std::uint64_t of_interest) const {
  const TimePoint now = clock_.now();
  std::vector<stats::FileLockOwner> owners;
  for (const auto& [key, owner] : calls_.meters().file_locks.all()) {
    const auto& [inode, is_flock, number] = key;
    owners.push_back({inode, is_flock, number, {owner.pid, owner.uid}, now - owner.since});
  }
  std::ranges::sort(owners, {}, [of_interest](const stats::FileLockOwner& one) {
    return std::pair(one.inode != of_interest, -one.held);
  });
  owners.resize(std::min(owners.size(), owners_listed));
  for (stats::FileLockOwner& one : owners) {
    one.process = calls_.process_with(one.process.pid, *one.process.uid, 0);
  }
  return owners;
}

std::vector<MountFiguresSource::Pending> MountFiguresSource::pending(Duration at_least) const {
  std::vector<stats::PendingCall> calls = calls_.pending_calls();
  const std::vector<stats::PendingLock> asked = mount_.pending_locks();
  // Even a call that does not block waits for the file's delegate, unless it needs the file's size.
  for (stats::PendingCall& one : calls) {
    if (one.call.operation != stats::Operation::lock || one.wants_file_lock) continue;
    const lock::LockName name{lock::LockClass::inode, one.call.inode};
    one.wants_file_lock = std::ranges::count(asked, name, &stats::PendingLock::name) == 0;
  }
  const auto locks = stats::awaited_locks(calls, asked);
  const TimePoint latest = clock_.now() - at_least;
  std::vector<Pending> found;
  for (std::size_t i = 0; i < calls.size() && calls[i].call.since <= latest; ++i) {
    found.push_back({std::move(calls[i]), locks[i]});
  }
  return found;
}

stats::WaitingCall MountFiguresSource::describe(const Pending& pending) const {
  const stats::Call& call = pending.call.call;
  stats::WaitingCall waiting{
      .operation = call.operation,
      .inode = call.inode,
      .path = path_of(call.inode),
      .process = calls_.process_with(call.thread, call.uid, ancestors_listed),
      .waited = clock_.now() - call.since,
      .lock = pending.lock,
      .wants_file_lock = pending.call.wants_file_lock};
  if (pending.call.name.empty()) return waiting;
  waiting.inode = pending.call.named_inode;
  // The only lock that a lookup needs besides its directory's is that of what it has found.
  const bool has_found = call.operation == stats::Operation::lookup && pending.lock &&
                         pending.lock->lock_class == lock::LockClass::inode &&
                         pending.lock->number != call.inode;
  if (has_found) waiting.inode = pending.lock->number;
  waiting.path =
      shortened_path(absl::StrCat(waiting.path == "/" ? "" : waiting.path, "/", pending.call.name));
  return waiting;
}

}  // namespace plumeria::observe
