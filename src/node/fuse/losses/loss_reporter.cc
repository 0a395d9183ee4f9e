#include "node/fuse/losses/loss_reporter.h"

#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <signal.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "node/fuse/connection/thread_state.h"
#include "node/fuse/protocol/wire.h"

namespace plumeria::fuse {

using mount::LossNotices;

namespace {

constexpr int ancestors_max = 8;
// How long the process of a thread is cached. The kernel assigns thread ids cyclically, and does
// not come round to the same id this quickly.
constexpr Duration thread_number_lifetime = 100ms;
constexpr Duration ended_process_check_interval = 1s;

// A daemon in the foreground may be in a script's group, whose notice its own calls must not end.
std::uint32_t group_of(std::uint32_t process) {
  const auto id = static_cast<pid_t>(process);
  return id == 0 || id == ::getpid() ? 0 : static_cast<std::uint32_t>(std::max(::getpgid(id), 0));
}

// Whether an ancestor in the same session has lost a lock. In `flock FILE timeout 1h JOB`, the job
// has another process group than the holder. In a loser's session, doubt counts as a loss.
bool descends_from_loser(const mount::LockHolders& holders, std::uint32_t process) {
  const pid_t session = ::getsid(static_cast<pid_t>(process));
  const auto is_in_session = [session](const fs::Author& loser) {
    return loser.process != 0 && ::getsid(static_cast<pid_t>(loser.process)) == session;
  };
  if (std::ranges::none_of(holders.losers(), is_in_session)) return false;
  for (int depth = 0; process != 0 && depth < ancestors_max; ++depth) {
    const std::optional<ProcessState> state = process_of(process);
    if (!state) return true;
    process = state->parent;
    if (process == 0 || ::getsid(static_cast<pid_t>(process)) != session) return false;
    if (holders.has_lost({.process = process})) return true;
  }
  return false;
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

fs::Author LossReporter::author_of(std::uint32_t thread, std::uint32_t uid,
                                   std::uint64_t lock_owner) {
  if (thread != 0) {
    const auto [known, is_new] = processes_.try_emplace(thread);
    if (is_new) {
      known->second.process = process_id_of(thread);
      known->second.group = group_of(known->second.process);
      clear_processes_.set(executor_.now() + thread_number_lifetime);
    }
    if (known->second.process != 0) return known->second;
  }
  return {.uid = knows_users_ ? uid : unknown_id, .lock_owner = lock_owner};
}

bool LossReporter::has_notice(const Request& request) {
  return !notices_.empty() &&
         notices_.has(author_of(request.thread, request.caller.uid, request.lock_owner));
}

Result<fs::Author> LossReporter::begin_change(std::uint64_t request, fs::ChangeKind kind) {
  const auto found = replies_.unanswered().find(request);
  // A request that is answered already has had an early reply, because its caller was killed.
  if (found == replies_.unanswered().end()) return fail(Errc::interrupted);
  const Replies::Unanswered& call = found->second;
  // The mount refuses the holder of a lost lock. This is for those who have inherited its handle.
  if (holders_.any_lost()) TRY_STATUS(holders_.check(call.inode, handle_of(call)));
  const fs::Author author = author_of(call.thread, call.uid, call.lock_owner);
  if (holders_.any_lost() && descends_from_loser(holders_, author.process)) {
    return fail_because(
        Errc::io, absl::StrCat("an ancestor of process ", author.process, " has lost a file lock"));
  }
  const bool is_minor = kind == fs::ChangeKind::attributes || kind == fs::ChangeKind::allocation;
  using enum LossNotices::Call;
  if (!notices_.take(author, is_minor ? attributes : essential)) return author;
  const std::string who = author.process != 0
                              ? absl::StrCat("process ", author.process, " or its group")
                              : "a process that the daemon cannot see";
  return fail_because(Errc::io, absl::StrCat("an earlier change by ", who, " was lost"));
}

std::vector<fs::Author> LossReporter::mappers_of(fs::InodeNumber inode) const {
  std::vector<fs::Author> mappers;
  for (auto one = mappers_.lower_bound({inode, fs::HandleId{}});
       one != mappers_.end() && one->first.first == inode; ++one) {
    mappers.push_back(one->second);
  }
  return mappers;
}

void LossReporter::changes_lost(const std::vector<fs::Author>& authors) {
  for (const fs::Author& author : authors) notices_.add(author);
  next_check_.set(executor_.now());
}

// Removes the notices of processes and groups that have ended, so that a later one with the same id
// does not inherit one. It repeats itself for as long as there are notices.
void LossReporter::forget_ended_processes() {
  notices_.remove_if([](const fs::Author& author) {
    return author.process != 0 && ::kill(static_cast<pid_t>(author.process), 0) != 0 &&
           errno == ESRCH;
  });
  if (!notices_.empty()) next_check_.set(executor_.now() + ended_process_check_interval);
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
    case FUSE_FSYNCDIR: {
      if (notices_.empty()) return error;
      const fs::Author author = author_of(request.thread, request.caller.uid, request.lock_owner);
      return notices_.take(author, LossNotices::Call::essential) && error == 0 ? EIO : error;
    }
    default:
      return error;
  }
}

fs::Author LossReporter::author_of(std::uint64_t request) {
  const auto found = replies_.unanswered().find(request);
  if (found == replies_.unanswered().end()) return {};
  return author_of(found->second.thread, found->second.uid, found->second.lock_owner);
}

void LossReporter::opened(const Request& request, fs::InodeNumber inode, fuse_open_out out) {
  if ((request.open_flags & O_ACCMODE) != O_RDWR) return;
  mappers_[{inode, fs::HandleId{out.fh}}] =
      author_of(request.thread, request.caller.uid, /*lock_owner=*/0);
}

void LossReporter::save(SavedSession& saved) const {
  saved.loss_notices = notices_.save();
  saved.lock_holders = holders_.save();
  for (const auto& [key, mapper] : mappers_)
    saved.mappers.push_back({key.first, key.second, mapper});
}

void LossReporter::restore(const SavedSession& saved) {
  for (const SavedMapper& one : saved.mappers) mappers_[{one.inode, one.handle}] = one.author;
  holders_.restore(saved.lock_holders);
  for (const mount::LossNotice& notice : saved.loss_notices) notices_.restore(notice);
  forget_ended_processes();
}

}  // namespace plumeria::fuse
