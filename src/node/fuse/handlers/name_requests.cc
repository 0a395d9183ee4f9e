#include "node/fuse/handlers/name_requests.h"

#include <absl/container/flat_hash_set.h>
#include <fcntl.h>
#include <sys/stat.h>

#include <cerrno>

#include "lock_service/clerk/changes/notices.h"
#include "node/fuse/connection/thread_state.h"
#include "node/fuse/timeouts.h"

namespace plumeria::fuse {
namespace {

// How often a LOOKUP waits for former names that another mount keeps making.
constexpr int lookup_waits_max = 3;
// How often it corrects permissions that another mount keeps changing.
constexpr int lookup_corrections_max = 2;
// If several LOOKUPs wait for the work on one file's links, they give up one after the other:
// `turn_length` apart, in at most `turns_max` steps.
constexpr Duration turn_length = 50ms;
constexpr std::size_t turns_max = 16;

absl::flat_hash_set<fs::InodeNumber> covered_by(const std::vector<clerk::Pin>& pins) {
  absl::flat_hash_set<fs::InodeNumber> covered(pins.size());
  for (const clerk::Pin& pin : pins) {
    if (pin.holds() && pin.name().lock_class == lock::LockClass::inode) {
      covered.insert(fs::InodeNumber{pin.name().number});
    }
  }
  return covered;
}

}  // namespace

fuse_entry_out NameRequests::add_entry(const Request& request, std::string_view name,
                                       const fs::Attributes& attributes, Covered covered) {
  if (is_in_snapshots(attributes.inode)) {
    return encode_entry(attributes, {add_absence(request, name, /*is_covered=*/false),
                                     timeouts_in_snapshots(attributes.inode).attributes});
  }
  const bool is_found = request.opcode == FUSE_LOOKUP || request.opcode == FUSE_READDIRPLUS;
  if (!is_found) cache_.attributes.changed(request.inode);
  const bool is_new = kernel_.inodes.add(attributes);
  if (is_new && kernel_.inodes.is_reused(attributes.inode))
    cache_.dentries.forget(attributes.inode);
  cache_.sizes.entry_replied(attributes, is_new);
  if (!is_found && !is_new) cache_.permissions.will_take(request, attributes);
  if (request.opcode == FUSE_LINK) cache_.sizes.will_be(request, attributes);
  if (!is_new && kernel_.inodes.may_have_other_permissions(attributes)) covered = {};
  // A GETATTR has them written back.
  if (cache_.pages.may_have_dirty_pages(attributes.inode)) covered.attributes = false;
  const bool is_old = is_found && covered.attributes && kernel_.is_old(attributes);
  Timeouts timeouts;
  timeouts.name =
      cache_.dentries.replied(request, {request.inode, name}, &attributes, covered.name, is_old);
  timeouts.attributes = cache_.attributes.grant(
      request, attributes, covered.attributes && cache_.dentries.lets_paths_pass(attributes),
      is_found ? Effect::caches_attributes : Effect::creates);
  fuse_entry_out entry = encode_entry(attributes, timeouts);
  if (attributes.inode == kernel_.connection.root()) {
    // The kernel has had this inode since it was mounted, with the generation 0.
    entry.nodeid = kernel_.connection.device().root_node();
    entry.generation = 0;
  }
  return entry;
}

Duration NameRequests::add_absence(const Request& request, std::string_view name, bool is_covered) {
  if (is_in_snapshots(request.inode)) return timeouts_in_snapshots(request.inode).name;
  return cache_.dentries.replied(request, {request.inode, name}, nullptr, is_covered);
}

// A file handle, or a directory that another mount has moved, can lead out of a subdirectory that
// is the mount's root. The kernel must neither get above that root nor find it below itself.
bool NameRequests::is_beyond_root(std::string_view name, fs::InodeNumber inode) const {
  if (inode == kernel_.connection.root()) return name != "." && name != "..";
  return inode == fs::root_inode;
}

void NameRequests::reply_entry(const Request& request, std::string_view name,
                               const fs::Attributes& attributes, Covered covered) {
  const fuse_entry_out entry = add_entry(request, name, attributes, covered);
  if (replies_.with(request, entry) != 0) cache_.forget(attributes.inode, 1);
}

void NameRequests::reply_found(const Request& request, std::string_view name,
                               const fs::Attributes& attributes, Covered covered) {
  if (cache_.must_be_ignored_in_entry(attributes)) {
    kernel_.invalidate_attributes(attributes.inode);
    covered.attributes = false;
  }
  reply_entry(request, name, attributes, covered);
}

// Whether the kernel's permissions must be corrected before a LOOKUP or READDIRPLUS gives it this
// file. Calls such as chmod(2) check their caller right after the LOOKUP, without a GETATTR. A
// directory needs no correction here, because a change of its owner is announced to all mounts
// (fs/namespace/directory_renames.h).
bool NameRequests::needs_correction(const fs::Attributes& file) {
  return !S_ISDIR(file.mode) && cache_.permissions.need_correction(file);
}

// Answers a LOOKUP by which the daemon revalidates a dentry. The reply repeats the inode that the
// kernel has under the name, with a timeout of zero, so that the dentry stays but is expired.
Task<void> NameRequests::repeat_what_is_held(Request request, std::string name) {
  const fs::Dentry dentry{request.inode, name};
  for (fs::InodeNumber held; (held = kernel_.names.inode_at(dentry)) != no_inode;) {
    const bool has_known_type =
        kernel_.once_old.contains(held) || kernel_.inodes.permissions(held).mode != 0;
    if (kernel_.old_files.expiring_at(dentry) == held && has_known_type &&
        !kernel_.inodes.is_reused(held)) {
      if (!kernel_.reply_without_lock(request, held)) break;
      const fs::Attributes file{.inode = held};
      cache_.dentries.replied(request, dentry, &file, /*is_covered=*/false);
      co_return;
    }
    const Made found = co_await operations_.getattr(held);
    if (!found) break;
    if (kernel_.names.inode_at(dentry) == held)
      co_return reply_found(request, name, found->value, {});
  }
  replies_.failed(request, ENOENT);
}

Task<void> NameRequests::lookup(Request request, std::string name) {
  if (cache_.pruner.must_hold_back(request)) co_await cache_.pruner.hold_back(request);
  DentryCache& dentries = cache_.dentries;
  if (dentries.is_revalidation(request)) co_return co_await repeat_what_is_held(request, name);
  const fs::Dentry dentry{request.inode, name};
  DirectoryMoves& moves = dentries.moves();
  if (moves.may_be_second_try(request, dentry)) co_await dentries.hold_second_try(request, dentry);
  const bool is_own = dentries.is_own(request);
  auto found = co_await operations_.lookup(request.inode, name);
  const TimePoint began = kernel_.now();
  int corrections_left = is_own ? 0 : lookup_corrections_max;
  for (int waits_left = is_own ? 0 : lookup_waits_max; found && !is_killed(request);) {
    const std::optional<fs::Attributes> file = found->attributes;
    if (file && corrections_left > 0 && needs_correction(*file)) {
      --corrections_left;
      found->pins.clear();
      co_await attributes_.correct(request, file->inode);
      found = co_await operations_.lookup(request.inode, name);
      continue;
    }
    fs::InodeNumber awaited = file ? file->inode : no_inode;
    if (!file || dentries.may_give(request, dentry, *file, covers(found->pins, awaited))) {
      awaited = waits_left == lookup_waits_max ? dentries.displaced(dentry, awaited) : no_inode;
      if (awaited == no_inode) break;
    } else if (is_own) {
      co_return replies_.failed(request, EINTR);  // After any other error a dentry is dropped.
    } else if (waits_left == 0) {
      co_return placeholders_.reply(request, name, *file);
    }
    found->pins.clear();
    // A placeholder would make the kernel drop a true dentry, with what is mounted on it. So a link
    // that the kernel has gets one only if the work on the file's other names stays blocked.
    const bool is_known_link = file && !S_ISDIR(file->mode) && awaited == file->inode &&
                               kernel_.names.inode_at(dentry) == awaited;
    const bool has_links =
        file && !S_ISDIR(file->mode) && awaited == file->inode && file->links > 1;
    // With -o events a move is also blocked by callers that only read, and by other echoes. That is
    // no reason to take a displaced directory's name away.
    const bool is_displaced = !file || awaited != file->inode;
    const bool is_patient = is_known_link || (is_displaced && moves.moves_by_rename());
    bool is_settled =
        co_await dentries.settle(awaited, is_patient ? reply_timeout : holder_timeout);
    // The work on the file's other names is blocked by one of the waiting callers, and only that
    // one has to get a placeholder. It is not known which, so they give up one after the other. The
    // LOOKUP of the youngest name goes first, because it most likely belongs to a rename or a
    // removal.
    if (!is_settled && is_known_link) {
      const std::size_t turn = std::min(kernel_.names.count_younger(awaited, dentry), turns_max);
      is_settled = co_await dentries.settle(awaited, reply_timeout + turn * turn_length);
      if (!is_settled) dentries.link_gives_up(awaited);
    }
    if (!is_settled || kernel_.now() - began > history_timeout) {
      waits_left = 0;
    } else if (!is_known_link && !has_links) {
      --waits_left;
    }
    found = co_await operations_.lookup(request.inode, name);
  }
  if (!found) co_return replies_.failed(request, found.error());
  if (is_killed(request)) co_return replies_.done(request);
  if (found->attributes && is_beyond_root(name, found->attributes->inode)) {
    co_return replies_.failed(request, ESTALE);
  }
  const bool is_covered = covers(found->pins, request.inode);
  if (!found->attributes) {
    replies_.with(request, encode_absence(add_absence(request, name, is_covered)));
    co_return;
  }
  reply_found(request, name, *found->attributes,
              {is_covered, covers(found->pins, found->attributes->inode)});
}

Task<void> NameRequests::readdir(Request request, fuse_read_in in) {
  const bool is_plus = request.opcode == FUSE_READDIRPLUS;
  const std::size_t limit = std::min<std::size_t>(in.size, fs::io_size_max);
  const auto listing = co_await operations_.readdir(request.inode, in.offset,
                                                    limit / entry_size(1, is_plus), is_plus);
  if (!listing) co_return replies_.failed(request, listing.error());
  if (is_killed(request)) co_return replies_.done(request);
  cache_.reads.read(request.inode, in.flags);
  const auto covered = covered_by(listing->pins);
  Bytes out;
  out.reserve(limit);
  std::vector<fs::InodeNumber> named;
  for (const fs::DirectoryEntry& entry : listing->value) {
    if (out.size() + entry_size(entry.name.size(), is_plus) > limit) break;
    if (!is_plus) {
      append_entry(out, entry);
      continue;
    }
    fuse_entry_out head{};  // Without an inode, the kernel only passes the name on.
    if (entry.attributes && !is_beyond_root(entry.name, entry.inode) &&
        !cache_.must_be_ignored_in_entry(*entry.attributes) &&
        !needs_correction(*entry.attributes) &&
        cache_.dentries.may_give(request, {request.inode, entry.name}, *entry.attributes,
                                 covered.contains(entry.inode))) {
      head = add_entry(request, entry.name, *entry.attributes,
                       {covered.contains(request.inode), covered.contains(entry.inode)});
      named.push_back(entry.inode);
    }
    append_entry_plus(out, entry, head);
  }
  if (!out.empty()) cache_.dentries.lists(request);
  if (replies_.send(request, out.data(), out.size()) == 0) co_return;
  for (const fs::InodeNumber inode : named) cache_.forget(inode, 1);
}

Task<void> NameRequests::readlink(Request request) {
  const auto target = co_await operations_.readlink(request.inode);
  if (!target) co_return replies_.failed(request, target.error());
  if (!is_killed(request)) cache_.reads.read(request.inode, O_RDONLY);
  replies_.send(request, target->data(), target->size());
}

// A LINK or a CREATE may return a file that has an active former name. The new name is then not
// cached, so that a rename has to send a LOOKUP for it.
bool NameRequests::may_cache_name(const Request& request, std::string_view name,
                                  const fs::Covered<fs::Attributes>& made) {
  return covers(made.pins, request.inode) &&
         cache_.dentries.may_give(request, {request.inode, name}, made.value,
                                  covers(made.pins, made.value.inode));
}

// The kernel takes the attributes of these replies even if they are invalidated before the caller
// runs again. Those of a new inode are cached all the same, because opening it needs them.
void NameRequests::reply_made(const Request& request, std::string_view name, const Made& made) {
  if (!made) return refuse_creation(request, std::string(name), made.error());
  const bool is_new = request.opcode != FUSE_LINK;
  reply_entry(
      request, name, made->value,
      {may_cache_name(request, name, *made), is_new && covers(made->pins, made->value.inode)});
}

Task<void> NameRequests::make(Request request, std::string name, std::uint32_t mode,
                              std::uint32_t rdev) {
  Task<Made> call = S_ISDIR(mode)
                        ? operations_.mkdir(request.inode, name, mode, request.caller)
                        : operations_.mknod(request.inode, name, mode, rdev, request.caller);
  const Made made = co_await call;
  reply_made(request, name, made);
}

Task<void> NameRequests::symlink(Request request, std::string name, std::string target) {
  const Made made =
      co_await operations_.symlink(request.inode, name, std::move(target), request.caller);
  reply_made(request, name, made);
}

// For link(2) the kernel first looks at the file's set-id bits, then refreshes the inode, and only
// then locks it. It may thus have checked outdated bits. So for a file with such bits, the kernel's
// check is trusted only in the second try of a call.
Task<void> NameRequests::link(Request request, fs::InodeNumber inode, std::string name) {
  cache_.permissions.locked_by(request, inode);
  std::optional<fs::Permissions>& checked = request.caller.checked;
  if (checked && checked->raises_privileges() && !is_second_create(request, name)) checked.reset();
  Made made = co_await operations_.link(inode, request.inode, name, request.caller);
  // The kernel takes the size from this reply, but asks again before it trusts it. So the reply can
  // safely repeat the old size, instead of waiting for the late reader.
  if (made && cache_.sizes.would_mislead_reader(inode, made->value.size)) {
    made->value.size = cache_.sizes.least(inode);
  }
  if (!made && made.error().code == Errc::stale) {
    refused_creates_[{request.inode, name}] = kernel_.now();
    co_return co_await attributes_.refuse(request, inode, made.error());
  }
  reply_made(request, name, made);
}

// Whether a creation of this name was refused with ESTALE a short time ago. The second try is
// recognized by its name and not by its thread, because unseen callers all have the thread id 0.
bool NameRequests::is_second_create(const Request& request, const std::string& name) {
  if (refused_creates_.empty()) return false;
  std::erase_if(refused_creates_, [now = kernel_.now()](const auto& refused) {
    return now - refused.second > history_timeout;
  });
  return refused_creates_.contains({request.inode, name});
}

// Fails a creation. A quota may be full only because of removed files, which the kernel cannot drop
// while this caller has their directory locked. The first try then gets ESTALE instead of EDQUOT.
// The kernel unlocks the directory, the files are pruned, and the kernel starts the call over.
void NameRequests::refuse_creation(const Request& request, const std::string& name,
                                   const Error& error) {
  if (error.code != Errc::quota || is_second_create(request, name) ||
      !cache_.pruner.prune_after_reply(request)) {
    return replies_.failed(request, error);
  }
  refused_creates_[{request.inode, name}] = kernel_.now();
  replies_.failed(request, ESTALE);
}

// Another mount may have made the file after the kernel had looked. Without O_EXCL the call is then
// refused with ESTALE, so that the kernel looks again and opens the file with all its checks. But
// it does so only once, and the second time the file system must open whatever it finds.
Task<void> NameRequests::create(Request request, std::string name, fuse_create_in in) {
  const bool is_exclusive = (in.flags & O_EXCL) != 0;
  const bool must_open = !is_exclusive && is_second_create(request, name);
  if (must_open && !kernel_.options.allows_idmap) {
    request.caller.groups = groups_of(request.thread);
  }
  // For a file without a name, O_EXCL means that it cannot be linked.
  const std::uint32_t flags = must_open || name.empty() ? in.flags : in.flags | O_EXCL;
  auto made = co_await operations_.create(request.inode, name, in.mode, flags, request.caller);
  if (!made && made.error().code == Errc::exist && !is_exclusive && !is_killed(request)) {
    refused_creates_[{request.inode, name}] = kernel_.now();
    co_return replies_.failed(request, ESTALE);
  }
  if (!made) co_return refuse_creation(request, name, made.error());
  const fs::InodeNumber inode = made->entry.value.inode;
  // O_TRUNC has cut another mount's file.
  if (const std::shared_ptr<clerk::Announcement> notice = operations_.pending_notice(inode)) {
    made->entry.pins.clear();
    while (!notice->has_ended) co_await notice->ended.next();
    auto again = co_await operations_.getattr(inode);
    if (again) made->entry = *std::move(again);
  }
  const std::vector<clerk::Pin>& pins = made->entry.pins;
  struct {
    fuse_entry_out entry;
    fuse_open_out open;
  } out{};
  out.entry =
      add_entry(request, name, made->entry.value,
                {may_cache_name(request, name, made->entry), !must_open && covers(pins, inode)});
  out.open = {.fh = raw(made->handle), .open_flags = kernel_.handles.reply_flags(in.flags)};
  // This handler holds pins, and so cannot wait for stale pages to be discarded. Without
  // FOPEN_KEEP_CACHE the kernel invalidates them itself.
  if (kernel_.retained.may_be_stale(inode)) out.open.open_flags &= ~std::uint32_t{FOPEN_KEEP_CACHE};
  kernel_.handles.opening(inode);
  cache_.pages.opened(inode, made->handle, in.flags, request.caller.uid);
  cache_.attributes.opened(inode);
  if (replies_.with(request, out) == 0) {
    const bool only_fills = !must_open && (in.flags & (O_ACCMODE | O_DIRECT)) == O_WRONLY;
    if (only_fills) cache_.pages.new_files().made(inode);
    if (!must_open) kernel_.handles.created(inode);
    co_return;
  }
  kernel_.handles.closed(inode, made->handle);
  cache_.forget(inode, 1);
  (void)co_await operations_.release(made->handle);
}

Task<void> NameRequests::remove(Request request, std::string name) {
  Task<Status> call = request.opcode == FUSE_RMDIR
                          ? operations_.rmdir(request.inode, name, request.caller)
                          : operations_.unlink(request.inode, name, request.caller);
  const Status done = co_await call;
  cache_.attributes.removal_replied(request);
  if (done) {
    cache_.dentries.removed({request.inode, name});
    cache_.attributes.changed(request.inode);
  }
  replies_.status(request, done);
}

// The file system reports what it has moved by fs::Upcalls::renamed().
Task<void> NameRequests::rename(Request request, std::string name, std::string new_name,
                                std::uint32_t flags) {
  const Status done = co_await operations_.rename(request.inode, name, request.new_parent, new_name,
                                                  flags, request.caller);
  if (is_killed(request)) co_return replies_.done(request);
  cache_.attributes.removal_replied(request);
  if (done) {
    cache_.attributes.changed(request.inode);
    if (request.new_parent != request.inode) cache_.attributes.changed(request.new_parent);
    for (const fs::InodeNumber directory : {request.inode, request.new_parent}) {
      cache_.dentries.will_cache_name(request, directory);
    }
  } else if (done.error().code == Errc::stale) {
    co_await cache_.dentries.rename_refused(request);
  }
  replies_.status(request, done);
}

void NameRequests::save(SavedSession& saved) const {
  for (const auto& [name, when] : refused_creates_) {
    if (kernel_.now() - when > history_timeout) continue;
    saved.refused_creates.push_back({name.first, name.second});
  }
}

void NameRequests::restore(const SavedSession& saved) {
  for (const SavedLink& link : saved.refused_creates) {
    refused_creates_[{link.parent, link.name}] = kernel_.now();
  }
}

}  // namespace plumeria::fuse
