#include "fuse/name_requests.h"

#include <absl/container/flat_hash_set.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <sys/stat.h>

#include <algorithm>

#include "base/fault.h"
#include "base/number.h"
#include "fuse/thread_state.h"

namespace plumeria::fuse {

static absl::flat_hash_set<fs::InodeNumber> covered_by(const std::vector<clerk::Pin>& pins) {
  absl::flat_hash_set<fs::InodeNumber> covered(pins.size());
  for (const clerk::Pin& pin : pins) {
    if (pin.holds() && pin.name().lock_class == lock::LockClass::inode) {
      covered.insert(fs::InodeNumber{pin.name().number});
    }
  }
  return covered;
}

NameRequests::NameRequests(fs::Operations& operations, KernelCache& cache, Replies& replies,
                           DataRequests& data)
    : operations_(operations), cache_(cache), replies_(replies), data_(data) {
  cache.listings().on_blocked(std::bind_front(&NameRequests::answer_lookups_from, this));
  cache.check_renames_with(std::bind_front(&NameRequests::is_what_kernel_moves, this));
  cache.names().ask_for_lookups([this](fs::InodeNumber directory) {
    return std::ranges::any_of(unanswered_lookups_, [directory](const auto& unanswered) {
      return unanswered.second.request.inode == directory;
    });
  });
}

bool NameRequests::grant_names(const std::vector<clerk::Pin>& pins, fs::InodeNumber directory,
                               std::size_t names) {
  return covers(pins, directory) && covers(pins, fs::all_owners) &&
         cache_.names().grant(directory, names);
}

bool NameRequests::grant_name(const std::vector<clerk::Pin>& pins, fs::InodeNumber directory,
                              std::string_view name) {
  const bool is_granted = grant_names(pins, directory, 1);
  if (is_granted) cache_.names().cached(directory, name);
  return is_granted;
}

Task<Result<fs::Operations::LookupReply>> NameRequests::find(fs::InodeNumber parent,
                                                             const std::string& name) {
  auto found = co_await operations_.lookup(parent, name);
  for (std::uint32_t times = 0; found && found->attributes;) {
    const fs::Attributes& attributes = *found->attributes;
    const fs::InodeNumber inode = attributes.inode;
    if (cache_.settling(inode)) {
      found->pins.clear();
      co_await cache_.settled(inode);
    } else if (times == DataRequests::size_attempts ||
               cache_.sizes().is_sure_of_size(inode, attributes.size)) {
      break;
    } else if (cache_.may_cut_pages(inode) ||
               !cache_.sizes().may_believe_in_more(inode, attributes.size)) {
      const bool may_ask = DataRequests::is_last(times++) && !cache_.writers().any(inode);
      const bool sure = co_await cache_.sizes().make_sure_of_size(attributes, may_ask);
      if (sure && !cache_.settling(inode)) break;
      found->pins.clear();
      co_await cache_.sizes().wait_for_changer(inode);
    } else {
      found->pins.clear();
      co_await cache_.sizes().wait_for_changer(inode);
      (void)co_await data_.make_sure_of_size(inode, fs::Access::normal);
      ++times;
    }
    found = co_await operations_.lookup(parent, name);
  }
  if (found && found->attributes && cache_.lookups().has_other_rights(*found->attributes)) {
    co_await cache_.sizes().refresh(*found->attributes);
  }
  co_return found;
}

Task<void> NameRequests::lookup(Request request, std::string name) {
  if (cache_.is_ours(request.thread)) {  // The kernel has forgotten the inode: it needs no size.
    replies_.failed(request, ENOENT);
    co_return;
  }
  MovedDirectories& moved = cache_.moved_directories();
  if (moved.concerns(request.thread)) co_await moved.settle(request, name);
  unanswered_lookups_.emplace(request.unique, Lookup{request, name});
  auto found = co_await find(request.inode, name);
  if (found && found->attributes && moved.is_held_back(*found->attributes)) {
    found->pins.clear();
    co_await wait_for_old_parent(request, *found->attributes);
    found = co_await find(request.inode, name);
  }
  LookupPurpose purpose;
  const fs::Dentry dentry{request.inode, name};
  if (found && found->attributes &&
      (cache_.was_renamed_elsewhere(*found->attributes, dentry) ||
       is_second_try(request, dentry))) {
    found->pins.clear();
    purpose = co_await purpose_of(request);
    found = co_await find(request.inode, name);
  }
  if (unanswered_lookups_.erase(request.unique) == 0) co_return;
  if (!found) {
    replies_.failed(request, found.error());
    co_return;
  }
  if (!found->attributes) {
    replies_.with(request, encode_absence(grant_name(found->pins, request.inode, name)));
    co_return;
  }
  if (wants_stand_in(request, dentry, purpose, *found->attributes)) {
    co_return reply_stand_in(request, dentry, *found->attributes);
  }
  clerk::Pin kept;
  if (cache_.second_lookup().wants(request.thread)) {
    auto pin = co_await operations_.keep(found->attributes->inode);
    if (pin) kept = std::move(*pin);
  }
  Validity validity;
  validity.name = !cache_.may_have_old_name(*found->attributes, dentry) &&
                  grant_name(found->pins, request.inode, name);
  validity.attributes =
      covers(found->pins, found->attributes->inode) || planted(Fault::fuse_attributes_uncovered);
  if (moved.concerns(request.thread)) validity.attributes = false;
  const int error = reply_found(request, name, *found->attributes, validity);
  if (error == 0) cache_.second_lookup().looked_up(request.thread, std::move(kept));
}

int NameRequests::reply_found(const Request& request, const std::string& name,
                              const fs::Attributes& attributes, Validity validity) {
  if (S_ISDIR(attributes.mode) && name != "." && name != "..") {
    cache_.moved_directories().found(
        request, {request.inode, cache_.lookups().generation(request.inode)}, name, attributes);
  }
  if (validity.name) {
    cache_.names().cached_name_sent(request.inode, attributes.inode, request.thread);
  } else {
    cache_.names().uncached_name_sent(request.inode, name, attributes.inode);
  }
  cache_.make_ignored_if_harmful(attributes);
  if (validity.attributes) cache_.attributes_sent(attributes.inode, request.thread);
  return reply_entry(request, name, attributes, validity);
}

// Else the kernel could not move the directory, and the rest of the path would have no second try.
Task<void> NameRequests::wait_for_old_parent(const Request& request,
                                             const fs::Attributes& directory) {
  const auto look = [&](std::uint32_t thread) -> std::optional<bool> {
    if (!unanswered_lookups_.contains(request.unique)) return false;
    const std::optional<Walk> walk = walk_of(thread);
    if (walk && walk != Walk::goes_on) return false;
    return cache_.moved_directories().is_held_back(directory) ? std::nullopt : std::optional(true);
  };
  Task<bool> waiting = data_.caller_is(look, request.thread);
  (void)co_await waiting;
  if (unanswered_lookups_.contains(request.unique) &&
      cache_.moved_directories().is_held_back(directory) &&
      walk_of(request.thread) == Walk::goes_on) {
    cache_.names().raise_epoch();  // which ends the expiry
  }
}

// None, if that cannot be seen.
Task<LookupPurpose> NameRequests::purpose_of(const Request& request) {
  LookupPurpose purpose;
  const auto look = [&](std::uint32_t thread) -> std::optional<bool> {
    if (!unanswered_lookups_.contains(request.unique)) return false;  // To look could wait now.
    const std::optional<LookupPurpose> seen = purpose_of_lookup(thread);
    if (!seen) return {};
    purpose = *seen;
    return true;
  };
  Task<bool> looking = data_.caller_is(look, request.thread);
  (void)co_await looking;
  co_return purpose;
}

bool NameRequests::is_second_try(const Request& request, fs::Dentry dentry) const {
  return cache_.second_lookup().wants(request.thread) &&
         stand_ins_.was_refused(request.thread, dentry);
}

// Who only checks an old name has no lock of the kernel's, so a rename(2) may be under way beside
// him: a stand-in makes him come again, behind that one.
bool NameRequests::wants_stand_in(const Request& request, fs::Dentry dentry,
                                  const LookupPurpose& he, const fs::Attributes& file) const {
  if (he.renames && is_second_try(request, dentry)) return true;
  if (!he.renames && !he.makes_or_removes && !he.checks) return false;
  if (!cache_.was_renamed_elsewhere(file, dentry)) return false;
  const bool is_directory = S_ISDIR(file.mode);
  const bool is_to_move =
      is_directory && !cache_.moved_directories().is_in(file.inode, request.inode);
  const bool is_news =
      (is_directory || file.links == 1) && cache_.lookups().has_other_name(file.inode, dentry);
  return he.renames || (he.makes_or_removes && is_to_move) || (he.checks && is_news);
}

// The kernel's FORGET of it finds nothing here.
void NameRequests::reply_stand_in(const Request& request, fs::Dentry dentry,
                                  const fs::Attributes& attributes) {
  fuse_entry_out entry = encode_entry(attributes, {.attributes = true});
  entry.nodeid = stand_ins_.make(request.thread, dentry, attributes.inode);
  replies_.with(request, entry);
}

// Nothing of these replies is cached. The names still hold, but the attributes may be old.
void NameRequests::answer_lookups_from(fs::InodeNumber directory,
                                       const UntakenListings::Entries& entries) {
  std::erase_if(unanswered_lookups_, [&](const auto& unanswered) {
    const auto& [request, name] = unanswered.second;
    if (request.inode != directory) return false;
    const auto entry = std::ranges::find(entries, name, &fs::DirectoryEntry::name);
    if (entry == entries.end() || !entry->attributes) return false;
    cache_.make_ignored(entry->inode);
    reply_found(request, name, *entry->attributes, {});
    return true;
  });
}

Task<void> NameRequests::readlink(Request request) {
  auto target = co_await operations_.readlink(request.inode);
  if (!target) {
    replies_.failed(request, target.error());
    co_return;
  }
  replies_.send(request, target->data(), target->size());
}

Task<void> NameRequests::make(Request request, std::string name, std::uint32_t mode,
                              std::uint32_t rdev) {
  if (S_ISDIR(mode)) {
    auto made = co_await operations_.mkdir(request.inode, name, mode, request.caller);
    reply_created(request, name, made);
  } else {
    auto made = co_await operations_.mknod(request.inode, name, mode, rdev, request.caller);
    reply_created(request, name, made);
  }
}

Task<void> NameRequests::symlink(Request request, std::string name, std::string target) {
  auto made = co_await operations_.symlink(request.inode, name, std::move(target), request.caller);
  reply_created(request, name, made);
}

Task<void> NameRequests::link(Request request, std::uint64_t inode, std::string name) {
  auto made = co_await operations_.link(fs::InodeNumber{inode}, request.inode, name);
  reply_linked(request, name, made, {});
}

Task<void> NameRequests::remove(Request request, std::string name) {
  if (request.opcode == FUSE_RMDIR) {
    auto done = co_await operations_.rmdir(request.inode, std::move(name), request.caller);
    for (const fs::InodeNumber unaware : stand_ins_.take(request.thread)) {
      cache_.make_ignored(unaware);
    }
    replies_.status(request, done);
  } else {
    auto done = co_await operations_.unlink(request.inode, name, request.caller);
    cache_.removal_sent(request.thread, request.inode, name);
    replies_.status(request, done);
  }
}

Task<void> NameRequests::rename(Request request, std::string name, std::uint64_t new_parent,
                                std::string new_name, std::uint32_t flags) {
  const fs::InodeNumber target{new_parent};
  // The kernel moves directories as we do.
  std::optional<fs::InodeNumber> moved, moved_back;
  if (target != request.inode) {
    moved = co_await directory_at(request.inode, name);
    if ((flags & RENAME_EXCHANGE) != 0) moved_back = co_await directory_at(target, new_name);
  }
  // For their "..".
  if (moved) co_await cache_.forget_listing(*moved);
  if (moved_back) co_await cache_.forget_listing(*moved_back);
  auto done =
      co_await operations_.rename(request.inode, name, target, new_name, flags, request.caller);
  if (done && moved) cache_.moved_directories().moved(*moved, target);
  if (done && moved_back) cache_.moved_directories().moved(*moved_back, request.inode);
  for (const fs::InodeNumber unaware : stand_ins_.take(request.thread)) {
    cache_.make_ignored(unaware);
    cache_.moved_directories().doubt(unaware);
  }
  if (!done && done.error().code == Errc::stale) {
    stand_ins_.refused(request.thread, {request.inode, name}, {target, new_name});
  }
  if (done) {
    cache_.names().moved(request.inode, target, new_name);
    if ((flags & RENAME_EXCHANGE) != 0) cache_.names().moved(target, request.inode, name);
    cache_.changed(target);
  }
  cache_.removal_sent(request.thread, target, new_name);
  replies_.status(request, done);
}

// Or it does no harm that it moves another file: a name that is not cached is checked at its next
// use. A directory's ".." is not. Of a file with several names the kernel's is not known.
bool NameRequests::is_what_kernel_moves(std::uint32_t thread, bool changes_parent,
                                        const fs::Attributes& file, fs::Dentry dentry) const {
  const bool is_directory = S_ISDIR(file.mode);
  const bool matters =
      cache_.names().are_expiring(dentry.parent) || (is_directory && changes_parent);
  if (!matters || (!is_directory && file.links > 1) || stand_ins_.was_given(thread, dentry)) {
    return true;
  }
  const Lookups& known = cache_.lookups();
  return known.generation(file.inode) == file.generation &&
         !known.has_other_name(file.inode, dentry);
}

Task<std::optional<fs::InodeNumber>> NameRequests::directory_at(fs::InodeNumber parent,
                                                                std::string name) {
  auto found = co_await operations_.lookup(parent, std::move(name));
  if (!found || !found->attributes || !S_ISDIR(found->attributes->mode)) co_return std::nullopt;
  co_return found->attributes->inode;
}

Task<void> NameRequests::create(Request request, std::string name, fuse_create_in in) {
  // Somebody else may have made it after the kernel had looked. For an open without O_EXCL the
  // kernel looks again when told that its knowledge was stale, and opens it with the checks that
  // this needs. But it does so only once.
  const bool must_open = (in.flags & O_EXCL) == 0 && cache_.second_lookup().wants(request.thread);
  if (must_open) request.caller.groups = groups_of(request.thread);
  const bool may_exist = must_open || name.empty();  // O_EXCL of a file without name is its user's.
  auto made = co_await operations_.create(request.inode, name, in.mode,
                                          may_exist ? in.flags : in.flags | O_EXCL, request.caller);
  if (!made) {
    if (made.error().code == Errc::exist && (in.flags & O_EXCL) == 0) {
      replies_.failed(request, ESTALE);
    } else {
      replies_.failed(request, made.error());
    }
    co_return;
  }
  struct {
    fuse_entry_out entry;
    fuse_open_out open;
  } out{};
  Validity validity;
  validity.name = grant_name(made->entry.pins, request.inode, name);
  const fs::InodeNumber inode = made->entry.value.inode;
  const bool is_new = cache_.named(made->entry.value, {request.inode, name});
  validity.attributes =
      !must_open && covers(made->entry.pins, inode) && cache_.may_cache_creation(request.thread);
  out.entry = encode_entry(made->entry.value, validity);
  out.open.fh = raw(made->handle);
  // Past the kernel's cache it takes fewer requests: docs/kernel.md, "New files".
  const bool only_fills = !must_open && is_new && (in.flags & (O_ACCMODE | O_DIRECT)) == O_WRONLY;
  out.open.open_flags = data_.open_flags_for(in.flags) | (only_fills ? FOPEN_DIRECT_IO : 0);
  // This cannot wait, as it has pins: the kernel drops them by itself (fuse_create_open()).
  if (cache_.has_old_pages(inode)) out.open.open_flags &= ~std::uint32_t{FOPEN_KEEP_CACHE};
  cache_.sizes().inode_told(inode, made->entry.value.size, is_new);
  cache_.handle_begins(inode);
  cache_.opened(inode, in.flags);
  if (validity.attributes) cache_.attributes_told(inode);
  if (replies_.with(request, out) == 0) {
    if (validity.attributes) cache_.creation_sent(inode, request.thread);
    if (only_fills) cache_.new_files().made(inode);
    co_return;
  }
  // Nobody waits for it any more, so nobody will release or forget it.
  cache_.writers().closed(inode, in.flags);
  cache_.handle_ends(inode);
  forget(raw(inode), 1);
  (void)co_await operations_.release(made->handle);
}

Task<void> NameRequests::readdir(Request request, fuse_read_in in, bool plus) {
  cache_.begins_listing(request.inode);
  const std::size_t smallest_entry =
      FUSE_DIRENT_ALIGN((plus ? FUSE_NAME_OFFSET_DIRENTPLUS : FUSE_NAME_OFFSET) + 1);
  const std::size_t limit = std::min<std::size_t>(in.size, fs::io_size_max);
  auto listing =
      co_await operations_.readdir(request.inode, in.offset, limit / smallest_entry, plus);
  if (!listing) {
    replies_.failed(request, listing.error());
    co_return;
  }
  // Of a thread that cannot be seen there is no saying under which epoch it takes them.
  const bool may_cache = plus && request.thread != 0 &&
                         grant_names(listing->pins, request.inode, listing->value.size());
  const auto covered = covered_by(listing->pins);
  Bytes out;
  out.reserve(limit);
  std::vector<const fs::DirectoryEntry*> told;
  for (const fs::DirectoryEntry& entry : listing->value) {
    if (!plus) {
      if (!append_entry(out, limit, entry)) break;
      continue;
    }
    fuse_entry_out head{};
    const bool named = entry.attributes && !cache_.settling(entry.inode) && entry.name != "." &&
                       entry.name != ".." &&
                       cache_.sizes().is_sure_of_size(entry.inode, entry.attributes->size) &&
                       !cache_.links_come_early(entry.inode) &&
                       !cache_.may_have_old_name(*entry.attributes, {request.inode, entry.name});
    if (named) {
      Validity validity;
      validity.name = may_cache;
      validity.attributes = covered.contains(entry.inode) && may_keep(*entry.attributes);
      head = encode_entry(*entry.attributes, validity);
      if (validity.attributes) cache_.attributes_told(entry.inode);
    }
    if (!append_entry_plus(out, limit, entry, head)) break;
    if (named) told.push_back(&entry);
  }
  for (const fs::DirectoryEntry* entry : told) {
    const auto& attributes = entry->attributes;
    const bool is_new = cache_.named(*attributes, {request.inode, entry->name});
    cache_.entry_sent(attributes->inode, request.thread);
    if (may_cache) {
      cache_.names().cached(request.inode, entry->name);
    } else {
      cache_.names().uncached_name_sent(request.inode, entry->name, attributes->inode);
    }
    if (S_ISREG(attributes->mode))
      cache_.sizes().inode_told(attributes->inode, attributes->size, is_new);
    if (S_ISDIR(attributes->mode))
      cache_.moved_directories().told(*attributes, request.inode, entry->name);
  }
  if (in.offset == 0) cache_.first_part_listed(request.inode, request.thread);
  if (out.empty()) co_await cache_.listing_ends(request.inode, request.thread);
  if (replies_.send(request, out.data(), out.size()) == 0) {
    cache_.listings().sent(request.thread, request.inode, std::move(listing->value));
  } else {
    for (const fs::DirectoryEntry* entry : told) forget(raw(entry->inode), 1);
  }
}

void NameRequests::forget(std::uint64_t inode, std::uint64_t count) {
  const fs::InodeNumber number{inode};
  if (cache_.forgotten(number, count)) operations_.forget(number);
}

bool NameRequests::may_keep(const fs::Attributes& attributes) const {
  return !cache_.lookups().is_reused(attributes) && cache_.lets_paths_pass(attributes);
}

int NameRequests::reply_entry(const Request& request, std::string_view name,
                              const fs::Attributes& attributes, Validity validity) {
  validity.attributes = validity.attributes && may_keep(attributes);
  const bool is_new = cache_.named(attributes, {request.inode, name});
  if (S_ISREG(attributes.mode)) {
    cache_.sizes().inode_told(attributes.inode, attributes.size, is_new);
  }
  if (validity.attributes) cache_.attributes_told(attributes.inode);
  const int error = replies_.with(request, encode_entry(attributes, validity));
  if (error != 0) forget(raw(attributes.inode), 1);
  return error;
}

void NameRequests::reply_created(const Request& request, std::string_view name,
                                 const Result<fs::Covered<fs::Attributes>>& made) {
  Validity validity;
  validity.attributes =
      made && covers(made->pins, made->value.inode) && cache_.may_cache_creation(request.thread);
  if (reply_linked(request, name, made, validity) && validity.attributes) {
    cache_.creation_sent(made->value.inode, request.thread);
  }
}

bool NameRequests::reply_linked(const Request& request, std::string_view name,
                                const Result<fs::Covered<fs::Attributes>>& made,
                                Validity validity) {
  if (!made) {
    replies_.failed(request, made.error());
    return false;
  }
  if (S_ISDIR(made->value.mode)) {
    cache_.moved_directories().told(made->value, request.inode, name);
  }
  validity.name = grant_name(made->pins, request.inode, name);
  return reply_entry(request, name, made->value, validity) == 0;
}

}  // namespace plumeria::fuse
