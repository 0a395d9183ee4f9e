#include "node/fuse/cache/page_cache.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <cerrno>

#include "node/fuse/timeouts.h"
#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::fuse {
namespace {

constexpr std::uint32_t rounds_without_pause = 2;
constexpr std::uint32_t late_cuts_max = 8;
constexpr std::uint32_t revokes_worth_a_warning = 20;
// To start a write-back costs five requests, which does not pay for fewer bytes.
constexpr std::uint64_t batched_bytes_min = 256u << 10;

}  // namespace

PageCache::PageCache(KernelState& kernel, RequestGates& gates, KernelSizes& sizes, Appends& appends)
    : kernel_(kernel),
      gates_(gates),
      sizes_(sizes),
      appends_(appends),
      changed_(kernel.connection.executor()) {}

Task<bool> PageCache::drop(fs::InodeNumber inode, mount::Invalidation what) {
  return drop(inode, what, /*is_revoke=*/true);
}

void PageCache::release(fs::InodeNumber inode) {
  new_files_.forget(inode);
  gates_.release(inode);
  if (discard_at_release_.erase(inode) > 0) discard_soon(inode);
}

void PageCache::granted(fs::InodeNumber inode, bool is_intact) {
  if (kernel_.retained.granted(inode, is_intact)) note_contention(inode);
}

Task<bool> PageCache::drop(fs::InodeNumber inode, mount::Invalidation what, bool is_revoke) {
  Connection& connection = kernel_.connection;
  co_await connection.drain_waiting();
  PageGate& gate = gates_[inode];  // A held gate stays at its address.
  if (what.may_retain && gate.may_have_cached() && kernel_.inodes.contains(inode) &&
      !kernel_.handles.is_open(inode) && !is_discarding(inode)) {
    kernel_.retained.retain(inode);
    what.pages = false;
  }
  // While a file has an O_RDWR handle, READs fill pages only under the exclusive lock. So under a
  // shared lock such a file has no pages, and no READ may be answered that would give it one.
  const bool has_pages = what.pages && (what.is_exclusive || !kernel_.handles.may_be_mapped(inode));
  const auto may_have_pages = [&] {
    return has_pages && (gate.may_have_pages() || kernel_.handles.has_cached_writer(inode));
  };
  gates_.answer(
      inode, is_revoke ? gate.begin_drop(has_pages, what.is_exclusive) : gate.begin_forgetting());
  co_await gates_.wait_for_replies(inode);
  if (is_revoke && what.is_exclusive) co_await appends_.finish(inode);
  co_await sizes_.wait_until_still(inode);
  co_await gates_.wait_for_replies(inode);
  // A reader that has just been answered gets a moment to use its page. On a busy machine it could
  // otherwise lose the page each time before it has run, and never make progress.
  const auto has_read = [&] { return !kernel_.is_in_flight(Effect::fills_pages, inode); };
  if (gate.was_read_late()) (void)co_await connection.poll(reader_timeout, has_read);
  if (!is_revoke && may_have_pages()) co_await wait_for_running_reads(inode);
  if (!is_revoke) co_await wait_for_revoke(inode);
  const bool everything = may_have_pages();
  if (is_revoke && everything) note_contention(inode);
  const bool has_invalidated =
      co_await invalidate_in_rounds(inode, gate.begin_invalidation(everything), is_revoke);
  // A request that was answered during the rounds may have lowered the size, so that pages still
  // have to be cut off. A READ that has locked such a page must be answered under this lock. Under
  // the next one, the READ would wait for the cut, and the cut for the READ.
  for (std::uint32_t times = 0; times < late_cuts_max; ++times) {
    if (sizes_.is_still(inode)) break;
    co_await sizes_.wait_until_still(inode);
    co_await gates_.wait_for_replies(inode);
    if (!is_revoke) co_await wait_for_revoke(inode);
    (void)co_await invalidate_in_rounds(inode, gate.next_round(), is_revoke);
  }
  if (!is_revoke) co_await wait_for_revoke(inode);
  if (what.attributes) sizes_.revoked(inode);
  if (what.attributes) kernel_.handles.revoked(inode);
  if (is_revoke) {
    gate.end_drop();
  } else {
    gate.end_forgetting();
  }
  co_return has_invalidated;
}

