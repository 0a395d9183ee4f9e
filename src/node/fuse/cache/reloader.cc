#include "node/fuse/cache/reloader.h"

#include <absl/strings/str_format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "node/fuse/events/ghosts.h"
#include "node/fuse/protocol/encode.h"
#include "node/fuse/timeouts.h"

namespace plumeria::fuse {
namespace {

std::string random_name() {
  os::RealRandom random;
  return absl::StrFormat(".plumeria-%016x%016x", random.next(), random.next());
}

// Whether the kernel's `cached` attributes are those that were `sent`. In a user namespace statx(2)
// may show other ids than were sent, so an equal ctime is accepted as proof too.
bool has_taken_permissions(const fs::Attributes& cached, const fs::Attributes& sent) {
  return cached.mode == sent.mode && (S_ISDIR(sent.mode) || cached.links == sent.links) &&
         (cached.permissions() == sent.permissions() || cached.ctime == sent.ctime);
}

fs::Attributes empty_directory(fs::InodeNumber inode, std::uint32_t permissions) {
  return {.inode = inode,
          .mode = S_IFDIR | permissions,
          .links = 2,
          .uid = ::geteuid(),
          .gid = ::getegid()};
}

}  // namespace

Reloader::Reloader(KernelState& kernel, OnAnswer on_answer, OnBarrier on_barrier)
    : kernel_(kernel),
      on_answer_(std::move(on_answer)),
      on_barrier_(std::move(on_barrier)),
      directory_name_(random_name()),
      directory_(empty_directory(private_directory, 0500)) {}

ReloadBy Reloader::best_way_to(fs::InodeNumber inode) const {
  const bool has_route = kernel_.options.opens_by_handle || kernel_.inodes.is_directory(inode);
  return has_route ? ReloadBy::getattr : ReloadBy::lookup;
}

std::shared_ptr<Reloader::Reload> Reloader::start(fs::InodeNumber inode, ReloadBy by) {
  std::erase_if(reloads_, [](const auto& one) { return !one->is_wanted && one->call->is_done(); });
  const std::shared_ptr<Reload> reload = reloads_.emplace_back(std::make_shared<Reload>());
  reload->inode = inode;
  reload->by = by;
  if ((reload->leaves_attributes() ? best_way_to(inode) : by) == ReloadBy::getattr) {
    reload->route = kernel_.route_to(inode);
  }
  reload->call = kernel_.connection.threads().start(
      [&device = kernel_.connection.device(), name = directory_name_, by, reload] {
        return reload->route ? reload_by_route(device, *reload->route, by, reload->progress)
                             : reload_by_name(device, name, by, reload->progress);
      });
  return reload;
}

Task<void> Reloader::wait_for(std::shared_ptr<Reload> reload) {
  Connection& connection = kernel_.connection;
  const bool is_directory = kernel_.inodes.is_directory(reload->inode);
  for (const TimePoint began = kernel_.now(); !connection.has_ended();) {
    co_await connection.pause(began, &reload->call->ended());
    co_await connection.drain_waiting();
    if (reload->call->is_done() || reload->progress.has_result || reload->is_opened) break;
    if (reload->is_being_answered || (is_directory && reload->is_looked_up)) continue;
    if (reload->by == ReloadBy::barrier && reload->progress.has_file) {
      if (reload->call->blocked_for(kernel_.now()) > Duration()) break;
      continue;
    }
    const Duration asleep = reload->call->asleep_for(kernel_.now());
    // Once the thread has been given the file, it sleeps only behind a writer or on a locked page.
    // Either can last long, so it is not waited for.
    if (asleep > (reload->is_looked_up ? Duration() : reply_timeout)) break;
  }
  reload->is_wanted = false;
  // Linux makes a file system read-only only while nobody is changing a file of it.
  if (reload->call->is_done() && reload->call->error() == EROFS) on_barrier_(reload->inode);
}

Task<Reloader::Outcome> Reloader::reload(fs::InodeNumber inode, ReloadBy by,
                                         Substitute substitute) {
  const std::shared_ptr<Reload> reload = start(inode, by);
  reload->substitute = std::move(substitute);
  co_await wait_for(reload);
  Outcome outcome{.is_reached = reload->is_looked_up};
  const fs::Attributes* cached = reload->progress.has_result ? &reload->progress.result : nullptr;
  const bool is_done = reload->call->is_done();
  if (reload->substitute && !outcome.is_reached) co_return outcome;
  is_failing_ = is_done && !outcome.is_reached;
  if (by == ReloadBy::peek && cached != nullptr) {
    outcome.size = cached->size;
  } else if (const std::optional<fs::Attributes>& sent = reload->sent) {
    if (cached != nullptr ? cached->size == sent->size : !is_done) outcome.size = sent->size;
    if (cached != nullptr && has_taken_permissions(*cached, *sent)) {
      outcome.confirmed = sent;
      if (reload->meets_link_drop && sent->links > 0) --outcome.confirmed->links;
    }
  } else if (!is_done && !reload->is_looked_up && !kernel_.connection.has_ended()) {
    kernel_.report_expired_wait(inode, "the root directory, to correct size or mode");
  } else if (is_done && !reload->route && kernel_.inodes.contains(inode) &&
             reload->call->error() != EROFS) {
    // Only a failed reload by name is reported. One by route can fail for harmless reasons: the
    // inode is being evicted, or the daemon may not search its path.
    kernel_.report_failure(inode, "correct size or mode", reload->call->error());
  }
  co_return outcome;
}

bool Reloader::awaits_barrier(fs::InodeNumber inode) const {
  return std::ranges::any_of(reloads_, [inode](const auto& one) {
    return one->inode == inode && one->by == ReloadBy::barrier && !one->call->is_done();
  });
}

Task<void> Reloader::pass_barrier(fs::InodeNumber inode) {
  if (!awaits_barrier(inode)) co_await wait_for(start(inode, ReloadBy::barrier));
}

Task<std::shared_ptr<BlockingCall>> Reloader::write_back(fs::InodeNumber inode, ReloadBy by) {
  const std::shared_ptr<Reload> reload = start(inode, by);
  co_await wait_for(reload);
  co_return reload->is_opened ? reload->call : nullptr;
}

// The kernel may evict a dentry that is not in use, so this is repeated after stall_max.
void Reloader::prepare() {
  if (kernel_.options.opens_by_handle || kernel_.is_leaving || kernel_.now() < prepared_until_)
    return;
  prepared_until_ = kernel_.now() + stall_max;
  start(no_inode, ReloadBy::peek)->is_wanted = false;
}

template <class Is>
bool Reloader::any(fs::InodeNumber inode, Is is) const {
  return std::ranges::any_of(reloads_, [&](const auto& one) {
    return one->inode == inode && !one->leaves_attributes() && is(*one);
  });
}

bool Reloader::is_reloading(fs::InodeNumber inode) const {
  return any(inode, [](const Reload& reload) { return reload.is_wanted; });
}

bool Reloader::is_cutting(fs::InodeNumber inode) const {
  return any(inode, [](const Reload& reload) {
    return reload.is_wanted ||
           (reload.sent && !reload.progress.has_result && !reload.call->is_done());
  });
}

bool Reloader::may_cut_below(fs::InodeNumber inode, std::uint64_t end) const {
  return any(inode, [end](const Reload& reload) {
    return reload.substitute && reload.sent && reload.sent->size < end &&
           !reload.progress.has_result && !reload.call->is_done();
  });
}

bool Reloader::is_kept_out(fs::InodeNumber inode) const {
  return any(inode, [](const Reload& reload) {
    return reload.by != ReloadBy::peek && !reload.is_wanted && !reload.sent &&
           !reload.call->is_done();
  });
}

std::shared_ptr<Reloader::Reload> Reloader::reload_of(std::uint32_t thread) const {
  const auto found = std::ranges::find_if(
      reloads_, [thread](const auto& one) { return one->call->thread() == thread; });
  return thread == 0 || found == reloads_.end() ? nullptr : *found;
}

bool Reloader::owns(const Request& request) const {
  // A reload's thread can drop the last reference to an open file when it writes pages back. That
  // RELEASE is for the ordinary handler.
  if (request.opcode == FUSE_RELEASE || request.opcode == FUSE_RELEASEDIR) return false;
  return request.inode == private_directory ||
         (reload_of(request.thread) != nullptr && !is_late(request));
}

bool Reloader::is_late(const Request& request) const {
  const auto reload = request.opcode == FUSE_SETATTR ? reload_of(request.thread) : nullptr;
  return reload != nullptr && !reload->is_wanted && reload->by != ReloadBy::barrier;
}

// Answers a request that the thread sends on its way to the inode. The directories on that way are
// given as the kernel has them, without their locks. Returns false if it has sent no reply.
bool Reloader::answer_on_route(const Request& request, const Reload& reload) {
  if (request.opcode == FUSE_GETATTR) return kernel_.reply_without_lock(request, request.inode);
  if (request.opcode == FUSE_OPENDIR) {
    kernel_.connection.replies().with(request, fuse_open_out{});
    return true;
  }
  if (request.opcode != FUSE_LOOKUP || !reload.is_wanted || !reload.route || !reload.route->path) {
    return false;
  }
  const auto step = std::ranges::find(*reload.route->path, raw(request.inode), &PathStep::parent);
  if (step == reload.route->path->end()) return false;
  const fs::Dentry dentry{request.inode, step->name};
  const fs::InodeNumber inode{step->inode};
  if (kernel_.names.inode_at(dentry) != inode) return false;
  kernel_.names.add(kernel_.now(), inode, /*is_directory=*/true, dentry, /*is_cached=*/false);
  return kernel_.reply_without_lock(request, inode);
}

Task<void> Reloader::answer(Request request) {
  Replies& replies = kernel_.connection.replies();
  const std::shared_ptr<Reload> reload = reload_of(request.thread);
  if (reload == nullptr) co_return replies.failed(request, ENOENT);
  const bool is_private = request.inode == private_directory;
  const bool is_lookup = request.opcode == FUSE_LOOKUP;
  const bool asks_for_file =
      reload->route
          ? request.opcode == FUSE_GETATTR && reload->progress.has_file && !reload->writes_back()
          : request.opcode == (reload->is_looked_up ? FUSE_SETATTR : FUSE_LOOKUP);
  if (request.opcode == FUSE_GETATTR && is_private) {
    replies.with(request, encode_attributes(directory_, {}));
  } else if (is_lookup && !reload->route && !is_private) {
    replies.with(request, encode_entry(directory_, {.name = for_ever}));
  } else if (request.opcode == FUSE_SETATTR && reload->by == ReloadBy::barrier) {
    kernel_.passed_barrier(reload->inode);
    on_barrier_(reload->inode);
    replies.failed(request, EAGAIN);
  } else if (request.opcode == FUSE_OPEN && reload->is_wanted) {
    reload->is_opened = true;
    replies.with(request, events::echo_open);
  } else if (asks_for_file && reload->is_wanted) {
    co_await answer_with_file(request, reload);
  } else if (asks_for_file || !answer_on_route(request, *reload)) {
    // The errors are chosen for their side effects. A LOOKUP that fails with anything but EINTR
    // makes the kernel drop the dentry, which is wanted only in the private directory. Other
    // requests get EAGAIN, because the kernel would cache ENODATA as the absence of an access
    // control list.
    replies.failed(request, !is_lookup ? EAGAIN : is_private ? ENOENT : EINTR);
  }
}

Task<void> Reloader::answer_with_file(Request request, std::shared_ptr<Reload> reload) {
  Replies& replies = kernel_.connection.replies();
  reload->is_being_answered = true;
  Result<fs::Covered<fs::Attributes>> found = fail(Errc::again);
  if (!reload->substitute) {
    found = co_await kernel_.operations.getattr_under_revoke(reload->inode);
  } else if (const std::optional<fs::Attributes> file = reload->substitute()) {
    found = fs::Covered<fs::Attributes>{*file, {}};
  }
  reload->is_being_answered = false;
  if (!found || (reload->inode != fs::root_inode &&
                 kernel_.inodes.generation(reload->inode) != found->value.generation)) {
    replies.failed(request, ENOENT);
    co_return;
  }
  ++kernel_.invalidations_of(reload->inode);
  kernel_.inodes.replied(found->value);
  const bool is_lookup = request.opcode == FUSE_LOOKUP;
  if (is_lookup && reload->by != ReloadBy::lookup) {
    // This LOOKUP only leads the thread to the file. The kernel must ignore its size, because no
    // page may be cut off before the SETATTR keeps writers out.
    kernel_.invalidate_attributes(reload->inode);
  } else {
    reload->sent = found->value;
    reload->meets_link_drop = kernel_.is_in_flight(Effect::drops_link, reload->inode);
    on_answer_(reload->inode, found->value.size);
  }
  reload->is_looked_up = true;
  if (!is_lookup) {
    replies.with(request, encode_attributes(found->value, {}));
  } else if (replies.with(request, encode_entry(found->value, {})) == 0) {
    kernel_.inodes.add(found->value);
  }
}

void Reloader::save(SavedSession& saved) const {
  const fs::InodeNumber root = kernel_.connection.root();
  const auto [mode, uid, gid] = kernel_.inodes.permissions(root);
  saved.root = {.inode = root, .mode = S_IFDIR | mode, .links = 2, .uid = uid, .gid = gid};
  saved.private_directory = directory_name_;
}

// After a daemon's death the name is unknown. The kernel then moves the directory to the new one.
void Reloader::restore(const SavedSession& saved) {
  if (!saved.private_directory.empty()) directory_name_ = saved.private_directory;
}

}  // namespace plumeria::fuse
