#include "node/fuse/losses/loss_reporter.h"

#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <signal.h>

#include <cerrno>

#include "node/fuse/connection/thread_state.h"
#include "node/fuse/protocol/wire.h"

namespace plumeria::fuse {
namespace {

// How long the process of a thread is cached. The kernel assigns thread ids cyclically, and does
// not come round to the same id this quickly.
constexpr Duration thread_number_lifetime = 100ms;
constexpr Duration ended_process_check_interval = 1s;

}  // namespace

fs::Author LossReporter::author_of(std::uint32_t thread, std::uint32_t uid,
                                   std::uint64_t lock_owner) {
  if (thread != 0) {
    const auto [known, is_new] = processes_.try_emplace(thread);
    if (is_new) {
      known->second = process_of(thread).value_or(ProcessState()).pid;
      clear_processes_.set(executor_.now() + thread_number_lifetime);
    }
    if (known->second != 0) return {.process = known->second};
  }
  return {.uid = knows_users_ ? uid : unknown_id, .lock_owner = lock_owner};
}

Result<fs::Author> LossReporter::begin_change(std::uint64_t request, fs::ChangeKind kind) {
  const auto found = replies_.unanswered().find(request);
  // A request that is answered already has had an early reply, because its caller was killed.
  if (found == replies_.unanswered().end()) return fail(Errc::interrupted);
  const Replies::Unanswered& call = found->second;
  const fs::Author author = author_of(call.thread, call.uid, call.lock_owner);
  const bool is_minor = kind == fs::ChangeKind::attributes || kind == fs::ChangeKind::allocation;
  using enum LossNotices::Call;
  if (!notices_.take(author, is_minor ? attributes : essential)) return author;
  const std::string who = author.process != 0 ? absl::StrCat("process ", author.process)
                                              : "a process that the daemon cannot see";
  return fail_because(Errc::io, absl::StrCat("an earlier change by ", who, " was lost"));
}

std::vector<fs::Author> LossReporter::mappers_of(fs::InodeNumber inode) const {
  std::vector<fs::Author> mappers;
  for (auto one = writers_.lower_bound({inode, fs::HandleId{}});
       one != writers_.end() && one->first.first == inode; ++one) {
    if (one->second) mappers.push_back(*one->second);
  }
  return mappers;
}

void LossReporter::changes_lost(const std::vector<fs::Author>& authors) {
  for (const fs::Author& author : authors) notices_.add(author);
  next_check_.set(executor_.now());
}

// Removes the notices of processes that have ended, so that a later process with the same id does
// not inherit one. It repeats itself for as long as there are notices.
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
      writers_.erase({request.inode, request.handle});
      return error;
    case FUSE_FLUSH:
      if (notices_.empty() || !writers_.contains({request.inode, request.handle})) return error;
      return report(request, error, LossNotices::Call::close);
    case FUSE_FSYNC:
    case FUSE_FSYNCDIR:
      return notices_.empty() ? error : report(request, error, LossNotices::Call::essential);
    default:
      return error;
  }
}

void LossReporter::opened(const Request& request, fs::InodeNumber inode, fuse_open_out out) {
  const std::uint32_t access = request.open_flags & O_ACCMODE;
  if (access == O_RDONLY) return;
  std::optional<fs::Author>& mapper = writers_[{inode, fs::HandleId{out.fh}}];
  if (access == O_RDWR) mapper = author_of(request.thread, request.caller.uid, /*lock_owner=*/0);
}

int LossReporter::report(const Request& request, int error, LossNotices::Call call) {
  const fs::Author author = author_of(request.thread, request.caller.uid, request.lock_owner);
  return notices_.take(author, call) && error == 0 ? EIO : error;
}

void LossReporter::save(SavedSession& saved) const {
  saved.loss_notices = notices_.save();
  for (const auto& [key, mapper] : writers_) {
    if (mapper) saved.mappers.push_back({key.first, key.second, *mapper});
  }
}

void LossReporter::restore(const SavedSession& saved) {
  for (const SavedHandle& one : saved.handles) {
    if ((one.flags & O_ACCMODE) != O_RDONLY) writers_.try_emplace({one.inode, one.handle});
  }
  for (const SavedMapper& one : saved.mappers) writers_[{one.inode, one.handle}] = one.author;
  for (const LossNotice& notice : saved.loss_notices) notices_.restore(notice);
  forget_ended_processes();
}

}  // namespace plumeria::fuse