void PageCache::written(fs::InodeNumber inode) {
  const auto found = revokes_.find(inode);
  if (found != revokes_.end() && found->second < revokes_worth_a_warning) revokes_.erase(found);
}

void PageCache::note_contention(fs::InodeNumber inode) {
  if (!kernel_.handles.may_be_mapped(inode) || ++revokes_[inode] != revokes_worth_a_warning) return;
  log_warning(absl::StrCat(kernel_.path_of(inode),
                           ": reading is slow, because the file is open O_RDWR here, and so its "
                           "pages cannot be shared with other machines; open it O_RDONLY if it is "
                           "only read (numpy.memmap: mode='r')"));
}

// Makes a discard wait while a revoke is dropping the same file. The revoke releases the lock when
// PageGate::next_round() has no more pages for it, so a discard must not take any of them.
Task<void> PageCache::wait_for_revoke(fs::InodeNumber inode) {
  const auto is_over = [this, inode] { return !gates_[inode].dropping_for_revoke(); };
  (void)co_await kernel_.connection.poll(for_ever, is_over);
}

// Waits for the READs that are past the gate. They have pages locked, and may wait for the store
// throughout an outage. An invalidation would sleep behind them all that time, on a thread that
// cannot be killed, so it is not started yet. Kept requests are answered as if it were blocked.
Task<void> PageCache::wait_for_running_reads(fs::InodeNumber inode) {
  Connection& connection = kernel_.connection;
  std::vector<DataRequest> reads = gates_[inode].reads();
  for (const TimePoint began = kernel_.now(); !connection.has_ended();) {
    std::erase_if(reads, [&](const DataRequest& read) {
      return gates_.keeps(read.unique) || !connection.replies().unanswered().contains(read.unique);
    });
    if (reads.empty()) break;
    if (!gates_.is_executing(inode)) gates_.answer(inode, gates_[inode].blocked());
    co_await connection.pause(began);
  }
}

Task<bool> PageCache::invalidate_in_rounds(fs::InodeNumber inode, std::vector<Range> ranges,
                                           bool is_revoke) {
  if (ranges.empty()) co_return false;
  Connection& connection = kernel_.connection;
  const TimePoint began = kernel_.now();
  PageGate& gate = gates_[inode];
  ++kernel_.statistics.page_drops;
  if (is_revoke && ranges.front() == Range()) co_await write_back_in_batches(inode);
  bool is_known = false;
  for (std::uint32_t round = 0; !ranges.empty() && !connection.has_ended(); ++round) {
    ++kernel_.statistics.page_rounds;
    is_known = co_await invalidate(inode, std::move(ranges), /*unblocks=*/true);
    if (round == 0) {
      co_await connection.drain_waiting();
      gates_.answer(inode, gate.seen_writes());
    }
    co_await gates_.wait_for_replies(inode);
    // A reader that was answered and has lost its page again sends a new READ at once. The pause
    // lets that READ arrive. Its page is then locked and empty, and needs no further round.
    if (round >= rounds_without_pause) co_await connection.pause(began);
    co_await connection.drain_waiting();
    if (!is_revoke) co_await wait_for_revoke(inode);
    ranges = gate.next_round();
  }
  Duration& longest = kernel_.statistics.longest_drop;
  longest = std::max(longest, kernel_.now() - began);
  co_return is_known;
}

