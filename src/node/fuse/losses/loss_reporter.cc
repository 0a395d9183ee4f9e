#include "node/fuse/losses/loss_reporter.h"

#include <absl/container/flat_hash_set.h>
#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>

#include "node/fuse/connection/thread_state.h"
#include "node/fuse/protocol/wire.h"
#include "runtime/os/process/pidfd.h"

namespace plumeria::fuse {

using mount::UnacknowledgedLosses;

namespace {

// How long the process of a thread is cached. The kernel assigns thread ids cyclically, and does
// not come round to the same id this quickly.
constexpr Duration thread_number_lifetime = 100ms;
constexpr Duration ended_session_check_interval = 1s;
constexpr std::uint64_t no_leader = 0, unknown_leader = ~std::uint64_t{0};
static_assert(UnacknowledgedLosses::unknown_user == unknown_id);

// A daemon in the foreground may be in a script's group and session, but is no part of the script.
std::uint64_t group_and_session_of(std::uint32_t process) {
  const auto id = static_cast<pid_t>(process);
  if (id == 0 || id == ::getpid()) return 0;
  return mount::group_and_session(std::max(::getpgid(id), 0), std::max(::getsid(id), 0));
}

// From Linux 6.9 on, the inode of a pidfd tells a process from all others that have had its id.
std::uint64_t leader_of(std::uint32_t session) {
  const auto id = static_cast<pid_t>(session);
  if (::kill(id, 0) != 0 && errno == ESRCH) return no_leader;
  const os::FileDescriptor process = os::open_pidfd(id);
  struct stat status{};
  return process && ::fstat(process.get(), &status) == 0 ? status.st_ino : unknown_leader;
}

// The kernel gives no process the id of a session that still has members.
bool is_replaced(const UnacknowledgedLosses::Session& session) {
  if (session.id == 0 || session.leader == unknown_leader) return false;
  const std::uint64_t leader = leader_of(session.id);
  return leader != no_leader && leader != unknown_leader && leader != session.leader;
}

std::optional<std::vector<pid_t>> all_processes() {
  const auto names = os::names_in("/proc");
  if (!names) return std::nullopt;
  std::vector<pid_t> all;
  for (const std::string& name : *names) {
    if (const pid_t id = std::atoi(name.c_str()); id > 0) all.push_back(id);
  }
  return all;
}

// Nothing if a process has ended during the search, because it may have left a child unseen.
std::optional<absl::flat_hash_set<std::uint32_t>> all_sessions() {
  const auto processes = all_processes();
  if (!processes) return std::nullopt;
  absl::flat_hash_set<std::uint32_t> sessions;
  for (const pid_t process : *processes) {
    const pid_t session = ::getsid(process);
    if (session < 0 && errno == ESRCH) return std::nullopt;
    sessions.insert(static_cast<std::uint32_t>(session));
  }
  return sessions;
}

// The handle through which a request changes its file, or 0.
fs::HandleId handle_of(const Replies::Unanswered& call) {
  Arguments in = call.arguments();
  if (call.opcode == FUSE_WRITE) return fs::HandleId{in.get<fuse_write_in>().fh};
  if (call.opcode == FUSE_FALLOCATE) return fs::HandleId{in.get<fuse_fallocate_in>().fh};
  if (call.opcode != FUSE_SETATTR) return {};
  const auto changes = in.get<fuse_setattr_in>();
  return fs::HandleId{(changes.valid & FATTR_FH) != 0 ? changes.fh : 0};
}

}  // namespace

fs::Author LossReporter::author_of(std::uint32_t thread, std::uint32_t uid) {
  fs::Author author{.uid = unknown_id};
  if (thread != 0) {
    const auto [known, is_new] = processes_.try_emplace(thread, author);
    if (is_new) {
      known->second.process = process_id_of(thread);
      known->second.group = group_and_session_of(known->second.process);
      const auto state = knows_users_ ? std::nullopt : process_of(thread);
      if (state) known->second.uid = state->uid;
      clear_processes_.set(executor_.now() + thread_number_lifetime);
    }
    author = known->second;
  }
  if (knows_users_) author.uid = uid;
  return author;
}

bool LossReporter::is_stopped(const fs::Author& caller) {
  if (!unacknowledged_.stops(caller)) return false;
  for (const auto& session : unacknowledged_.sessions(mount::session_of(caller))) {
    if (is_replaced(session)) unacknowledged_.session_ended(session);
  }
  return caller.process != static_cast<std::uint32_t>(::getpid()) && unacknowledged_.stops(caller);
}

Result<fs::Author> LossReporter::begin_change(std::uint64_t request, fs::ChangeKind) {
  const auto found = replies_.unanswered().find(request);
  // A request that is answered already has had an early reply, because its caller was killed.
  if (found == replies_.unanswered().end()) return fail(Errc::interrupted);
  const Replies::Unanswered& call = found->second;
  // The mount refuses the holder of a lost lock. This is for those who have inherited its handle.
  if (holders_.any_lost()) TRY_STATUS(holders_.check(call.inode, handle_of(call)));
  const fs::Author author = author_of(call.thread, call.uid);
  if (!is_stopped(author)) return author;
  return fail_because(Errc::io, absl::StrCat("the session of process ", author.process,
                                             " has lost changes; run `plumeria sync`"));
}

// A process that is closing a descriptor no longer shows it, but may have stored under its lock.
std::optional<bool> LossReporter::shares_lost_lock(const fs::Author& author) {
  for (const auto& [unique, call] : replies_.unanswered()) {
    if (call.opcode != FUSE_FLUSH || author.process == 0) continue;
    const fs::HandleId handle{call.arguments().get<fuse_flush_in>().fh};
    const bool is_its = author_of(call.thread, call.uid).process == author.process;
    if (is_its && !holders_.check(call.inode, handle)) return true;
  }
  return sharers_.shares(author);
}

std::vector<fs::Author> LossReporter::mappers_of(fs::InodeNumber inode) const {
  std::vector<fs::Author> mappers;
  for (auto one = mappers_.lower_bound({inode, fs::HandleId{}});
       one != mappers_.end() && one->first.first == inode; ++one) {
    mappers.push_back(one->second);
  }
  return mappers;
}

// An author from release 1.3 has neither a session nor a user. Its process, or another of its
// group, has them.
fs::Author LossReporter::with_session(fs::Author author) {
  if (author.process == 0 || mount::session_of(author) != 0) return author;
  for (const pid_t process : all_processes().value_or(std::vector<pid_t>())) {
    const auto id = static_cast<std::uint32_t>(process);
    const std::uint32_t group = mount::group_of(author);
    if (id != author.process && (group == 0 || ::getpgid(process) != static_cast<pid_t>(group))) {
      continue;
    }
    const fs::Author found{.process = id, .group = group_and_session_of(id)};
    if (mount::session_of(found) == 0) continue;
    const std::optional<ProcessState> state = process_of(id);
    return {.process = id, .uid = state ? state->uid : author.uid, .group = found.group};
  }
  return author;
}

void LossReporter::changes_lost(const std::vector<fs::Author>& authors) {
  std::vector<fs::Author> complete;
  for (const fs::Author& author : authors) complete.push_back(with_session(author));
  unacknowledged_.add(complete, leader_of);
  next_check_.set(executor_.now() + ended_session_check_interval);
}

// A later session may get the id of one that has ended, and its leader may end before anybody looks
// at it. This repeats itself for as long as sessions are stopped.
void LossReporter::forget_ended_sessions() {
  std::vector<UnacknowledgedLosses::Session> stopped = unacknowledged_.sessions();
  std::erase_if(stopped, [](const auto& session) { return session.id == 0; });
  if (stopped.empty()) return;
  next_check_.set(executor_.now() + ended_session_check_interval);
  const auto lacks_leader = [](const auto& session) { return leader_of(session.id) == no_leader; };
  const auto living = std::ranges::any_of(stopped, lacks_leader) ? all_sessions() : std::nullopt;
  for (const auto& session : stopped) {
    const bool is_empty = living && lacks_leader(session) && !living->contains(session.id);
    if (is_empty || is_replaced(session)) unacknowledged_.session_ended(session);
  }
}

int LossReporter::replying(const Request& request, int error, ByteView body) {
  Arguments out(body);
  switch (request.opcode) {
    case FUSE_OPEN:
      if (error == 0) opened(request, request.inode, out.get<fuse_open_out>());
      return error;
    case FUSE_CREATE:
    case FUSE_TMPFILE: {
      const fs::InodeNumber inode{out.get<fuse_entry_out>().nodeid};
      if (error == 0) opened(request, inode, out.get<fuse_open_out>());
      return error;
    }
    case FUSE_RELEASE:
      mappers_.erase({request.inode, request.handle});
      return error;
    case FUSE_FSYNC:
    case FUSE_FSYNCDIR:
      if (error != 0 || unacknowledged_.empty()) return error;
      return is_stopped(author_of(request.thread, request.caller.uid)) ? EIO : 0;
    default:
      return error;
  }
}

fs::Author LossReporter::author_of(std::uint64_t request) {
  const auto found = replies_.unanswered().find(request);
  if (found == replies_.unanswered().end()) return {};
  fs::Author author = author_of(found->second.thread, found->second.uid);
  // The journal takes an empty author for that of a page, which a hidden root would otherwise be.
  if (author.process == 0) author.lock_owner = 1;
  return author;
}

void LossReporter::opened(const Request& request, fs::InodeNumber inode, fuse_open_out out) {
  if ((request.open_flags & O_ACCMODE) != O_RDWR) return;
  mappers_[{inode, fs::HandleId{out.fh}}] = author_of(request.thread, request.caller.uid);
}

void LossReporter::save(SavedSession& saved) const {
  saved.lock_holders = holders_.save();
  // Release 1.3 compares the whole field.
  for (mount::LockHolder& one : saved.lock_holders) one.author.group = mount::group_of(one.author);
  for (const auto& [key, mapper] : mappers_)
    saved.mappers.push_back({key.first, key.second, mapper});
}

void LossReporter::restore(const SavedSession& saved) {
  for (const SavedMapper& one : saved.mappers) mappers_[{one.inode, one.handle}] = one.author;
  holders_.restore(saved.lock_holders);
  if (saved.unacknowledged) unacknowledged_.restore(*saved.unacknowledged);
  std::vector<fs::Author> authors;
  for (const SavedNotice& notice : saved.loss_notices) {
    authors.push_back(notice.author);
    const auto id = static_cast<pid_t>(notice.author.process);
    if (id < 0) authors.back().group = static_cast<std::uint32_t>(-id);
  }
  const bool is_unsynced = saved.sync_loss && !std::ranges::contains(saved.users_told, 0u);
  if (!saved.unacknowledged && (is_unsynced || saved.mount.unsynced_loss || !authors.empty())) {
    unacknowledged_.name("(those that the previous daemon has logged)", {});
    changes_lost(authors);
  }
}

}  // namespace plumeria::fuse
