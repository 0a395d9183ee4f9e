#include "fuse/cache/reloader.h"

#include <absl/strings/str_format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "fuse/protocol/encode.h"
#include "fuse/timeouts.h"

namespace plumeria::fuse {
namespace {

std::string random_name() {
  os::RealRandom random;
  return absl::StrFormat(".plumeria-%016x%016x", random.next(), random.next());
}

fs::Attributes empty_directory(fs::InodeNumber inode, std::uint32_t permissions) {
  return {.inode = inode,
          .mode = S_IFDIR | permissions,
          .links = 2,
          .uid = ::geteuid(),
          .gid = ::getegid()};
}

}  // namespace

Reloader::Reloader(KernelState& kernel, OnAnswer on_answer)
    : kernel_(kernel),
      on_answer_(std::move(on_answer)),
      directory_name_(random_name()),
      root_(empty_directory(fs::root_inode, 0700)),
      directory_(empty_directory(private_directory, 0500)) {}

Task<std::optional<std::uint64_t>> Reloader::reload(fs::InodeNumber inode, ReloadBy by) {
  std::erase_if(reloads_, [](const auto& one) { return !one->is_wanted && one->call->is_done(); });
  Connection& connection = kernel_.connection;
  const std::shared_ptr<Reload> reload = reloads_.emplace_back(std::make_shared<Reload>());
  const bool is_directory = kernel_.inodes.is_directory(inode);
  reload->inode = inode;
  reload->by = by;
  reload->call = connection.threads().start(
      [&device = connection.device(), name = directory_name_, by, reload] {
        return reload_attributes(device, name, by, reload->size_taken);
      });
  for (const TimePoint began = kernel_.now(); !connection.has_ended();) {
    co_await connection.pause(began, &reload->call->ended());
    connection.drain_waiting();
    if (reload->call->is_done() || reload->size_taken != no_size) break;
    if (reload->is_being_answered || (is_directory && reload->is_looked_up)) continue;
    const Duration asleep = reload->call->asleep_for(kernel_.now());
    // Once it has found the file, it sleeps only behind a writer or a locked page.
    if (asleep > (reload->is_looked_up ? Duration() : reply_timeout)) break;
  }
  reload->is_wanted = false;
  if (by == ReloadBy::peek && reload->size_taken != no_size) {
    co_return static_cast<std::uint64_t>(reload->size_taken);
  }
  if (reload->call->is_done() && !reload->size_sent) {
    kernel_.report_failure(inode, "correct the size", reload->call->error());
  } else if (!reload->is_looked_up && !connection.has_ended()) {
    kernel_.report_expired_wait(inode, "the root directory, to correct size or mode");
  }
  const std::int64_t taken = reload->size_taken;
  const bool is_ignored = taken == no_size ? reload->call->is_done()
                                           : static_cast<std::uint64_t>(taken) != reload->size_sent;
  co_return is_ignored ? std::nullopt : reload->size_sent;
}

template <class Is>
bool Reloader::any(fs::InodeNumber inode, Is is) const {
  return std::ranges::any_of(reloads_,
                             [&](const auto& one) { return one->inode == inode && is(*one); });
}

bool Reloader::is_reloading(fs::InodeNumber inode) const {
  return any(inode, [](const Reload& reload) { return reload.is_wanted; });
}

bool Reloader::is_cutting(fs::InodeNumber inode) const {
  return any(inode, [](const Reload& reload) {
    return reload.is_wanted ||
           (reload.size_sent && reload.size_taken == no_size && !reload.call->is_done());
  });
}

bool Reloader::is_kept_out(fs::InodeNumber inode) const {
  return any(inode, [](const Reload& reload) {
    return reload.by != ReloadBy::peek && !reload.is_wanted && !reload.size_sent &&
           !reload.call->is_done();
  });
}

std::shared_ptr<Reloader::Reload> Reloader::reload_of(std::uint32_t thread) const {
  const auto found = std::ranges::find_if(
      reloads_, [thread](const auto& one) { return one->call->thread() == thread; });
  return thread == 0 || found == reloads_.end() ? nullptr : *found;
}

bool Reloader::owns(const Request& request) const {
  if (request.opcode == FUSE_RELEASE) return false;  // A write-back can drop the last reference.
  return request.inode == private_directory ||
         (reload_of(request.thread) != nullptr && !is_late(request));
}

bool Reloader::is_late(const Request& request) const {
  const auto reload = request.opcode == FUSE_SETATTR ? reload_of(request.thread) : nullptr;
  return reload != nullptr && !reload->is_wanted;
}

Task<void> Reloader::answer(Request request) {
  Replies& replies = kernel_.connection.replies();
  const std::shared_ptr<Reload> reload = reload_of(request.thread);
  const bool is_root = request.inode == kernel_.connection.root();
  const bool is_private = request.inode == private_directory;
  if (reload == nullptr) {
    replies.failed(request, ENOENT);
  } else if (request.opcode == FUSE_GETATTR && (is_root || is_private)) {
    replies.with(request, encode_attributes(is_root ? root_ : directory_, {}));
  } else if (request.opcode == FUSE_LOOKUP && is_root) {
    replies.with(request, encode_entry(directory_, {.name = for_ever}));
  } else if (reload->is_wanted &&
             request.opcode == (reload->is_looked_up ? FUSE_SETATTR : FUSE_LOOKUP)) {
    co_await answer_with_file(request, reload);
  } else {
    // Unlike ENODATA, EAGAIN is not cached as the absence of an access control list.
    replies.failed(request, request.opcode == FUSE_LOOKUP ? ENOENT : EAGAIN);
  }
}

Task<void> Reloader::answer_with_file(Request request, std::shared_ptr<Reload> reload) {
  Replies& replies = kernel_.connection.replies();
  reload->is_being_answered = true;
  const auto found = co_await kernel_.operations.getattr_under_revoke(reload->inode);
  reload->is_being_answered = false;
  if (!found || kernel_.inodes.generation(reload->inode) != found->value.generation) {
    replies.failed(request, ENOENT);
    co_return;
  }
  ++kernel_.attribute_version;
  const bool is_lookup = request.opcode == FUSE_LOOKUP;
  if (is_lookup && reload->by != ReloadBy::lookup) {
    kernel_.invalidate_attributes(reload->inode);  // No page may be cut off before the SETATTR.
  } else {
    reload->size_sent = found->value.size;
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
  saved.root = root_;
  saved.private_directory = directory_name_;
}

void Reloader::restore(const SavedSession& saved) {
  root_ = saved.root;
  directory_name_ = saved.private_directory;
}

}  // namespace plumeria::fuse