// An invalidation writes each dirty page back by a request of its own, and waits for the reply. So
// the kernel is first asked to send them as msync(2) does. If that fails, it only costs time.
//
// Without `waits_for_write_back` the invalidation would pass a page whose WRITE a kept truncation
// holds back, and the lock would leave without that page.
Task<void> PageCache::write_back_in_batches(fs::InodeNumber inode) {
  if (!kernel_.options.waits_for_write_back || !may_have_dirty_pages(inode) ||
      gates_[inode].cached_bytes() < batched_bytes_min) {
    co_return;
  }
  const std::shared_ptr<BlockingCall> call =
      co_await sizes_.reloader().write_back(inode, ReloadBy::write_back);
  while (call && !call->is_done() && !kernel_.connection.has_ended()) co_await unblock(inode, call);
  co_await kernel_.connection.drain_waiting();
}

std::shared_ptr<BlockingCall> PageCache::start_invalidation(fs::InodeNumber inode,
                                                            std::vector<Range> ranges) {
  ++kernel_.invalidations_of(inode);
  return kernel_.connection.threads().start(
      [&device = kernel_.connection.device(), inode,
       all = gates_.around_parked_reads(inode, std::move(ranges))] {
        int error = 0;
        for (const Range range : all) {
          if (error == 0) error = device.invalidate_pages(raw(inode), range.begin, range.end);
        }
        return error;
      });
}

Task<bool> PageCache::invalidate(fs::InodeNumber inode, std::vector<Range> ranges, bool unblocks) {
  for (const TimePoint began = kernel_.now(); !kernel_.connection.has_ended();) {
    const std::shared_ptr<BlockingCall> call = start_invalidation(inode, ranges);
    if (unblocks) co_await unblock(inode, call);
    // The thread is asleep on the page of a READ that was parked after it began. It is left behind,
    // and a new invalidation goes around that page.
    if (unblocks && !call->is_done() && !kernel_.connection.has_ended()) continue;
    const int error = co_await ThreadPool::finish(call);
    for (const Range range : ranges) co_await sizes_.let_readers_run(inode, range);
    if (error == 0 || error == ENOENT) co_return error == 0;
    kernel_.report_failure(inode, "invalidate pages", error);
    co_await kernel_.connection.pause(began);
  }
  co_return true;
}

Task<void> PageCache::invalidate(fs::InodeNumber inode, std::vector<Range> ranges) {
  (void)co_await invalidate(inode, std::move(ranges), /*unblocks=*/false);
}

// Waits for an invalidation, and answers kept requests only when it is asleep, because each answer
// costs another round. It returns before the end of the invalidation if a READ has been parked
// meanwhile. It does not do so if the file has a cached writer: the thread that is left behind goes
// on at some later time, and could then remove a page into which a write(2) has just copied.
Task<void> PageCache::unblock(fs::InodeNumber inode, std::shared_ptr<BlockingCall> call) {
  Connection& connection = kernel_.connection;
  const TimePoint began = kernel_.now();
  bool is_reported = false;
  for (TimePoint answered = began; !call->is_done() && !connection.has_ended();) {
    co_await connection.pause(answered, &call->ended());
    if (call->is_done()) break;
    co_await connection.drain_waiting();
    if (kernel_.now() - began > cache_timeout_max && !std::exchange(is_reported, true)) {
      kernel_.report_slow(inode, absl::StrCat("pages (", gates_[inode].description(), ")"));
    }
    if (gates_.is_executing(inode) || call->asleep_for(kernel_.now()) == Duration()) continue;
    if (gates_.has_parked_read_since(inode, began) && !kernel_.handles.has_cached_writer(inode)) {
      break;
    }
    const std::vector<std::uint64_t> blocking = gates_[inode].blocked();
    if (!blocking.empty()) answered = kernel_.now();
    if (blocking.empty() && call->asleep_for(kernel_.now()) >= stuck_timeout) stuck_.insert(inode);
    gates_.answer(inode, blocking);
  }
  stuck_.erase(inode);
}

