#include "node/fuse/events/echo_gate.h"

#include <absl/strings/str_format.h>
#include <sys/stat.h>

#include <algorithm>
#include <cerrno>

#include "node/fuse/connection/thread_state.h"
#include "node/fuse/events/ghosts.h"

namespace plumeria::fuse::events {
namespace {

fs::Attributes ghost_attributes(std::uint64_t node) {
  const std::uint32_t type = node % 2 == 1 ? S_IFDIR : S_IFREG;
  return {.inode = fs::InodeNumber{node}, .mode = type | 0700, .links = 1};
}

// SYNCFS and DESTROY come from whichever thread drops the last reference to the file system.
bool only_reads(std::uint32_t opcode) {
  constexpr std::uint32_t kinds[] = {FUSE_LOOKUP,  FUSE_GETATTR,     opcode_statx, FUSE_GETXATTR,
                                     FUSE_OPENDIR, FUSE_READDIRPLUS, FUSE_READDIR, FUSE_STATFS,
                                     FUSE_SYNCFS,  FUSE_DESTROY};
  return std::ranges::count(kinds, opcode) > 0;
}

}  // namespace

// The ghosts begin at a random number, because the kernel may still have those of a predecessor.
EchoGate::EchoGate(CacheParts& cache, AttributeRequests& attributes)
    : Handler(cache), attributes_(attributes) {
  os::RealRandom random;
  outside_name_ = absl::StrFormat(".plumeria-%016x%016x", random.next(), random.next());
  last_ghost_ = first_ghost + 2 * random.below(1ull << 60);
}

void EchoGate::add(std::weak_ptr<EchoCaller> caller) {
  std::erase_if(callers_, [](const auto& one) { return one.expired(); });
  callers_.push_back(std::move(caller));
}

std::shared_ptr<EchoCaller> EchoGate::caller_of(std::uint32_t thread) const {
  for (const std::weak_ptr<EchoCaller>& one : callers_) {
    std::shared_ptr<EchoCaller> caller = one.lock();
    if (caller != nullptr && caller->call->thread() == thread) return caller;
  }
  return nullptr;
}

std::optional<Task<void>> EchoGate::intercept(Request& request, Arguments arguments) {
  const auto refuse = [&](int error) {
    replies_.failed(request, error);
    return Task<void>();
  };
  // The kernel sends these in the background, so their thread says nothing about them.
  if (request.opcode == FUSE_RELEASEDIR) return std::nullopt;
  if (request.opcode == FUSE_RELEASE) {
    if (raw(request.handle) != echo_handle) return std::nullopt;
    replies_.done(request);
    return Task<void>();
  }
  EchoMarks& marks = kernel_.connection.cache_register().echo_marks();
  if (marks.contains(request.thread)) {
    if (const std::shared_ptr<EchoCaller> caller = caller_of(request.thread)) {
      if (must_give_way(request, *caller) || may_meet_directory(request, arguments, *caller)) {
        return refuse(EINTR);
      }
      if (is_for_handler(request, arguments, *caller)) return std::nullopt;
      return answer(request, arguments, *caller);
    }
    // The mark is that of a dead daemon's thread, unless its id has gone to another since.
    if (may_be_killed(request.thread)) return refuse(EINTR);
    marks.remove(request.thread);
  }
  if (is_ghost(raw(request.inode))) return refuse(ESTALE);
  return std::nullopt;
}

// A rename(2) between two parents ends by locking the moved directory. Another caller may have that
// lock, and be waiting for the move. The echo then fails, and the new path is looked up instead.
bool EchoGate::must_give_way(const Request& request, const EchoCaller& caller) const {
  if (caller.pretences == nullptr || !only_reads(request.opcode)) return false;
  const Pretence& source = caller.pretences->front();
  if (source.as != Pretence::As::real_directory ||
      source.name.parent == caller.pretences->back().name.parent) {
    return false;
  }
  return std::ranges::any_of(replies_.unanswered(), [&](const auto& other) {
    return other.second.inode == source.directory && other.second.thread != request.thread;
  });
}

// The kernel revalidates a dentry without locking its parent. A directory can thus be moved while
// the LOOKUP of its former name is on its way, and the reply would drop it at its new place.
bool EchoGate::may_meet_directory(const Request& request, Arguments arguments,
                                  const EchoCaller& caller) const {
  if (request.opcode != FUSE_LOOKUP) return false;
  const DirectoryMoves& moves = cache_.dentries.moves();
  const Pretence* const pretence = pretence_for(request, arguments.text(), caller);
  if (pretence == nullptr || moves.is_mover(request.thread)) return false;
  const fs::Dentry dentry = pretence->name.dentry();
  if (kernel_.names.has_moved_from_since(dentry.parent, caller.began)) return true;
  return pretence->as == Pretence::As::real_file &&
         (kernel_.inodes.is_directory(kernel_.names.inode_at(dentry)) ||
          moves.is_target_of_another(request.thread, dentry));
}

Pretence* EchoGate::pretence_for(const Request& request, const std::string& name,
                                 const EchoCaller& caller) const {
  if (caller.pretences == nullptr) return nullptr;
  const fs::Dentry dentry{is_ghost(raw(request.inode)) ? no_inode : request.inode, name};
  for (Pretence& one : *caller.pretences) {
    if (one.name.is(dentry)) return &one;
  }
  return nullptr;
}

// A GETATTR takes the inode's lock like any other. Answering it without the lock would make the
// kernel ignore the replies to other callers, and with them a directory's new mode.
bool EchoGate::is_for_handler(const Request& request, Arguments arguments,
                              const EchoCaller& caller) const {
  if (is_ghost(raw(request.inode)) || !only_reads(request.opcode)) return false;
  if (request.opcode != FUSE_LOOKUP) return true;
  const std::string name = arguments.text();
  const Pretence* const pretence = pretence_for(request, name, caller);
  return pretence == nullptr ? name != outside_name_ : pretence->as == Pretence::As::real_file;
}

Task<void> EchoGate::answer(Request& request, Arguments arguments, const EchoCaller& caller) {
  const bool is_about_ghost = is_ghost(raw(request.inode));
  if (is_about_ghost || is_ghost(raw(request.new_parent))) {
    kernel_.in_flight.heard_from(request.thread);
  } else if (request.inode == kernel_.connection.root() || kernel_.inodes.contains(request.inode)) {
    cache_.heard_from(request);
  } else {
    replies_.failed(request, EINTR);  // It is a placeholder.
    return {};
  }
  switch (request.opcode) {
    case FUSE_LOOKUP:
      if (Pretence* const pretence = pretence_for(request, arguments.text(), caller)) {
        return pretend(request, caller.pretences, pretence);
      }
      reply_ghost(request, /*is_directory=*/true);
      break;
    case FUSE_SETATTR:
      if (!is_about_ghost) return attributes_.repeat_attributes(request);
      [[fallthrough]];
    case FUSE_GETATTR:
    case opcode_statx:
      reply_attributes(request, ghost_attributes(raw(request.inode)), {});
      break;
    case FUSE_GETXATTR:
      replies_.failed(request, ENODATA);
      break;
    case FUSE_OPEN:
      replies_.with(request, echo_open);
      break;
    case FUSE_REMOVEXATTR:
      replies_.done(request);
      break;
    case FUSE_MKNOD:
    case FUSE_MKDIR:
    case FUSE_UNLINK:
    case FUSE_RMDIR:
    case FUSE_RENAME:
    case FUSE_RENAME2:
      answer_change_of_names(request, caller.pretences);
      break;
    default:
      replies_.failed(request, EPERM);
  }
  return {};
}

// For a name without a LOOKUP the kernel has used a cached dentry, which may be a true one.
void EchoGate::answer_change_of_names(const Request& request, const Pretences& pretences) {
  if (pretences == nullptr || !std::ranges::all_of(*pretences, &Pretence::is_given)) {
    return replies_.failed(request, EBUSY);
  }
  if (request.opcode == FUSE_MKNOD || request.opcode == FUSE_MKDIR) {
    return reply_ghost(request, request.opcode == FUSE_MKDIR);
  }
  const Pretence& source = pretences->front();
  if (source.as == Pretence::As::real_directory) {
    cache_.dentries.moves().is_moved_by_reply(request.thread, source.directory);
  }
  replies_.done(request);
}

// A ghost has no timeout, so any other caller revalidates its dentry, and gets the truth.
void EchoGate::reply_ghost(const Request& request, bool is_directory) {
  last_ghost_ += 2;
  replies_.with(request, encode_entry(ghost_attributes(last_ghost_ + is_directory), {}));
}

// `all` keeps `pretence` alive. EINTR is the one error after which the kernel keeps a dentry.
Task<void> EchoGate::pretend(Request request, [[maybe_unused]] Pretences all, Pretence* pretence) {
  if (pretence->as == Pretence::As::real_directory) {
    co_return co_await give_real_directory(request, pretence);
  }
  const fs::Dentry dentry = pretence->name.dentry();
  if (dentry.parent != no_inode) {
    const bool is_allowed = co_await may_contradict(request.thread, pretence);
    if (!is_allowed) co_return replies_.failed(request, EINTR);
    cache_.dentries.replied(request, dentry, nullptr, /*is_covered=*/false);
  }
  pretence->is_given = true;
  if (pretence->as == Pretence::As::absent) co_return replies_.failed(request, ENOENT);
  reply_ghost(request, pretence->as == Pretence::As::ghost_directory);
}

// When a LOOKUP contradicts a dentry, the kernel detaches what is mounted on it, and open files and
// working directories lose their paths. That is right only for a name that is really gone.
Task<bool> EchoGate::may_contradict(std::uint32_t thread, Pretence* pretence) {
  const fs::Dentry dentry = pretence->name.dentry();
  if (dentry.parent == kernel_.connection.root() &&
      dentry.name == snapdir::snapshot_directory_name) {
    co_return false;
  }
  const fs::InodeNumber held = kernel_.names.inode_at(dentry);
  if (held != no_inode) {
    const std::vector<std::string> names(1, pretence->name.text);
    auto found = co_await operations_.find_names(dentry.parent, names);
    if (found && found->value[0] == held) pretence->obstacle = held;
    if (!found || found->value[0] == held) co_return false;
  }
  if (kernel_.inodes.is_directory(held)) {
    const auto found = co_await operations_.getattr(held);
    const bool is_removed = found ? found->value.links == 0 : found.error().code == Errc::stale;
    if (!is_removed) {
      cache_.dentries.moves().start(held);
      co_return false;
    }
  }
  // InodeNames lacks the new name of a directory until its move has ended.
  co_return kernel_.names.inode_at(dentry) == held &&
      !cache_.dentries.moves().is_target_of_another(thread, dentry);
}

// Confirms the former name of a directory that the caller is about to move away from it.
Task<void> EchoGate::give_real_directory(Request request, Pretence* pretence) {
  const fs::InodeNumber directory = pretence->directory;
  const fs::Dentry dentry = pretence->name.dentry();
  const auto found = co_await operations_.getattr(directory);
  const std::optional<Name> place = kernel_.names.last_name(directory);
  const fs::InodeNumber held = kernel_.names.inode_at(dentry);
  if (!found || !place || !place->is(dentry) || (held != directory && held != no_inode) ||
      kernel_.inodes.generation(directory) != found->value.generation) {
    co_return replies_.failed(request, EINTR);
  }
  if (held == no_inode) {
    kernel_.names.add(kernel_.now(), directory, /*is_directory=*/true, dentry, /*is_cached=*/false);
  }
  pretence->is_given = true;
  if (replies_.with(request, encode_entry(found->value, {})) == 0) kernel_.inodes.add(found->value);
}

bool EchoGate::begin_opening(fs::InodeNumber inode) {
  if (being_executed_.contains(inode) || kernel_.handles.is_executed(inode)) return false;
  opened_ = inode;
  return true;
}

Task<void> EchoGate::after_echoes(const Request& request, Task<void> handler) {
  if (request.opcode != FUSE_OPEN || !opens_for_execution(request.open_flags)) return handler;
  return open_for_execution(request.inode, std::move(handler));
}

Task<void> EchoGate::open_for_execution(fs::InodeNumber inode, Task<void> handler) {
  being_executed_.insert(inode);
  const auto is_closed = [this, inode] { return opened_ != inode; };
  (void)co_await kernel_.connection.poll(for_ever, is_closed);
  co_await handler;
  being_executed_.erase(being_executed_.find(inode));
}

}  // namespace plumeria::fuse::events
