#include "node/fuse/cache/dentry_cache.h"

#include <signal.h>
#include <sys/stat.h>

#include <algorithm>

#include "node/fuse/timeouts.h"
#include "node/snapdir/snapshot_tree.h"

namespace plumeria::fuse {
namespace {

// DentryTable::is_fresh() allows a caller reply_timeout, by which it must have been looked at.
constexpr Duration stall_look_interval = reply_timeout / 2;

// The kernel sends a LOOKUP of "." or ".." only to resolve a file handle (open_by_handle_at(2)). It
// makes no dentry of that name.
bool is_dot(std::string_view name) { return name == "." || name == ".."; }

}  // namespace

DentryCache::DentryCache(KernelState& kernel, Reloader& reloader)
    : kernel_(kernel),
      settled_(kernel.connection.executor()),
      table_({.timeout = kernel.options.timeout, .caches_absence = kernel.options.caches_absence}),
      former_names_(kernel, settled_),
      moves_(kernel, table_, reloader, settled_),
      checks_(kernel, table_, moves_) {}

void DentryCache::lists(const Request& request) {
  // Nothing tells the daemon that a thread has ended, so the map needs a bound.
  constexpr std::size_t listings_max = 256;
  if (listings_.size() >= listings_max) listings_.clear();
  listings_[request.thread] = request.inode;
}

void DentryCache::heard_from(const Request& request) {
  listings_.erase(request.thread);
  switch (request.opcode) {
    case FUSE_GETATTR:
    case FUSE_LOOKUP:
    case FUSE_GETXATTR:
      return;
    case FUSE_RENAME:
    case FUSE_RENAME2:
      locked(request.inode, request.new_parent);
      moves_.renamed(request);
      break;
    case FUSE_UNLINK:
    case FUSE_RMDIR:
    case FUSE_MKDIR:
    case FUSE_MKNOD:
    case FUSE_SYMLINK:
    case FUSE_LINK:
    case FUSE_CREATE:
      locked(request.inode, request.inode);
  }
  if (request.thread != 0 || request.new_parent != no_inode) restart_ends(request.thread);
}

// For a request whose caller has these directories locked exclusively in the kernel (Linux's
// Documentation/filesystems/directory-locking.rst). Its arrival is a barrier for both.
void DentryCache::locked(fs::InodeNumber directory, fs::InodeNumber other) {
  if (kernel_.is_alone()) return;
  const TimePoint now = kernel_.now();
  kernel_.names.passed_barrier(now, directory);
  if (other != directory) kernel_.names.passed_barrier(now, other);
  moves_.locked(directory, other);
}

bool DentryCache::is_own(const Request& request) const {
  return moves_.is_mover(request.thread) || checks_.revalidated_by(request.thread) != no_inode;
}

Task<Status> DentryCache::wait_until_passable(const Request& request) {
  const fs::InodeNumber inode = request.inode;
  if (checks_.restarts(request)) return Task<Status>::ready(fail(Errc::stale));
  if (is_own(request)) return Task<Status>::ready();
  if (kernel_.names.wants_barrier(inode) && barriers_.insert(inode).second) {
    kernel_.tasks.spawn(pass_barrier(inode));
  }
  if (moves_.concerns(inode)) return make_way_and_check(request);
  if (checks_.is_checked(inode, table_.stamp(), kernel_.now())) return Task<Status>::ready();
  return checks_.wait(inode);
}

Task<Status> DentryCache::make_way_and_check(Request request) {
  const auto restart = restarts_.find(request.thread);
  const bool begins_anew = restart != restarts_.end() && kernel_.now() < restart->second.ends &&
                           !std::exchange(restart->second.has_begun, true);
  Task<void> delay = moves_.make_way(request, begins_anew);
  if (begins_anew) delay = delay_restart(request.thread, std::move(delay));
  co_await delay;
  co_return co_await checks_.wait(request.inode);
}

Task<void> DentryCache::hold_second_try(const Request& request, fs::Dentry dentry) {
  return delay_restart(request.thread, moves_.hold_second_try(request, dentry));
}

// The time for which the daemon itself delays a second try does not count against that try. A
// reader, such as a recursive watcher, can block a move for longer than reply_timeout.
Task<void> DentryCache::delay_restart(std::uint32_t thread, Task<void> delay) {
  prolong_restart(thread, cache_timeout_max + reply_timeout);
  co_await delay;
  prolong_restart(thread, reply_timeout);
}

void DentryCache::prolong_restart(std::uint32_t thread, Duration time) {
  const auto found = restarts_.find(thread);
  if (found == restarts_.end() || found->second.ends <= kernel_.now()) return;
  found->second.ends = kernel_.now() + time;
  for (const fs::InodeNumber inode : found->second.inodes)
    kernel_.operations.postpone_revoke(inode, time);
}

// Has a thread lock the directory in the kernel, which makes the timed-out names in it inactive.
// This is done at the first GETATTR after a revoke. During a LOOKUP it would be too late, because
// that LOOKUP's caller has the directory locked itself. With this early barrier, only a call that
// really races with another mount's rename gets a placeholder.
Task<void> DentryCache::pass_barrier(fs::InodeNumber directory) {
  Connection& connection = kernel_.connection;
  kernel_.names.barrier_tried(directory);
  // The barrier is left out if a caller may have the directory locked. That includes a caller of
  // getdents(2) that has had its reply, but may be waiting for a page of its buffer.
  const auto may_be_listing = [directory](const auto& one) {
    if (one.second != directory || one.first == 0) return false;
    return ::kill(static_cast<pid_t>(one.first), 0) == 0 || errno != ESRCH;
  };
  if (!connection.replies().may_lock(directory) &&
      std::ranges::none_of(listings_, may_be_listing)) {
    const auto call = kernel_.invalidate_dentries(std::vector(1, Name({directory, {}})));
    for (const TimePoint began = kernel_.now(); !call->is_done() && !connection.has_ended();) {
      co_await connection.pause(began, &call->ended());
      if (call->blocked_for(kernel_.now()) > Duration()) break;
    }
  }
  barriers_.erase(directory);
  settled_.notify_all();
}

bool DentryCache::holds_back(const Request& request, const fs::Attributes& attributes,
                             bool is_repeated) {
  if (!S_ISDIR(attributes.mode) || is_own(request)) return false;
  if (kernel_.old_files.is_overdue(request.inode)) return true;
  moves_.passes(request);
  if (!moves_.is_misplaced(attributes)) return !is_repeated && barriers_.contains(request.inode);
  moves_.start(attributes.inode, {attributes.parent, {}});
  return !moves_.lets_go(request);
}

Task<Status> DentryCache::wait_until_placed(Request request) {
  const fs::InodeNumber inode = request.inode;
  if (kernel_.old_files.is_overdue(inode)) co_return co_await checks_.wait(inode);
  if (barriers_.contains(inode)) {
    while (barriers_.contains(inode)) co_await settled_.next();
    co_return Status();
  }
  const std::uint64_t failures = kernel_.statistics.failed_invalidations;
  const bool has_begun = moves_.is_following(inode) && !kernel_.connection.has_ended();
  const bool has_ended = co_await moves_.wait_unless_in_the_way(request, inode);
  if (has_begun && has_ended && kernel_.statistics.failed_invalidations == failures)
    co_return Status();
  co_await keep_locks(request.thread, inode, moves_.new_parent_of(inode),
                      kernel_.names.last_parent(inode));
  co_return fail(Errc::stale);
}

bool DentryCache::lets_paths_pass(const fs::Attributes& attributes) const {
  const fs::InodeNumber inode = attributes.inode;
  return !S_ISDIR(attributes.mode) ||
         (table_.is_checked(kernel_.now(), inode, table_.stamp()) && !moves_.concerns(inode) &&
          !kernel_.names.wants_barrier(inode) && !moves_.is_misplaced(attributes));
}

bool DentryCache::may_give(const Request& request, fs::Dentry dentry, const fs::Attributes& file,
                           bool is_covered) {
  if (is_dot(dentry.name)) return request.opcode == FUSE_LOOKUP;
  if (kernel_.is_alone() || snapdir::is_in_snapshots(file.inode)) return true;
  if (kernel_.inodes.generation(file.inode) != file.generation) return true;
  if (!S_ISDIR(file.mode)) return former_names_.are_gone(dentry, file, is_covered);
  if (moves_.may_give(request.thread, dentry, file.inode)) return true;
  moves_.start(file.inode, dentry);
  return false;
}

Task<bool> DentryCache::settle(fs::InodeNumber inode, Duration blocked_max) {
  for (const TimePoint began = kernel_.now();
       former_names_.is_working(inode) || moves_.is_following(inode);) {
    const Duration blocked = std::max(former_names_.blocked_for(inode), moves_.blocked_for(inode));
    if (blocked >= blocked_max || kernel_.connection.has_ended()) co_return false;
    co_await kernel_.connection.pause(began, &settled_);
  }
  co_return true;
}

fs::InodeNumber DentryCache::displaced(fs::Dentry dentry, fs::InodeNumber found) {
  const fs::InodeNumber held = kernel_.names.inode_at(dentry);
  if (held == found || held == no_inode) return no_inode;
  moves_.start(held);
  return moves_.is_following(held) ? held : no_inode;
}

// There are two rounds. The first may take long, so the second deals with whatever another mount
// has changed during the first.
Task<void> DentryCache::prepare_restart(Request request, Name name, fs::InodeNumber inode,
                                        fs::InodeNumber former_parent) {
  for (int round = 0; round < 2; ++round) {
    co_await keep_locks(request.thread, inode, name.parent, former_parent);
    auto found = co_await kernel_.operations.lookup(name.parent, name.text);
    if (!found || !found->attributes) break;
    const fs::Attributes file = *found->attributes;
    inode = file.inode;
    if (may_give(request, name.dentry(), file, covers(found->pins, file.inode))) break;
    found->pins.clear();
    // Among the calls that can get here with a file, only link(2) has a directory locked. It may be
    // blocking the work itself, so it waits only briefly.
    const Duration timeout = request.opcode == FUSE_LINK ? holder_timeout : history_timeout;
    Task<bool> wait = S_ISDIR(file.mode) ? moves_.wait_unless_in_the_way(request, file.inode)
                                         : settle(file.inode, timeout);
    const bool is_settled = co_await wait;
    if (!is_settled) break;
  }
  co_await keep_locks(request.thread, inode, name.parent, former_parent);
}

// Takes the locks of the file and of both directories, and postpones their revokes for the thread's
// second try. They are taken in the order of locks, by ascending inode number. Otherwise another
// mount's rename could be waiting for one of them while it has pinned another that the second try
// needs.
Task<void> DentryCache::keep_locks(std::uint32_t thread, fs::InodeNumber file,
                                   fs::InodeNumber parent, fs::InodeNumber former_parent) {
  std::set<fs::InodeNumber> inodes{file, parent, former_parent};
  if (kernel_.inodes.is_directory(file)) {
    // The directory may have been renamed again since the caller has learned its parent.
    const auto found = co_await kernel_.operations.getattr(file);
    if (found) inodes.insert(found->value.parent);
  }
  inodes.erase(no_inode);
  inodes.erase(Reloader::private_directory);
  for (const fs::InodeNumber inode : inodes) {
    kernel_.operations.postpone_revoke(inode, reply_timeout);
    const auto found = co_await kernel_.operations.getattr(inode);
    if (found && moves_.is_misplaced(found->value)) moves_.start(inode, {found->value.parent, {}});
  }
  const TimePoint now = kernel_.now();
  for (const fs::InodeNumber inode : inodes)
    kernel_.operations.postpone_revoke(inode, reply_timeout);
  std::erase_if(restarts_, [now](const auto& entry) { return entry.second.ends <= now; });
  inodes.merge(restarts_[thread].inodes);
  restarts_[thread] = {file, std::move(inodes), now + reply_timeout};
  moves_.restarts(thread);
}

void DentryCache::restart_ends(std::uint32_t thread) {
  const auto ended = restarts_.extract(thread);
  if (!ended) return;
  for (const fs::InodeNumber inode : ended.mapped().inodes) {
    const auto needs_it = [inode](const auto& other) {
      return other.second.inodes.contains(inode);
    };
    if (std::ranges::none_of(restarts_, needs_it)) kernel_.operations.postpone_revoke(inode, {});
  }
}

// A second try that finds its name absent is going to fail with ENOENT. But its LOOKUP may only
// have revalidated a dentry, such as the ghost that an echo has left. The kernel then asks again,
// and has to get the same answer. So the locks are kept until the caller has taken the reply.
Task<void> DentryCache::restart_ends_with_enoent(std::uint32_t thread, fs::InodeNumber directory) {
  const auto is_taken = [this, directory] {
    return !kernel_.in_flight.any(kernel_.now(), Effect::repeats_lookup, directory, Range(),
                                  stuck_timeout);
  };
  co_await kernel_.connection.pause(kernel_.now());  // The reply is sent meanwhile.
  (void)co_await kernel_.connection.poll(reply_timeout, is_taken);
  co_await kernel_.connection.drain_waiting();
  const auto restart = restarts_.find(thread);
  if (restart != restarts_.end() && restart->second.has_missed) restart_ends(thread);
}

void DentryCache::place(fs::InodeNumber inode, fs::Dentry dentry, bool is_cached) {
  const bool is_directory = kernel_.inodes.is_directory(inode);
  if (kernel_.inodes.contains(inode) && (is_directory || !kernel_.is_alone())) {
    kernel_.names.add(kernel_.now(), inode, is_directory, dentry, is_cached);
  } else {
    kernel_.names.contradict(dentry);
    if (inode != no_inode) kernel_.recent_names.add(inode, dentry, kernel_.handles);
  }
}

Duration DentryCache::replied(const Request& request, fs::Dentry dentry, const fs::Attributes* file,
                              bool is_covered, bool is_old) {
  if (is_dot(dentry.name) || dentry.name.empty()) return {};
  const TimePoint now = kernel_.now();
  const fs::InodeNumber inode = file == nullptr ? no_inode : file->inode;
  const bool is_lookup = request.opcode == FUSE_LOOKUP;
  if (is_revalidation(request)) {
    former_names_.doubt(inode);
    place(inode, dentry, /*is_cached=*/false);
    return {};
  }
  if (const auto found = restarts_.find(request.thread); found != restarts_.end() && is_covered) {
    Restart& restart = found->second;
    if (file != nullptr) {
      restart.has_found |= inode == restart.file;
    } else if (!restart.has_found && !std::exchange(restart.has_missed, true)) {
      kernel_.in_flight.sent(now, request.thread, Effect::repeats_lookup, dentry.parent);
      kernel_.tasks.spawn(restart_ends_with_enoent(request.thread, dentry.parent));
    }
  }
  if (is_lookup) displaced(dentry, inode);  // DirectoryMoves::doubt_sources() relies on this.
  const bool is_move = moves_.is_moved_by_reply(request.thread, inode);
  const Duration timeout =
      table_.replied(now, dentry, inode, is_covered && !is_move && !is_moving(inode),
                     /*is_new=*/!is_lookup && request.opcode != FUSE_READDIRPLUS);
  const bool is_cached = timeout > Duration();
  if (is_lookup && is_cached && file != nullptr && kernel_.names.inode_at(dentry) == inode) {
    kernel_.in_flight.sent(now, request.thread, Effect::renews_name, inode);
  }
  if (is_cached) will_cache_name(request, dentry.parent);
  place(is_move ? no_inode : inode, dentry, is_cached);
  if (!is_cached || !is_old) return timeout;
  kernel_.old_files.name_cached(now, dentry, inode);
  return long_timeout;
}

void DentryCache::will_cache_name(const Request& request, fs::InodeNumber directory) {
  if (kernel_.is_alone()) return;
  kernel_.in_flight.sent(kernel_.now(), request.thread, Effect::caches_name, directory);
  next_look_.set(kernel_.now() + stall_look_interval);
}

// A dentry's timeout begins when its caller takes the reply, however late that is.
void DentryCache::prolong_stalled_names() {
  const TimePoint now = kernel_.now();
  const RepliesInFlight::Stalled stalled =
      kernel_.in_flight.stalled(now, Effect::caches_name, now - stall_look_interval);
  for (const auto& [directory, sent] : stalled.replies) table_.prolong(now, directory, sent);
  if (stalled.may_be_more) next_look_.set(now + stall_look_interval);
}

// After the reply, the kernel adjusts the link count and the times of the inode that it has under
// the name. That may be a stale inode or a placeholder, and then neither inode is right.
void DentryCache::changes(fs::Dentry dentry, fs::InodeNumber inode) {
  const fs::InodeNumber held = kernel_.names.inode_at(dentry);
  if (kernel_.is_alone() || held == inode) return;
  for (const fs::InodeNumber one : {held, inode}) {
    if (kernel_.inodes.contains(one)) kernel_.invalidate_attributes(one);
  }
}

void DentryCache::removed(fs::Dentry dentry) {
  table_.removed(kernel_.now(), dentry);
  kernel_.names.remove(TimePoint::max(), kernel_.names.inode_at(dentry), dentry);
  kernel_.old_files.removed(kernel_.now(), dentry, kernel_.old_files.stamp());
}

bool DentryCache::may_rename(fs::Dentry dentry, fs::InodeNumber file) const {
  const fs::InodeNumber old = kernel_.old_files.uncovered_at(dentry);
  if (old != no_inode && old != file) return false;
  return kernel_.is_alone() || table_.cached_at(kernel_.now(), dentry).value_or(file) == file;
}

// No dentry in the two directories is cached for a while. The second try thus finds only dentries
// that it has just looked up, and may_rename() does not refuse those. Nor must it meet a
// placeholder. So it is recorded as a restart, which waits until renamed directories have moved.
Task<void> DentryCache::rename_refused(Request request) {
  for (const fs::InodeNumber directory : {request.inode, request.new_parent}) {
    table_.set_contended(kernel_.now(), directory);
  }
  co_await keep_locks(request.thread, no_inode, request.inode, request.new_parent);
}

// The kernel moves the inode that it has under the old name, which may not be the one that was
// really moved. For a file, the next use of the new name corrects that. A directory must also be
// moved to its true parent.
void DentryCache::renamed(fs::Dentry from, fs::Dentry to, fs::InodeNumber moved,
                          fs::InodeNumber exchanged) {
  const fs::InodeNumber source = kernel_.names.inode_at(from);
  const fs::InodeNumber replaced = kernel_.names.inode_at(to);
  const fs::InodeNumber target = exchanged == no_inode ? no_inode : replaced;
  const TimePoint now = kernel_.now();
  changes(from, moved);
  moves_.doubt_sources(from, to);
  if (exchanged != no_inode) {
    changes(to, exchanged);
    moves_.doubt_sources(to, from);
  }
  table_.renamed(now, from, to, moved, exchanged);
  kernel_.names.remove(TimePoint::max(), source, from);
  kernel_.names.remove(TimePoint::max(), replaced, to);
  place(target, from, table_.cached_at(now, from).has_value());
  place(source, to, table_.cached_at(now, to).has_value());
  if (kernel_.old_files.renamed(now, from, to, exchanged != no_inode)) {
    for (const fs::Dentry dentry : {from, to}) kernel_.invalidate_attributes(dentry.parent);
  }
  kernel_.recent_names.add(moved, to, kernel_.handles);
  if (exchanged != no_inode) kernel_.recent_names.add(exchanged, from, kernel_.handles);
  if (kernel_.is_alone() || (source == moved && target == exchanged)) return;
  for (const fs::InodeNumber inode : {source, moved, target, exchanged}) {
    former_names_.doubt(inode);
    moves_.start(inode);
  }
}

void DentryCache::revoked(fs::InodeNumber inode) {
  if (kernel_.is_alone()) return;
  table_.revoked(kernel_.now(), inode);
  kernel_.names.revoked(inode);
  former_names_.doubt(inode);
}

void DentryCache::names_expire(fs::InodeNumber file) {
  if (is_moving(file)) return;
  moving_files_.insert(file);
  moving_until_.emplace_back(kernel_.now() + kernel_.options.timeout, file);
}

// Whether names_expire() still forbids caching the names of this file.
bool DentryCache::is_moving(fs::InodeNumber file) {
  while (!moving_until_.empty() && moving_until_.front().first <= kernel_.now()) {
    moving_files_.erase(moving_until_.front().second);
    moving_until_.pop_front();
  }
  return moving_files_.contains(file);
}

void DentryCache::revoke_all() {
  table_.revoke_all();
  kernel_.names.revoke_all();
  former_names_.doubt_all();
}

Task<void> DentryCache::follow_directory(fs::InodeNumber directory) {
  moves_.start(directory);
  const auto is_over = [this, directory] { return !moves_.is_following(directory); };
  const bool has_ended = co_await kernel_.connection.poll(follow_timeout, is_over, &settled_);
  if (!has_ended) kernel_.report_expired_wait(directory, "the kernel to follow a rename");
}

void DentryCache::forget(fs::InodeNumber inode) {
  table_.forgotten(inode);
  moving_files_.erase(inode);
  kernel_.old_files.forgotten(inode);
  former_names_.doubt(inode);
  if (const std::optional<Name> name = kernel_.names.last_name(inode)) {
    kernel_.recent_names.add(inode, name->dentry(), kernel_.handles);
  }
  kernel_.names.forget(inode);
}

}  // namespace plumeria::fuse