Task<void> PageCache::discard(fs::InodeNumber inode) {
  // `is_exclusive` is right even if the lock is shared. The file then either has no pages, or no
  // handle through which they could be changed.
  const mount::Invalidation everything{.attributes = true, .pages = true, .is_exclusive = true};
  hold(inode);
  co_await yield_to(kernel_.connection.executor());
  const bool has_invalidated = co_await drop(inode, everything, /*is_revoke=*/false);
  if (!has_invalidated) kernel_.invalidate_attributes(inode);
  release(inode);
}

// The discard does not begin while a revoke is under way. On a full disk that revoke may never end,
// and close(2), which waits for a discard that has begun, would then hang.
void PageCache::discard_soon(fs::InodeNumber inode) {
  if (!kernel_.inodes.contains(inode) || kernel_.connection.has_ended()) return;
  if (!is_discarding(inode) && gates_[inode].holding()) {
    discard_at_release_.insert(inode);
  } else {
    want_discard(inode);
  }
}

Task<void> PageCache::discard_retained(fs::InodeNumber inode) {
  want_discard(inode);
  co_await wait_until_discarded(inode);
  kernel_.retained.dropped(inode);
}

void PageCache::want_discard(fs::InodeNumber inode) {
  if (to_discard_.insert_or_assign(inode, true).second)
    kernel_.tasks.spawn(discard_while_wanted(inode));
}

Task<void> PageCache::discard_while_wanted(fs::InodeNumber inode) {
  // A drop that is under way is no substitute, because it may have passed the wrong pages already.
  const auto is_free = [this, inode] { return !gates_[inode].holding(); };
  while (to_discard_.at(inode) && !kernel_.connection.has_ended()) {
    (void)co_await kernel_.connection.poll(for_ever, is_free);
    to_discard_.at(inode) = false;
    co_await discard(inode);
  }
  to_discard_.erase(inode);
  changed_.notify_all();
}

Task<void> PageCache::wait_until_discarded(fs::InodeNumber inode) {
  while (is_discarding(inode)) co_await changed_.next();
}

bool PageCache::may_have_dirty_pages(fs::InodeNumber inode) {
  const PageGate* gate = kernel_.handles.may_be_mapped(inode) ? gates_.find(inode) : nullptr;
  return gate != nullptr && gate->may_have_cached();
}

// Neither way need wait for a page that the kernel has begun to write by itself.
Task<void> PageCache::write_back(fs::InodeNumber inode, bool must_be_complete) {
  if (!may_have_dirty_pages(inode)) co_return;
  std::shared_ptr<BlockingCall> call;
  if (kernel_.options.waits_for_write_back || !must_be_complete) {
    call = co_await sizes_.reloader().write_back(inode, ReloadBy::sync);
  }
  int error = EAGAIN;
  if (call) error = co_await ThreadPool::finish(call);
  if (error == ENOSPC || error == EIO) {
    taken_errors_[inode] = error == EIO ? Errc::io : Errc::no_space;
  }
  if (error != 0) co_await flush(inode, Range());
  co_await wait_for_sent_pages(inode);
}

Task<void> PageCache::wait_for_sent_pages(std::optional<fs::InodeNumber> inode) {
  Connection& connection = kernel_.connection;
  co_await connection.drain_waiting();
  const auto are_answered = [&connection, inode, sent_by = kernel_.now()] {
    return std::ranges::none_of(connection.replies().unanswered(), [=](const auto& entry) {
      const Replies::Unanswered& request = entry.second;
      return request.opcode == FUSE_WRITE && (!inode || request.inode == inode) &&
             request.since <= sent_by &&
             (request.arguments().get<fuse_write_in>().write_flags & FUSE_WRITE_CACHE) != 0;
    });
  };
  (void)co_await connection.poll(for_ever, are_answered);
}

Status PageCache::report_taken_error(fs::InodeNumber inode) {
  const auto taken = taken_errors_.extract(inode);
  return taken ? fail(taken.mapped()) : Status();
}

