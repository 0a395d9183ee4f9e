// The requests whose replies tell the kernel a size, or let writers in and shut them out.
#include <errno.h>

#include "base/fault.h"
#include "fuse/data_requests.h"
#include "fuse/thread_state.h"

namespace plumeria::fuse {

namespace {

constexpr std::uint32_t looks_at_caller_max = 64;  // about 100 ms
constexpr std::uint32_t moves_max = 3;             // of a directory that moves on meanwhile

std::optional<bool> is_past_his_path(std::uint32_t thread) {
  const std::optional<Walk> walk = walk_of(thread);
  return walk ? std::optional(*walk == Walk::over) : std::nullopt;
}

}  // namespace

// To GETATTR or STATX.
void DataRequests::reply_attributes(const Request& request, const fs::Attributes& attributes,
                                    bool valid) {
  if (request.opcode == opcode_statx) {
    replies_.with(request, encode_statx(attributes, valid));
  } else {
    replies_.with(request, encode_attributes(attributes, valid));
  }
}

Task<Result<fs::Covered<fs::Attributes>>> DataRequests::attributes(fs::InodeNumber inode,
                                                                   fs::Access access,
                                                                   lock::Mode mode) {
  if (access == fs::Access::under_revoke) return operations_.getattr_under_revoke(inode);
  return operations_.getattr_unless_revoked(inode, mode);
}

// Whoever has started the thread keeps the lock from going. On its way it may ask for the root.
Task<void> DataRequests::tell_size(Request request) {
  KernelSizes& sizes = cache_.sizes();
  if (request.inode == fs::root_inode) {
    reply_attributes(request, root_, false);
    co_return;
  }
  if (sizes.is_wanted(request.inode, request.thread)) {
    const auto now = co_await operations_.getattr_under_revoke(request.inode);
    if (now && sizes.is_wanted(request.inode, request.thread)) {
      sizes.answering(request.inode, request.thread, now->value.size);
      reply_attributes(request, now->value, false);
      co_return;
    }
  }
  replies_.failed(request, EAGAIN);
}

Task<Result<fs::Covered<fs::Attributes>>> DataRequests::attributes_to_take(fs::InodeNumber inode,
                                                                           fs::Access access) {
  auto found = co_await attributes(inode, access, lock::Mode::exclusive);
  if (found) co_await cache_.sizes().make_at_least(inode, found->value.size);
  co_return found;
}

Task<void> DataRequests::pass_barrier(Request request) {
  const DataRequest data = for_attributes(request, true);
  const auto call = [&](fs::Access access) { return attributes_to_take(request.inode, access); };
  const auto now = co_await in_turn<Result<fs::Covered<fs::Attributes>>>(request.inode, data, call);
  if (!now) {
    replies_.failed(request, now.error());
    co_return;
  }
  cache_.sizes().size_set_by(request.inode, request.thread, now->value.size);
  cache_.barrier_passed(request.inode);
  reply_attributes(request, now->value, false);
}

Task<void> DataRequests::let_writers_in(Request request) {
  const fs::InodeNumber inode = request.inode;
  const DataRequest data = for_attributes(request, true);
  KernelSizes& sizes = cache_.sizes();
  bool is_due = false;
  for (std::uint32_t cuts = 0;;) {
    const fs::Access access = co_await admitted(inode, data);
    auto now = co_await attributes(inode, access, lock::Mode::exclusive);
    cache_.executed(inode, access);
    if (!now) {
      const bool repeat = co_await to_be_repeated(inode, data, access, now.error().code);
      if (repeat) continue;
    } else if (sizes.may_believe_in_more(inode, now->value.size) && cuts++ < size_attempts) {
      const bool may_cut =
          keeps_writers_out(request.thread).value_or(!cache_.writers().are_let_in(inode));
      if (may_cut) (void)co_await sizes.make_sure_of_size(now->value, true);
    }
    if (now) co_await sizes.catch_up(inode, now->value.size);
    cache_.replying(inode, data, access);
    if (now && sizes.cutting(inode)) {
      if (!std::exchange(is_due, true)) cache_.writers().is_due(inode);
      now->pins.clear();
      co_await sizes.wait_while_cutting(inode);
      continue;
    }
    if (is_due) cache_.writers().is_due_no_longer(inode);
    cache_.let_writers_in(inode);  // After an error too: then the WRITE is told of it.
    co_return;
  }
}

// If the lock has gone without waiting for the barrier behind this request, its caller's next
// write(2) may get ahead of that.
Task<void> DataRequests::while_writers_wait(Request request, Task<Status> operation) {
  cache_.writers().may_park(request.inode);
  const Status done = co_await operation;
  cache_.writers().unparked(request.inode);
  if (cache_.writers().has_barrier(request.inode)) co_await let_writers_in(request);
  replies_.status(request, done);
}

Task<void> DataRequests::catch_up(fs::InodeNumber inode) {
  if (!cache_.sizes().may_be_behind(inode)) co_return;
  const auto now = co_await operations_.getattr_under_revoke(inode);
  if (now) co_await cache_.sizes().catch_up(inode, now->value.size);
}

Task<void> DataRequests::getattr(Request request) {
  if (cache_.is_ours(request.thread)) {
    co_await tell_size(request);
    co_return;
  }
  DataRequest data = for_attributes(request);
  MovedDirectories& moved = cache_.moved_directories();
  if (moved.concerns(request.thread)) co_await moved.settle(request, {});
  KernelNames& names = cache_.names();
  if (names.are_expiring(request.inode)) co_await names.wait(request.inode, request.thread);
  fs::Access access = co_await admitted(request.inode, data);
  std::uint32_t times = 0;  // that it was tried to make sure
  bool is_alone = false;    // Its caller keeps writers out: lseek(2) to the end.
  std::uint32_t moves_left = moved.is_ours(request.thread) ? 0 : moves_max;
  for (;;) {
    const lock::Mode mode = data.waits ? lock::Mode::exclusive : lock::Mode::shared;
    auto found = co_await attributes(request.inode, access, mode);
    cache_.executed(request.inode, access);
    const bool must_wait = found && !data.waits && !cache_.may_cut_pages(request.inode) &&
                           cache_.sizes().may_believe_in_more(request.inode, found->value.size);
    bool repeat = must_wait;
    if (must_wait) {
      found->pins.clear();
      cache_.replying(request.inode, data, access);
      data.waits = true;
    } else if (!found) {
      repeat = co_await to_be_repeated(request.inode, data, access, found.error().code);
    }
    if (repeat) {
      access = co_await admitted(request.inode, data);
      continue;
    }
    if (found && moves_left > 0 && moved.is_misplaced(found->value)) {
      found->pins.clear();
      cache_.replying(request.inode, data, access);
      const bool walks = !co_await caller_is(is_past_his_path, request.thread);
      moves_left = walks ? moves_left - 1 : 0;
      if (walks) co_await moved.put_in_place(&operations_, found->value);
      access = co_await admitted(request.inode, data);
      continue;
    }
    KernelSizes& sizes = cache_.sizes();
    const auto is_sure = [&] {
      return !found || sizes.is_sure_of_size(request.inode, found->value.size);
    };
    if (!is_sure() && !cache_.settling(request.inode)) {
      is_alone = sizes.may_believe_in_more(request.inode, found->value.size) &&
                 keeps_writers_out(request.thread)
                     .value_or(is_last(times) && !cache_.writers().are_let_in(request.inode));
      const bool may_ask = is_alone || (is_last(times) && !cache_.writers().any(request.inode));
      (void)co_await sizes.make_sure_of_size(found->value, may_ask);
      ++times;
    }
    if (found && cache_.lookups().has_other_rights(found->value))
      co_await sizes.refresh(found->value);
    const bool cuts = is_alone && sizes.cutting(request.inode);
    if (!cache_.settling(request.inode) && !cuts && (is_sure() || times >= size_attempts)) {
      if (found && !is_alone) cache_.make_ignored_if_harmful(found->value);
      reply_attributes(request, data, access, found);
      co_return;
    }
    const bool is_kept_out = !is_sure() && !is_alone;
    if (found) found->pins.clear();
    co_await cache_.settled(request.inode);
    if (cuts) co_await sizes.wait_while_cutting(request.inode);
    if (is_kept_out) co_await sizes.wait_for_changer(request.inode);
    cache_.executing(request.inode, access);
  }
}

void DataRequests::reply_attributes(const Request& request, const DataRequest& data,
                                    fs::Access access,
                                    const Result<fs::Covered<fs::Attributes>>& found) {
  cache_.replying(request.inode, data, access);
  if (!found) {
    const auto removed = cache_.lookups().removed_directory(request.inode);
    if (removed && found.error().code == Errc::stale) {
      reply_attributes(request, *removed, false);
    } else {
      replies_.failed(request, found.error());
    }
    return;
  }
  cache_.lookups().told(found->value);
  cache_.sizes().size_told(request.inode, found->value.size);
  if (request.inode == fs::root_inode) root_ = found->value;
  const bool valid = (covers(found->pins, request.inode) && cache_.lets_paths_pass(found->value)) ||
                     planted(Fault::fuse_attributes_uncovered);
  if (valid) cache_.attributes_told(request.inode);
  if (valid) cache_.attributes_sent(request.inode, request.thread);
  reply_attributes(request, found->value, valid);
}

Task<bool> DataRequests::caller_is(std::function<std::optional<bool>(std::uint32_t)> look,
                                   std::uint32_t thread) {
  for (std::uint32_t times = 0; times < looks_at_caller_max; ++times) {
    if (const std::optional<bool> seen = look(thread)) co_return *seen;
    co_await back_off(times);
  }
  co_return false;
}

// For a write(2) that is under way: its lock may have gone since it began.
bool DataRequests::may_have_lost_track_of_size(fs::InodeNumber inode) {
  return cache_.writers().has_barrier(inode) || !cache_.writers().are_let_in(inode);
}

Task<void> DataRequests::setattr(Request request, fuse_setattr_in in) {
  fs::Changes changes = decode_changes(in);
  if (changes.kill_suid && request.caller.uid != 0)
    request.caller.groups = groups_of(request.thread);
  cache_.sizes().changes_file(request.inode);
  if (cache_.writers().is_barrier(request.thread)) {
    co_await pass_barrier(request);
    co_return;
  }
  if (cache_.sizes().is_ours(request.thread)) {
    co_await tell_size(request);
    co_return;
  }
  // The kernel sends the same empty SETATTR for chown(2) without owner and group as ahead of a
  // write.
  if (in.valid == 0 && request.caller.uid != 0) {
    changes.is_chown = co_await caller_is(is_in_chown, request.thread);
  }
  // And the same as for ftruncate(2), to the end that it knows, to undo a direct write that failed.
  bool undoes_write = false;
  if (changes.size && (in.valid & FATTR_FH) != 0 && failed_direct_handles_.contains(in.fh)) {
    undoes_write = co_await caller_is(is_in_direct_write, request.thread);
  }
  DataRequest data;
  data.unique = request.unique;
  data.kind = DataKind::truncate;
  data.range = {in.size, Range::no_end};
  for (;;) {
    fs::Access access = fs::Access::normal;
    if (changes.size) access = co_await admitted(request.inode, data);
    if (!changes.size) cache_.writers().may_park(request.inode);
    // What a mapping has stored is older than the time that is set, and would change it later.
    if (changes.mtime && !changes.size && cache_.may_have_dirty_pages(request.inode)) {
      const Range all{0, Range::no_end};
      co_await cache_.flush_pages(request.inode, all);
    }
    auto call = undoes_write && may_have_lost_track_of_size(request.inode)
                    ? attributes_to_take(request.inode, access)
                    : operations_.setattr(request.inode, changes, request.caller, access);
    auto done = co_await call;
    if (!changes.size) cache_.writers().unparked(request.inode);
    // The kernel clears what it has between the end that it knows and the one that it is told.
    if (done) co_await catch_up(request.inode);
    cache_.executed(request.inode, access);
    if (!done && changes.size) {
      const bool repeat = co_await to_be_repeated(request.inode, data, access, done.error().code);
      if (repeat) continue;
    }
    if (changes.size) cache_.replying(request.inode, data, access);
    if (!done) {
      replies_.failed(request, done.error());
    } else {
      // Not for ever even if covered: the kernel takes these attributes without asking whether they
      // were invalidated between our reply and its waking up (docs/kernel.md, "Attributes").
      cache_.lookups().told(done->value);
      cache_.sizes().size_set_by(request.inode, request.thread, done->value.size);
      replies_.with(request, encode_attributes(done->value, false));
    }
    co_return;
  }
}

}  // namespace plumeria::fuse
