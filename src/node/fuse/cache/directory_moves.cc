#include "node/fuse/cache/directory_moves.h"

#include <absl/container/flat_hash_set.h>
#include <absl/hash/hash.h>
#include <sys/stat.h>

#include <algorithm>
#include <cerrno>

#include "node/fuse/protocol/errno.h"
#include "node/fuse/timeouts.h"
#include "runtime/base/number.h"

namespace plumeria::fuse {
namespace {

constexpr std::size_t entries_at_once = 1024;
// What is recorded as the parent of a directory that could not be moved to its path. With
// `no_parent` it has been taken out of the tree, and with `unknown_parent` it is still in some
// former parent.
constexpr fs::InodeNumber no_parent = Reloader::private_directory, unknown_parent = no_inode;

}  // namespace

void DirectoryMoves::start(fs::InodeNumber directory, fs::Dentry hint) {
  if (kernel_.is_alone() || !kernel_.inodes.is_directory(directory)) return;
  if (directory == kernel_.connection.root()) return;
  const auto [at, is_new] = moves_.try_emplace(directory);
  Move& move = at->second;
  if (!hint.name.empty()) move.hint = Name(hint);
  move.is_outdated = true;
  if (!is_new) return;
  move.old_parent = kernel_.names.last_parent(directory);
  if (hint.parent != no_inode) set_target(move, hint);
  kernel_.tasks.spawn(follow(directory));
}

void DirectoryMoves::set_target(Move& move, fs::Dentry target) {
  if (move.target.parent != target.parent) kernel_.invalidate_attributes(target.parent);
  move.target = Name(target);
}

bool DirectoryMoves::is_misplaced(const fs::Attributes& directory) const {
  if (!S_ISDIR(directory.mode) || kernel_.is_alone()) return false;
  const auto move = moves_.find(directory.inode);
  if (move != moves_.end() && (move->second.is_uncertain || move->second.may_be_source))
    return true;
  const std::optional<Name> place = kernel_.names.last_name(directory.inode);
  return place && place->parent != directory.parent && place->parent != no_parent;
}

// Any thread may be given a new name within the same parent, because the kernel never refuses such
// a move. A new parent may be given only to the mover.
bool DirectoryMoves::may_give(std::uint32_t thread, fs::Dentry dentry,
                              fs::InodeNumber directory) const {
  if (const auto found = moves_.find(directory); found != moves_.end()) {
    const Move& move = found->second;
    if (thread != 0 && move.call != nullptr && move.call->thread() == thread)
      return move.target.is(dentry);
    if (move.is_uncertain || move.may_be_source) return false;
  }
  const std::optional<Name> place = kernel_.names.last_name(directory);
  if (!place || place->parent == no_parent || place->parent == unknown_parent) return true;
  return place->parent == dentry.parent && kernel_.names.active_names(directory, dentry).empty();
}

bool DirectoryMoves::is_moved_by_reply(std::uint32_t thread, fs::InodeNumber directory) {
  const auto found = moves_.find(directory);
  if (thread == 0 || found == moves_.end()) return false;
  Move& move = found->second;
  if (move.call == nullptr || move.call->thread() != thread) return false;
  if (kernel_.names.inode_at(move.target.dentry()) == directory) return false;
  move.is_uncertain = true;
  return true;
}

bool DirectoryMoves::is_mover(std::uint32_t thread) const {
  return thread != 0 && std::ranges::any_of(moves_, [thread](const auto& move) {
           return move.second.call != nullptr && move.second.call->thread() == thread;
         });
}

bool DirectoryMoves::lets_go(const Request& request) const {
  const auto move = moves_.find(request.inode);
  return move != moves_.end() && move->second.is_renaming &&
         !kernel_.connection.replies().is_killed(request.unique) &&
         waits_in_call_without_path(request.thread);
}

bool DirectoryMoves::is_target_of_another(std::uint32_t thread, fs::Dentry dentry) const {
  return std::ranges::any_of(moves_, [&](const auto& entry) {
    const Move& move = entry.second;
    return move.target.is(dentry) && (move.call == nullptr || move.call->thread() != thread);
  });
}

Duration DirectoryMoves::blocked_for(fs::InodeNumber directory) {
  const auto found = moves_.find(directory);
  if (found == moves_.end()) return {};
  const Move& move = found->second;
  if (move.refused_since && !move.is_uncertain) return kernel_.now() - *move.refused_since;
  return move.call == nullptr ? Duration() : move.call->blocked_for(kernel_.now());
}

bool DirectoryMoves::is_any_blocked() {
  return std::ranges::any_of(
      moves_, [this](const auto& move) { return blocked_for(move.first) >= holder_timeout; });
}

Task<void> DirectoryMoves::wait_unless_blocked(fs::InodeNumber directory) {
  const auto is_over = [this, directory] {
    return !is_following(directory) || blocked_for(directory) >= holder_timeout;
  };
  (void)co_await kernel_.connection.poll(follow_timeout, is_over, &ended_);
}

void DirectoryMoves::renamed(const Request& request) {
  if (kernel_.is_alone() || request.inode == request.new_parent) return;
  const TimePoint now = kernel_.now();
  if (!renamers_.contains(request.thread)) {
    std::erase_if(renamers_, [now](auto& one) { return now - one.second.at > history_timeout; });
  }
  renamers_[request.thread] = {now, request.inode, request.new_parent};
}

void DirectoryMoves::doubt_sources(fs::Dentry from, fs::Dentry to) {
  const fs::InodeNumber held = kernel_.names.inode_at(from);
  std::vector<fs::InodeNumber> sources;
  for (const auto& [directory, move] : moves_) {
    const std::optional<Name> place = kernel_.names.last_name(directory);
    if (directory != held && place && place->is(from)) sources.push_back(directory);
  }
  if (sources.empty()) return;
  sources.push_back(held);
  Connection& connection = kernel_.connection;
  for (const fs::InodeNumber directory : sources) {
    start(directory);
    if (!is_following(directory)) continue;
    Move& move = moves_.at(directory);
    move.may_be_source = move.is_outdated = true;
    kernel_.invalidate_attributes(directory);
    connection.cache_register().add_former_name(connection.node_of(to.parent), to.name,
                                                connection.node_of(directory));
  }
}

// Whether a thread other than `caller` has recently renamed between two directories that are part
// of no move. Such a thread may be holding the rename mutex.
bool DirectoryMoves::has_bystander(std::uint32_t caller) const {
  return std::ranges::any_of(renamers_, [&](const auto& entry) {
    const auto& [thread, renamer] = entry;
    return (thread != caller || thread == 0) && kernel_.now() - renamer.at < history_timeout &&
           !is_part_of_a_move(renamer.from) && !is_part_of_a_move(renamer.to);
  });
}

// Whether a thread that has recently renamed is waiting for a CPU. It may be holding the kernel's
// rename mutex, and sends no request by which the daemon would notice that.
bool DirectoryMoves::is_a_renamer_starved() {
  int looks = 0;
  return std::ranges::any_of(renamers_, [&](auto& entry) {
    auto& [thread, renamer] = entry;
    const Duration age = kernel_.now() - renamer.at;
    if (thread == 0) return age < cache_timeout_max && has_bystander(0);
    if (age >= history_timeout || ++looks > looks_in_a_step_max) return false;
    const auto state = state_of(thread);
    if (!state || state->activity != ThreadState::Activity::runnable) return false;
    if (!renamer.cpu_time) renamer.cpu_time = state->cpu_time;
    return state->cpu_time && *state->cpu_time - *renamer.cpu_time < reader_timeout;
  });
}

// The caller is blamed for a blocked move only if nothing else explains it. The time does not count
// while other threads rename between directories, or while other requests for names are waiting.
Task<bool> DirectoryMoves::wait_unless_in_the_way(Request request, fs::InodeNumber directory) {
  Connection& connection = kernel_.connection;
  const TimePoint began = kernel_.now();
  for (TimePoint others_waited = began; is_following(directory) && !connection.has_ended();) {
    if (request.inode == directory && lets_go(request)) break;
    Move& move = moves_.at(directory);
    const TimePoint now = kernel_.now();
    const bool is_suspect = move.suspects.contains(request.thread) && renamed_across_ < began &&
                            !has_bystander(request.thread);
    if (connection.replies().has_name_request_since(now - stuck_timeout, held_))
      others_waited = now;
    const Duration timeout =
        is_suspect ? 4 * holder_timeout : reply_timeout * (1 + 4 * move.failed_calls);
    // The mover may be waiting for a CPU too. So only the time counts up to its last refused
    // attempt, or up to now if it is sleeping on a lock.
    const bool is_asleep = move.call != nullptr && move.call->blocked_for(now) > Duration();
    const Duration tried =
        (is_asleep ? now : move.last_refused) - std::max(others_waited, renamed_across_);
    const bool is_overdue = std::min(blocked_for(directory), tried) >= timeout;
    if (is_overdue && is_a_renamer_starved()) {
      others_waited = now;
    } else if (is_overdue) {
      if (move.suspects.erase(request.thread) == 0) ++move.failed_calls;
      co_return false;
    }
    co_await connection.pause(began, &ended_);
  }
  co_return true;
}

bool DirectoryMoves::is_parent_in_a_move(fs::InodeNumber directory) const {
  return std::ranges::any_of(moves_, [directory](const auto& entry) {
    return entry.second.target.parent == directory || entry.second.old_parent == directory;
  });
}

bool DirectoryMoves::is_part_of_a_move(fs::InodeNumber directory) const {
  return is_following(directory) || is_parent_in_a_move(directory);
}

bool DirectoryMoves::concerns(fs::InodeNumber directory) const {
  if (moves_.empty() || !kernel_.inodes.is_directory(directory)) return false;
  return is_part_of_a_move(directory) || std::ranges::any_of(moves_, [this](const auto& entry) {
           return entry.second.refused_since.value_or(TimePoint::max()) < renamed_across_;
         });
}

void DirectoryMoves::locked(fs::InodeNumber directory, fs::InodeNumber other) {
  if (moves_.empty()) return;
  locked_[directory] = locked_[other] = kernel_.now();
  if (directory != other) renamed_across_ = kernel_.now();
}

// A call checks a directory's permissions twice: before it locks the directory, and again with the
// lock held. A GETATTR does not say which of the two it is. Delaying the first helps the mover, but
// delaying the second keeps the lock from it. So every GETATTR is first delayed for a short, random
// time. If another caller is seen to hold the lock meanwhile, this one cannot be holding it, and is
// delayed for longer. The queue for the lock thereby empties, and the mover gets its turn.
Task<void> DirectoryMoves::make_way(Request request, bool begins_anew) {
  const fs::InodeNumber inode = request.inode;
  const TimePoint began = kernel_.now();
  const std::uint64_t random = absl::HashOf(request.unique) % 16;
  // A caller that has just started over holds no lock, and has no third try. If it went on, it
  // could get the lock before the mover, and would then be refused for good. All callers of another
  // PID namespace have the thread id 0, so hold_second_try() has to stop those.
  const bool is_second_try = begins_anew && request.thread != 0;
  bool has_no_lock = begins_anew;
  Duration blocked{};
  const auto may_go_on = [&] {
    if (!concerns(inode)) return true;
    if (is_second_try) return false;
    Duration blocked_now{};
    for (const auto& [directory, move] : moves_) {
      blocked_now = std::max(blocked_now, blocked_for(directory));
    }
    blocked = std::max(blocked, blocked_now);
    const Duration waited = kernel_.now() - began;
    has_no_lock |= (is_part_of_a_move(inode) ? locked_[inode] : renamed_across_) > began;
    if (has_no_lock && blocked_now == Duration()) return false;
    if (has_no_lock) return waited >= std::max(follow_timeout, 3 * blocked / 4);
    if (blocked == Duration()) return waited >= follow_timeout;
    return waited >= std::min(blocked / 2, reader_timeout) * random / 16;
  };
  (void)co_await kernel_.connection.poll(cache_timeout_max, may_go_on, &ended_);
}

void DirectoryMoves::restarts(std::uint32_t thread) {
  if (thread == 0) unseen_restart_ = kernel_.now();
}

// A second try looks every component of its paths up again (LOOKUP_REVAL in Linux's
// Documentation/filesystems/path-lookup.rst), before it takes any lock. A caller that has one of
// the two parents locked has already passed their names, and looks up only what is in them.
bool DirectoryMoves::may_be_second_try(const Request& request, fs::Dentry dentry) const {
  if (request.thread != 0 || moves_.empty() || !unseen_restart_) return false;
  if (kernel_.now() - *unseen_restart_ >= cache_timeout_max) return false;
  const fs::InodeNumber directory = kernel_.names.inode_at(dentry);
  return directory != no_inode && is_parent_in_a_move(directory);
}

Task<void> DirectoryMoves::hold_second_try(Request request, fs::Dentry dentry) {
  const fs::InodeNumber directory = kernel_.names.inode_at(dentry);
  const auto has_ended = [this, directory] { return !is_parent_in_a_move(directory); };
  held_.insert(request.unique);
  (void)co_await kernel_.connection.poll(cache_timeout_max, has_ended, &ended_);
  held_.erase(request.unique);
}

void DirectoryMoves::passes(const Request& request) {
  for (auto& [directory, move] : moves_) {
    if (move.old_parent == request.inode || move.target.parent == request.inode) {
      move.suspects.insert(request.thread);
    }
  }
}

Task<void> DirectoryMoves::follow(fs::InodeNumber directory) {
  Connection& connection = kernel_.connection;
  Move& move = moves_.at(directory);
  while (!connection.has_ended() && kernel_.inodes.is_directory(directory) &&
         (std::exchange(move.is_outdated, false) || move.refused_since)) {
    const TimePoint began = kernel_.now();
    const int error = co_await try_to_move(directory, &move);
    if (error != ESTALE) {
      if (error != 0) kernel_.report_failure(directory, "follow a rename", error);
      move.refused_since.reset();
      continue;
    }
    move.last_refused = began;
    if (!move.refused_since) {
      move.refused_since = kernel_.now();
      kernel_.invalidate_attributes(move.old_parent);
    }
    co_await connection.pause(*move.refused_since);
  }
  moves_.erase(directory);
  if (moves_.empty()) locked_.clear();
  ended_.notify_all();
}

// One attempt to move the directory. Returns 0 or an errno; ESTALE means that it must be repeated.
Task<int> DirectoryMoves::try_to_move(fs::InodeNumber directory, Move* move) {
  InodeNames& names = kernel_.names;
  const Result<std::vector<PathStep>> path = co_await path_to(directory, move->hint.text);
  if (!path) co_return errno_of(path.error().code);
  if (path->empty()) co_return co_await take_out_of_the_tree(directory);
  set_target(*move, {fs::InodeNumber{path->back().parent}, path->back().name});
  move->hint = move->target;
  move->old_parent = names.last_parent(directory);
  const fs::Dentry target = move->target.dentry();
  if (names.inode_at(target) == directory && may_give(0, target, directory)) co_return 0;

  // A caller that has yet to take a reply with a former name would move the directory back there.
  // So the move first passes a barrier in each such parent.
  const TimePoint began = kernel_.now();
  std::vector<Name> barriers = names.active_names(directory, target);
  std::erase_if(barriers, [&](const Name& name) {
    return !names.may_be_in_flight(directory, name.dentry());
  });
  for (Name& name : barriers) name.text.clear();
  if (!barriers.empty()) {
    move->call = kernel_.invalidate_dentries(std::move(barriers));
    (void)co_await ThreadPool::finish(move->call);
  }
  const bool was_uncertain = move->is_uncertain;
  bool is_renamed = false;
  if (move_by_rename_ && !was_uncertain && !move->may_be_source) {
    move->is_renaming = true;
    is_renamed = co_await move_by_rename_(directory, move->target, &move->call);
    move->is_renaming = false;
  }
  if (!is_renamed) {
    move->call =
        kernel_.connection.threads().start([&device = kernel_.connection.device(), steps = *path] {
          return walk_path(device, steps);
        });
  }
  const int error = co_await ThreadPool::finish(move->call);
  if (error != 0) move->is_uncertain = was_uncertain;
  if (error == ESTALE || !kernel_.inodes.is_directory(directory)) co_return error;
  if (error != 0) co_return co_await take_out_of_the_tree(directory);

  for (const Name& name : names.active_names(directory, target))
    names.remove(began, directory, name.dentry());
  if (names.is_given_since(began, directory, target)) co_return ESTALE;
  names.add(kernel_.now(), directory, /*is_directory=*/true, target, /*is_cached=*/false);
  move->is_uncertain = false;
  if (!move->is_outdated) move->may_be_source = false;
  co_return 0;
}

// For a directory that has no path which the daemon can walk. If the kernel has it under a wrong
// parent, it is moved into the private directory of Reloader. Paths from it downwards then still
// work, and paths through its ".." fail. Otherwise only its former names are invalidated.
Task<int> DirectoryMoves::take_out_of_the_tree(fs::InodeNumber directory) {
  auto found = co_await kernel_.operations.getattr(directory);
  if (!found) co_return found.error().code == Errc::stale ? 0 : errno_of(found.error().code);
  const fs::Dentry nowhere{no_parent, {}};
  if (!is_misplaced(found->value)) {
    found->pins.clear();
    const std::vector<Name> former = kernel_.names.active_names(directory, nowhere);
    if (found->value.links == 0 || former.empty()) co_return 0;
    const TimePoint began = kernel_.now();
    const auto call = moves_.at(directory).call = kernel_.invalidate_dentries(former);
    const int error = co_await ThreadPool::finish(call);
    for (const Name& name : former) kernel_.names.remove(began, directory, name.dentry());
    co_return error;
  }
  const std::uint64_t failures = kernel_.statistics.failed_invalidations;
  const Reloader::Outcome outcome = co_await reloader_.reload(directory, ReloadBy::lookup);
  const bool moved = outcome.size.has_value();
  if (!moved && kernel_.statistics.failed_invalidations == failures) co_return ESTALE;
  if (!kernel_.inodes.is_directory(directory)) co_return 0;
  for (const Name& name : kernel_.names.active_names(directory, nowhere)) {
    kernel_.names.remove(TimePoint::max(), directory, name.dentry());
  }
  const std::string text = std::to_string(raw(directory));
  const fs::Dentry place{moved ? no_parent : unknown_parent, text};
  kernel_.names.add(kernel_.now(), directory, /*is_directory=*/true, place, /*is_cached=*/false);
  kernel_.names.remove(TimePoint::max(), directory, place);
  co_return 0;
}

// No lock is held from one step to the next, so a concurrent rename can make the steps
// inconsistent.
Task<Result<std::vector<PathStep>>> DirectoryMoves::path_to(fs::InodeNumber directory,
                                                            std::string hint) {
  std::vector<PathStep> path;
  constexpr std::size_t steps_at_once = 1024;  // Paths can be arbitrarily deep.
  absl::flat_hash_set<fs::InodeNumber> passed;
  for (fs::InodeNumber inode = directory; inode != kernel_.connection.root();) {
    if (path.size() % steps_at_once == steps_at_once - 1) {
      co_await yield_to(kernel_.connection.executor());
    }
    if (inode == fs::root_inode) {  // The directory is outside the mounted subdirectory.
      path.clear();
      co_return path;
    }
    auto found = co_await kernel_.operations.getattr(inode);
    const bool is_removed = found ? found->value.links == 0 : found.error().code == Errc::stale;
    if (is_removed && path.empty()) co_return path;
    if (!found) co_return fail(std::move(found).error());
    if (is_removed || !passed.insert(inode).second) co_return fail(Errc::stale);
    const fs::InodeNumber parent = found->value.parent;
    found->pins.clear();
    CO_TRY(std::string name, co_await name_in_parent(inode, parent, std::exchange(hint, {})));
    const bool is_stale =
        table_.cached_at(kernel_.now(), {parent, name}).value_or(inode) != inode ||
        kernel_.old_files.uncovered_at({parent, name}) != no_inode;
    path.push_back({raw(parent), raw(inode), std::move(name), is_stale});
    inode = parent;
  }
  std::ranges::reverse(path);
  co_return path;
}

Task<Result<std::string>> DirectoryMoves::name_in_parent(fs::InodeNumber directory,
                                                         fs::InodeNumber parent, std::string hint) {
  // Most renames keep the last component of the path. So the hint and the known name are tried
  // first, which saves reading the whole parent.
  std::vector<std::string> names;
  if (!hint.empty()) names.push_back(std::move(hint));
  if (std::optional<Name> known = kernel_.names.last_name(directory)) names.push_back(known->text);
  CO_TRY(auto found, co_await kernel_.operations.find_names(parent, names));
  found.pins.clear();
  for (std::size_t i = 0; i < names.size(); ++i) {
    if (found.value[i] == directory) co_return names[i];
  }
  for (std::uint64_t cookie = 0;;) {
    CO_TRY(const auto listing,
           co_await kernel_.operations.readdir(parent, cookie, entries_at_once, false));
    if (listing.value.empty()) co_return fail(Errc::stale);
    for (const fs::DirectoryEntry& entry : listing.value) {
      if (entry.inode == directory && entry.name != "..") co_return entry.name;
    }
    cookie = listing.value.back().cookie;
  }
}

}  // namespace plumeria::fuse