Task<void> PageCache::flush(fs::InodeNumber inode, Range range) {
  const std::vector<Range> pages(1, pages_touched(range));
  const PageGate* gate = gates_.find(inode);
  if (gate == nullptr || !gate->may_have_cached(pages.front())) co_return;
  if (!planted(Fault::fuse_append_not_invalidated)) co_await invalidate(inode, pages);
}

Task<bool> PageCache::after_write(const Turn& turn, Range where_it_went, SharedBytes bytes) {
  const fs::InodeNumber inode = turn.inode();
  const DataRequest& request = turn.request();
  PageGate& gate = gates_[inode];
  // In each of these cases the kernel may have removed pages without keeping write(2) out: another
  // WRITE invalidates its pages, mmap(2) of a direct handle invalidates all, or a reload cuts some.
  const bool is_exposed = is_settling(inode) || kernel_.handles.may_be_mapped_directly(inode) ||
                          sizes_.reloader().is_cutting(inode);
  if (request.kind == DataKind::write && is_exposed) gate.disturb();
  // After an asynchronous direct WRITE the kernel invalidates pages by itself, which can hit a
  // write(2) through the cached handle.
  if (request.kind == DataKind::direct_write && kernel_.handles.has_cached_writer(inode)) {
    gate.disturb();
  }
  std::vector<PageGate::OwnRange> own = gate.invalidate_before_reply(request, where_it_went);
  if (own.empty()) return Task<bool>::ready(true);
  pending_writes_.add(request.unique, inode, where_it_went, std::move(bytes));
  return invalidate_own(inode, std::move(own));
}

// When the kernel takes a smaller size, it sets the size first. It zeroes the rest of the last page
// only once it has that page's lock. If this WRITE were answered before then, a READ could put its
// bytes into that page, and the cut would zero them.
Task<void> PageCache::wait_for_cut(fs::InodeNumber inode) {
  settling_.insert(inode);
  const auto is_cut = [this, inode] { return !sizes_.reloader().is_cutting(inode); };
  const bool has_ended = co_await kernel_.connection.poll(cache_timeout_max, is_cut);
  if (!has_ended) kernel_.report_expired_wait(inode, "pages beyond the end to be cut off");
  settling_.erase(settling_.find(inode));
  changed_.notify_all();
}

Task<void> PageCache::invalidate_tail(fs::InodeNumber inode, Range range) {
  const PageGate::OwnRange tail{pages_touched(range), /*may_wait_for_reply=*/true};
  (void)co_await invalidate_own(inode, std::vector(1, tail));
  // A reader that has just been given the page looks at the size only afterwards, and must do so
  // before the append's reply raises it.
  const auto has_read = [&] {
    return !kernel_.in_flight.any(kernel_.now(), Effect::fills_pages, inode, tail.range,
                                  follow_timeout);
  };
  (void)co_await kernel_.connection.poll(reply_timeout, has_read);
}

Task<void> PageCache::after_failed_write(const Turn& turn) {
  PageGate& gate = gates_[turn.inode()];
  gate.failed(turn.request());
  auto own = gate.invalidate_before_reply(turn.request(), turn.request().range);
  (void)co_await invalidate_own(turn.inode(), std::move(own));
}

Task<bool> PageCache::invalidate_own(fs::InodeNumber inode,
                                     std::vector<PageGate::OwnRange> ranges) {
  Connection& connection = kernel_.connection;
  settling_.insert(inode);
  bool has_begun = true;
  for (const auto [range, may_wait_for_reply] : ranges) {
    const std::vector<Range> pages(1, range);
    if (!may_wait_for_reply) {
      const std::uint32_t fills = gates_[inode].fills();
      co_await invalidate(inode, pages);
      if (!kernel_.handles.has_cached_writer(inode)) gates_[inode].invalidated(range, fills);
      continue;
    }
    const std::shared_ptr<BlockingCall> call = start_invalidation(inode, pages);
    for (const TimePoint began = kernel_.now(); !call->is_done();) {
      co_await connection.pause(began, &call->ended());
      co_await connection.drain_waiting();
      // If the thread is asleep, the page is locked, and mostly there is no need to wait. Either
      // the WRITE itself has locked it, and then it is not up to date. Or an unanswered READ has,
      // which will see the WRITE's bytes. Only a READ that was answered already has to be waited
      // for.
      if (call->asleep_for(kernel_.now()) == Duration()) continue;
      if (!kernel_.is_in_flight(Effect::fills_pages, inode, range)) break;
    }
    if (call->is_done() && call->error() != 0 && call->error() != ENOENT) discard_soon(inode);
    has_begun &= !call->is_starved();
    co_await sizes_.let_readers_run(inode, range);
  }
  settling_.erase(settling_.find(inode));
  changed_.notify_all();
  co_return has_begun;
}

