#include "node/fuse/handlers/attribute_requests.h"

#include <absl/strings/str_cat.h>

#include <cerrno>

#include "lock_service/clerk/changes/notices.h"
#include "node/fuse/connection/thread_state.h"
#include "node/fuse/timeouts.h"

namespace plumeria::fuse {
namespace {

constexpr std::uint32_t attempts_min = 3;

}  // namespace

Task<AttributeRequests::Found> AttributeRequests::get(Turn& turn, lock::Mode mode) {
  return turn.run([this, inode = turn.inode(), mode](fs::Access access) {
    return access == fs::Access::under_revoke ? operations_.getattr_under_revoke(inode)
                                              : operations_.getattr_unless_revoked(inode, mode);
  });
}

bool AttributeRequests::would_mislead_reader(const Found& found) {
  return found && cache_.sizes.would_mislead_reader(found->value.inode, found->value.size);
}

Task<AttributeRequests::Found> AttributeRequests::wait_and_get_again(Turn& turn, lock::Mode mode,
                                                                     Found found) {
  while (would_mislead_reader(found)) {
    found->pins.clear();
    turn.step_back();
    co_await cache_.sizes.wait_for_late_readers(turn.inode());
    found = co_await get(turn, mode);
  }
  co_return std::move(found);
}

Task<AttributeRequests::Found> AttributeRequests::get_behind_readers(Turn& turn, lock::Mode mode) {
  Found found = co_await get(turn, mode);
  if (would_mislead_reader(found))
    found = co_await wait_and_get_again(turn, mode, std::move(found));
  co_return std::move(found);
}

// Nothing is pinned between two attempts, because the caller that has spoilt an attempt may need
// the file's lock in order to finish.
Task<AttributeRequests::Found> AttributeRequests::get_corrected(Turn& turn) {
  const fs::InodeNumber inode = turn.inode();
  KernelSizes& sizes = cache_.sizes;
  // A READ must not raise the size. A WRITE may still be invalidating pages, and a larger size
  // would expose their stale bytes beyond the old end. Other requests wait for that invalidation,
  // but a READ cannot, because the invalidation may be waiting for the READ's pages.
  const bool is_read = turn.request().kind == DataKind::read;
  lock::Mode mode = lock::Mode::shared;
  std::optional<TimePoint> first_attempt;
  for (std::uint32_t attempts = 0;;) {
    Found found = co_await get_behind_readers(turn, mode);
    if (!found) co_return found;
    const fs::Attributes attributes = found->value;
    const auto is_settling = [&] { return !is_read && cache_.pages.is_settling(inode); };
    // The kernel takes no size while a truncation is unanswered, and that reply brings it.
    if (will_set_attributes(inode) && !is_settling() &&
        (is_read || !cache_.permissions.need_correction(attributes))) {
      co_return found;
    }
    if (mode == lock::Mode::shared && sizes.may_be_more(inode, attributes.size) &&
        !cache_.gates.may_cut_pages(inode)) {
      mode = lock::Mode::exclusive;
      if (!is_read) turn.wait_for_next_lock();
      continue;
    }
    // A reload has to wait for a caller of unlink(2) that has not taken its reply. It would give
    // the kernel the new link count, which that caller would then decrement once more.
    if (cache_.attributes.awaits_link_drop(inode) &&
        (sizes.may_be_more(inode, attributes.size) ||
         (!is_read && cache_.permissions.need_correction(attributes)))) {
      found->pins.clear();
      co_await kernel_.connection.pause(kernel_.now());
      continue;
    }
    bool is_last = false;
    if (!is_settling() && !sizes.is_exact(inode, attributes.size)) {
      if (!first_attempt) first_attempt = kernel_.now();
      is_last = ++attempts >= attempts_min && kernel_.now() - *first_attempt >= stuck_timeout;
      co_await sizes.try_to_make_exact(attributes, /*insists=*/is_last, /*extends=*/!is_read);
    }
    if (is_read && !sizes.may_be_more(inode, attributes.size)) co_return found;
    const bool is_exact = sizes.is_exact(inode, attributes.size);
    bool is_known = is_exact;
    // A request may give up on the size, but that must not let it pass with old permissions.
    if ((is_exact || is_last) && !is_read && !is_settling() &&
        cache_.permissions.need_correction(attributes)) {
      if (!first_attempt) first_attempt = kernel_.now();
      using enum KernelPermissions::Outcome;
      const auto outcome = co_await cache_.permissions.try_to_correct(attributes);
      is_known = outcome == corrected;
      is_last = outcome == unreachable || (outcome == ignored && ++attempts >= attempts_min &&
                                           kernel_.now() - *first_attempt >= cache_timeout_max);
      // The attempt may have been spoilt by a truncation that is kept until the present revoke
      // ends. So the next attempt must not hold that revoke up.
      if (!is_known && !is_last) turn.wait_for_next_lock();
    }
    if (!is_settling() && (is_known || is_last)) {
      if (!is_exact) kernel_.report_expired_wait(inode, "the kernel to take the file's size");
      co_return found;
    }
    found->pins.clear();
    if (is_settling()) {
      co_await cache_.pages.wait_until_settled(inode);
    } else {
      co_await kernel_.connection.pause(*first_attempt);
    }
  }
}

// A listener may need the file's lock. If this very request keeps the pages from being dropped for
// that, it has to return first. A revoke waits for a cached WRITE that it has answered.
Task<bool> AttributeRequests::wait_for_listeners(Turn& turn) {
  const fs::InodeNumber inode = turn.inode();
  const std::shared_ptr<clerk::Announcement> notice = operations_.pending_notice(inode);
  const DataKind kind = turn.request().kind;
  if (notice == nullptr || (kind == DataKind::write && turn.is_under_revoke())) co_return false;
  if (kind != DataKind::write) turn.step_back();
  if (kind == DataKind::direct_write) {
    // A revoke for a listener would wait for more of an open append, which needs this reply.
    if (cache_.appends.is_open(inode)) {
      const auto has_ended = [&] { return notice->has_ended; };
      (void)co_await kernel_.connection.poll(stuck_timeout, has_ended, &notice->ended);
      if (!has_ended()) co_await cache_.appends.close_if_whole(turn.request().unique);
      const auto is_awaited = [&] {
        return cache_.appends.is_open(inode) && cache_.sizes.reloader().awaits_barrier(inode) &&
               cache_.gates[inode].dropping_for_revoke();
      };
      const auto may_go_on = [&] { return has_ended() || is_awaited(); };
      (void)co_await kernel_.connection.poll(for_ever, may_go_on, &notice->ended);
      co_return true;
    }
    while (!notice->has_ended) co_await notice->ended.next();
  } else {
    const auto is_over = [&] { return notice->has_ended || cache_.pages.is_stuck(inode); };
    (void)co_await kernel_.connection.poll(for_ever, is_over, &notice->ended);
  }
  co_return true;
}

Task<void> AttributeRequests::revalidate_size(Request request) {
  if (cache_.sizes.may_be_outdated(request.inode)) co_await correct(request, request.inode);
}

Task<void> AttributeRequests::refuse(Request request, fs::InodeNumber inode, Error error) {
  if (error.code == Errc::stale && !is_killed(request)) {
    co_await correct(request, inode);
    if (!is_killed(request)) kernel_.passed_barrier(inode);
  }
  replies_.failed(request, error);
}

Task<void> AttributeRequests::correct(Request request, fs::InodeNumber inode) {
  Turn turn(cache_.gates, inode, {request.unique, DataKind::attributes, {0, 0}});
  const Found found = co_await get_corrected(turn);
  if (found && covers(found->pins, inode) && cache_.sizes.is_exact(inode, found->value.size)) {
    cache_.sizes.is_up_to_date(request, inode);
  }
}

Task<void> AttributeRequests::catch_up(Turn& turn) {
  const fs::InodeNumber inode = turn.inode();
  if (!cache_.sizes.may_be_outdated(inode)) co_return;
  Found found = co_await operations_.getattr_under_revoke(inode);
  found = co_await wait_and_get_again(turn, lock::Mode::exclusive, std::move(found));
  if (found) co_await cache_.sizes.make_at_least(inode, found->value.size);
}

// Every path begins with a directory. So after an absence a process that has used one finds its
// open files corrected, unless a third machine holds their locks up.
Task<AttributeRequests::Found> AttributeRequests::get_when_caught_up(Turn& turn) {
  const auto has_caught_up = [this] {
    return cache_.catching_up == 0 || kernel_.now() - cache_.catching_up_since >= cache_timeout_max;
  };
  Found found = co_await get_corrected(turn);
  if (!found || has_caught_up() || !kernel_.inodes.is_directory(turn.inode())) co_return found;
  found->pins.clear();
  turn.step_back();
  (void)co_await kernel_.connection.poll(for_ever, has_caught_up);
  co_return co_await get_corrected(turn);
}

Task<void> AttributeRequests::getattr(Request request, bool is_for_handle) {
  const fs::InodeNumber inode = request.inode;
  const std::uint32_t invalidations = kernel_.invalidations_of(inode);
  if (cache_.pruner.must_hold_back(request)) co_await cache_.pruner.hold_back(request);
  // Stores into a mapping change the times and the blocks only when they are written back.
  if (!is_for_handle && cache_.pages.may_have_dirty_pages(inode)) {
    co_await cache_.pages.write_back(inode, /*must_be_complete=*/false);
  }
  for (bool is_repeated = false;; is_repeated = true) {
    Task<Status> wait = is_repeated ? cache_.dentries.wait_until_placed(request)
                                    : cache_.dentries.wait_until_passable(request);
    const Status passable = co_await wait;
    if (!passable) co_return replies_.failed(request, passable.error());
    Turn turn(cache_.gates, inode, {request.unique, DataKind::attributes, {0, 0}});
    Found found = co_await get_when_caught_up(turn);
    if (!found) co_return replies_.failed(request, found.error());
    if (is_killed(request)) co_return replies_.done(request);
    const fs::Attributes& attributes = found->value;
    if (cache_.dentries.holds_back(request, attributes, is_repeated)) continue;

    const bool is_covered = covers(found->pins, inode);
    const bool is_exact = cache_.sizes.is_exact(inode, attributes.size);
    if (is_exact && is_covered) cache_.sizes.is_up_to_date(request, inode);
    if (cache_.must_be_ignored(attributes)) kernel_.invalidate_attributes(inode);
    // If the permissions still differ, their correction has failed, and only this reply can bring
    // them. Should the kernel ignore it, the caller would be checked against the former ones. In
    // that case the request gets ESTALE, and the kernel starts the call over.
    if (kernel_.inodes.may_have_other_permissions(attributes) && !is_for_handle &&
        !cache_.permissions.rely_on_reply(request, attributes, invalidations)) {
      co_return replies_.failed(request, ESTALE);
    }
    kernel_.inodes.replied(attributes);
    cache_.sizes.size_replied(inode, attributes.size);
    if (is_for_handle && kernel_.is_followed(attributes) && attributes.size % page_size != 0) {
      kernel_.in_flight.sent(kernel_.now(), request.thread, Effect::pads_page, inode,
                             pages_touched(Range::of(attributes.size, 1)));
    }
    const bool may_cache = is_covered && cache_.dentries.lets_paths_pass(attributes) &&
                           !cache_.pages.may_have_dirty_pages(inode);
    const Duration timeout =
        cache_.attributes.grant(request, attributes, may_cache, Effect::caches_attributes);
    co_return reply_attributes(request, attributes, timeout);
  }
}

Task<void> AttributeRequests::getattr_in_snapshots(Request request) {
  const Found found = co_await operations_.getattr(request.inode);
  if (!found) co_return replies_.failed(request, found.error());
  reply_attributes(request, found->value, timeouts_in_snapshots(request.inode).attributes);
}

void AttributeRequests::direct_write_failed(const Request& request, const fuse_write_in& in) {
  failed_writes_.add(in.fh, request.thread);
}

// A thread's next request shows that the kernel is not going to undo its failed write. A WRITE does
// not show that, because it may be another part of the same call, and a READ may be for its buffer.
void AttributeRequests::heard_from(const Request& request) {
  const std::uint32_t opcode = request.opcode;
  if (opcode == FUSE_RELEASE) failed_writes_.remove_handle(raw(request.handle));
  if (opcode != FUSE_WRITE && opcode != FUSE_READ && opcode != FUSE_SETATTR) {
    failed_writes_.remove_thread(request.thread);
  }
}

// Whether this SETATTR may be the kernel's undoing of a failed direct write, which is the same
// request as for ftruncate(2).
bool AttributeRequests::may_undo_write(const Request& request, const fuse_setattr_in& in) {
  if ((in.valid & FATTR_FH) == 0 || (in.valid & FATTR_SIZE) == 0) return false;
  return failed_writes_.remove_handle(in.fh) &&
         (in.size == 0 || cache_.sizes.may_be_more(request.inode, in.size - 1));
}

// An undo would cut off what other mounts have written. So if one may have used the file, the
// truncation is not made, and fails unless the file has that size already. The kernel ignores that
// error, and a caller of ftruncate(2) can try again.
Task<AttributeRequests::Found> AttributeRequests::truncate(Turn& turn, Request request,
                                                           fs::Changes changes, bool may_undo) {
  const fs::InodeNumber inode = request.inode;
  cache_.pages.new_files().forget(inode);
  bool is_left_out = false;
  const auto call = [&](fs::Access access) {
    is_left_out = may_undo && cache_.sizes.may_be_outdated(inode);
    if (!is_left_out) return operations_.setattr(inode, changes, request.caller, access);
    return access == fs::Access::under_revoke
               ? operations_.getattr_under_revoke(inode)
               : operations_.getattr_unless_revoked(inode, lock::Mode::exclusive);
  };
  if (may_undo) {
    cache_.sizes.size_replied(inode,
                              *changes.size);  // The parts that succeeded have not raised it.
    cache_.sizes.begin_possible_undo(request);
  }
  Found done = co_await turn.run(call);
  cache_.sizes.end_possible_undo(request);
  if (!is_left_out || !done || done->value.size == *changes.size) co_return done;
  co_return fail_because(
      Errc::io,
      absl::StrCat(
          "inode ", raw(inode),
          " is not truncated after a failed write, because another mount may have written to it"));
}

Task<void> AttributeRequests::setattr(Request request, fuse_setattr_in in) {
  const fs::InodeNumber inode = request.inode;
  // This may be the reload of a dead predecessor, whose thread has slept behind a writer until now.
  // Nobody could tell it from a chown(2), which clears the set-id bits.
  const bool is_empty = (in.valid & ~FATTR_KILL_SUIDGID) == 0;
  if (is_empty && is_being_killed(request.thread)) co_return replies_.failed(request, EINTR);
  if (cache_.sizes.reloader().is_late(request)) co_return co_await repeat_attributes(request);
  const fs::Changes changes = decode_changes(in);
  if (changes.kill_suid) identify(request.caller);
  if (changes.kill_suid && request.caller.uid != 0)
    request.caller.groups = groups_of(request.thread);
  const bool may_undo = may_undo_write(request, in);
  Turn turn(cache_.gates, inode, {request.unique, DataKind::truncate, {in.size, Range::no_end}});
  // Dirty pages of mappings are written back first. Their stores came before this call, but a later
  // write-back would overwrite the time that is set now.
  if (changes.mtime && !changes.size) co_await cache_.pages.write_back(inode);
  co_await cache_.reads.uncache_link(inode);
  Task<Found> call = changes.size
                         ? truncate(turn, request, changes, may_undo)
                         : operations_.setattr(inode, changes, request.caller, fs::Access::normal);
  Found done = co_await call;
  if (done && operations_.pending_notice(inode) != nullptr) {
    const std::uint64_t revokes = cache_.sizes.revokes();
    done->pins.clear();
    const auto announcing = announcing_.insert(inode);
    (void)co_await wait_for_listeners(turn);
    announcing_.erase(announcing);
    if (cache_.sizes.revokes() != revokes) {
      Found again = co_await get(turn, lock::Mode::shared);
      if (again) done = std::move(again);
    }
  }
  co_await reply_to_setattr(turn, std::move(request), std::move(done), changes.size.has_value());
}

Task<void> AttributeRequests::repeat_attributes(Request request) {
  Turn turn(cache_.gates, request.inode, {request.unique, DataKind::truncate, {0, Range::no_end}});
  Found found = co_await operations_.getattr(request.inode);
  co_await reply_to_setattr(turn, std::move(request), std::move(found), /*is_truncation=*/false);
}

Task<void> AttributeRequests::reply_to_setattr(Turn& turn, Request request, Found done,
                                               bool is_truncation) {
  const fs::InodeNumber inode = request.inode;
  if (would_mislead_reader(done)) {
    done = co_await wait_and_get_again(turn, lock::Mode::exclusive, std::move(done));
  }
  if (!done && !is_truncation) co_return co_await refuse(request, inode, done.error());
  if (!done) co_return replies_.failed(request, done.error());
  if (is_truncation) co_await cache_.sizes.wait_for_raises_beyond(inode, done->value.size);
  if (cache_.sizes.may_be_outdated(inode)) {
    co_await cache_.sizes.make_at_least(inode, done->value.size);
  }
  if (covers(done->pins, inode)) cache_.sizes.is_up_to_date(request, inode);
  cache_.permissions.will_take(request, done->value);
  cache_.sizes.will_be(request, done->value);
  // The kernel takes these attributes even if they are invalidated before the caller runs again. So
  // they get no timeout.
  replies_.with(request, encode_attributes(done->value, {}));
}

void AttributeRequests::save(SavedSession& saved) const {
  for (const auto& [handle, thread] : failed_writes_.all()) {
    saved.failed_writes.push_back({thread, handle});
  }
}

void AttributeRequests::restore(const SavedSession& saved) {
  for (const SavedFailedWrite& write : saved.failed_writes) {
    failed_writes_.add(write.handle, write.thread);
  }
}

}  // namespace plumeria::fuse