Task<void> PageCache::wait_until_settled(fs::InodeNumber inode) {
  while (is_settling(inode)) co_await changed_.next();
}

void PageCache::watch_partial_hole(fs::InodeNumber inode) {
  if (holes_.try_emplace(inode, false).second) kernel_.tasks.spawn(look_after_hole(inode));
}

// It looks twice. A caller counts as having taken its reply once it has been seen to run, but it
// may not have reached the page by then.
Task<void> PageCache::look_after_hole(fs::InodeNumber inode) {
  Executor& executor = kernel_.connection.executor();
  for (const Duration delay : {Duration(), stuck_timeout}) {
    co_await sleep_until(executor, kernel_.now() + delay);
    (void)co_await kernel_.wait_until_taken(Effect::sets_size, inode);
    if (holes_.at(inode)) discard_soon(inode);
  }
  holes_.erase(inode);
}

void PageCache::page_written_back(fs::InodeNumber inode) {
  if (const auto hole = holes_.find(inode); hole != holes_.end()) hole->second = true;
}

void PageCache::opened(fs::InodeNumber inode, fs::HandleId handle, std::uint32_t flags,
                       std::uint32_t uid) {
  PageGate* gate = gates_.find(inode);
  // Since Linux 6.6, which `direct_may_map` indicates, the kernel invalidates the pages of a direct
  // write before it sends the WRITE. But it does not wait for a reader of the last page
  // (Effect::pads_page), so the daemon relies on it only if there is no such reader.
  if (gate != nullptr && !kernel_.handles.has_writer(inode)) {
    gate->no_write_has_begun(/*drops_pages=*/kernel_.options.direct_may_map &&
                             !kernel_.is_in_flight(Effect::pads_page, inode));
  }
  kernel_.handles.opened(inode, handle, flags, uid);
  if (sizes_.may_be_outdated(inode)) sizes_.doubt_end(inode);
  if (gate != nullptr && gate->may_have_pages()) kernel_.handles.has_pages(inode);
  new_files_.forget(inode);
}

// If the bytes of a new file were collected (NewFiles), they are put into the page cache here. That
// notification can be sent from the executor's thread: the file has no handle any more, so no
// request has one of its pages locked.
void PageCache::closed(fs::InodeNumber inode, fs::HandleId handle) {
  kernel_.handles.closed(inode, handle);
  if (!kernel_.handles.has_writer(inode)) kernel_.open_appends.erase(inode);
  // The size of a collected file is settled now. Without a handle only truncate(2) can change it,
  // and that would have ended the collection.
  const std::vector<SharedBytes> writes = new_files_.closed(inode);
  if (!writes.empty()) sizes_.is_settled(inode);
  std::vector<ByteView> buffers;
  std::uint64_t size = 0;
  for (const SharedBytes& bytes : writes) size += buffers.emplace_back(bytes.view()).size();
  if (size == 0 || kernel_.handles.is_open(inode)) return;
  if (!sizes_.is_exact(inode, size) || !gates_.is_quiet(inode)) return;
  gates_[inode].stored({0, size});
  kernel_.connection.device().store(raw(inode), buffers);  // If it fails, the file is read later.
}

}  // namespace plumeria::fuse
