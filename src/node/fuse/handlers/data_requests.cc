#include "node/fuse/handlers/data_requests.h"

#include <fcntl.h>
#include <linux/falloc.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "node/fuse/connection/thread_state.h"
#include "runtime/base/buffer_pool.h"
#include "runtime/base/log/log.h"
#include "runtime/base/testing/fault.h"

namespace plumeria::fuse {
namespace {

constexpr std::uint32_t rereads_max = 8, corrections_max = 2;

// The kernel names the lock owner only when it reads or writes directly.
bool is_direct(const fuse_read_in& in) { return (in.read_flags & FUSE_READ_LOCKOWNER) != 0; }
bool is_direct(const fuse_write_in& in) { return (in.write_flags & FUSE_WRITE_LOCKOWNER) != 0; }

bool appends(const fuse_write_in& in) { return (in.flags & O_APPEND) != 0; }

bool zeroes(const fuse_fallocate_in& in) {
  return (in.mode & (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE)) != 0;
}

class Sender final : public fs::Unprivileged {
 public:
  explicit Sender(const Request& request) : request_(request) {}
  bool is_in_group(std::uint32_t gid) const override {
    fs::Caller caller = request_.caller;
    identify(caller);
    return gid == caller.gid || std::ranges::count(groups_of(request_.thread), gid) > 0;
  }

 private:
  const Request& request_;
};

}  // namespace

// A handle that has lost a lock would read the pages that another one fills, without a request. And
// a daemon that cannot reload would have to fail the READ of a truncated file's last page.
Task<bool> DataRequests::reads_directly(fs::InodeNumber inode, std::uint32_t flags) {
  if (!kernel_.handles.has_choice(flags) || is_in_snapshots(inode)) co_return false;
  if (holders_.lost_files().contains(inode)) co_return true;
  if (planted(Fault::fuse_readers_cached)) co_return false;
  if (const std::optional<bool> is_changing = kernel_.handles.is_changing(inode)) {
    co_return *is_changing;
  }
  const auto file = co_await operations_.getattr(inode);
  const WallTime now = kernel_.connection.executor().wall();
  co_return file && (kernel_.handles.is_being_written(file->value, now) ||
                     cache_.sizes.may_be_more(inode, file->value.size));
}

Task<void> DataRequests::open(Request request, std::uint32_t flags) {
  const fs::InodeNumber inode = request.inode;
  kernel_.handles.opening(inode);
  const bool is_changing = co_await reads_directly(inode, flags);
  const auto handle = co_await operations_.open(inode, flags);
  if (!handle) {
    kernel_.handles.open_failed(inode);
    co_return replies_.failed(request, handle.error());
  }
  cache_.pages.opened(inode, *handle, flags, request.caller.uid);
  cache_.attributes.opened(inode);
  if (kernel_.retained.may_be_stale(inode)) co_await cache_.pages.discard_retained(inode);
  // No notice has told the kernel of a change since it looked the file up.
  co_await attributes_.revalidate_size(request);
  if (kernel_.handles.is_writable(*handle) && kernel_.handles.writers(inode) == 1) {
    cache_.sizes.no_call_writes(inode);
  }
  // No attributes stay cached beside pages that may become dirty.
  if ((flags & O_ACCMODE) == O_RDWR && cache_.pages.may_have_dirty_pages(inode)) {
    kernel_.invalidate_attributes(inode);
  }
  const fuse_open_out out{.fh = raw(*handle),
                          .open_flags = kernel_.handles.reply_flags(flags, is_changing)};
  if ((out.open_flags & FOPEN_DIRECT_IO) == 0) cache_.reads.opened(inode, flags);
  if (replies_.with(request, out) == 0) co_return;
  kernel_.handles.closed(inode, *handle);
  (void)co_await operations_.release(*handle);
}

// A discard of pages whose bytes never reached the file must end before the process loses its file
// locks. Otherwise the next holder of those locks on this machine could read those bytes.
Task<void> DataRequests::flush(Request request, fuse_flush_in in) {
  const fs::HandleId handle{in.fh};
  co_await cache_.pages.wait_until_discarded(request.inode);
  Status finished;
  // A flock ends with RELEASE, which the process's next change may overtake.
  const bool has_flock =
      replies_.meters().file_locks.all().contains({raw(request.inode), true, in.fh});
  if (has_flock || kernel_.handles.is_writable(handle) || holders_.any_lost())
    finished = co_await operations_.flush(handle);
  if (finished && kernel_.handles.is_writable(handle)) {
    finished = cache_.pages.report_taken_error(request.inode);
  }
  const Status unlocked = co_await locks_.flush(request.inode, in.lock_owner);
  replies_.status(request, finished ? unlocked : finished);
}

Task<void> DataRequests::release(Request request, fuse_release_in in) {
  const fs::HandleId handle{in.fh};
  co_await cache_.pages.wait_until_discarded(request.inode);
  cache_.pages.closed(request.inode, handle);
  co_await locks_.released(request.inode, in);
  const Status done = co_await operations_.release(handle);
  replies_.status(request, done);
}

Task<void> DataRequests::read(Request request, fuse_read_in in) {
  if (request.is_refused) {
    replies_.failed(request, ENOMEM);
    return {};
  }
  const bool needs_gate = !is_direct(in) && !is_in_snapshots(request.inode);
  return needs_gate ? read_pages(std::move(request), in) : read_directly(std::move(request), in);
}

// The thread that sends the reply to an asynchronous READ locks the pages of the caller's buffer.
// If that buffer is a mapping, the holder of such a page may be waiting for another reply, or for
// another file system. A READ does not tell whether it is asynchronous. So the executor's thread
// sends no reply for O_DIRECT, and none at all while this mount may have mapped pages.
Task<void> DataRequests::read_directly(Request request, fuse_read_in in) {
  const HeldData::Share held =
      co_await kernel_.connection.held_data().hold_read(request.caller.uid, in.size);
  Result<Bytes> bytes = co_await operations_.read_direct(request.inode, in.offset, in.size);
  bytes = unless_lost(request, in.fh, std::move(bytes));
  if (bytes && !is_killed(request)) cache_.reads.read(request.inode, in.flags);
  // The reader may conclude from these bytes that the file has grown, so the kernel must know too.
  if (bytes && cache_.sizes.may_have_grown(request.inode)) co_await follow_growth(request);
  const bool may_be_mapping = kernel_.handles.may_have_mapped_pages();
  if (is_direct(in) && ((in.flags & O_DIRECT) != 0 || may_be_mapping)) {
    std::optional<DirectRead> into_mapping;
    if (may_be_mapping && request.thread != 0 && !kernel_.options.has_async_dio) {
      into_mapping = {request.thread, kernel_.connection.device().connection(), raw(request.inode),
                      in.offset};
    }
    co_await replies_.send_from_pool(request, std::move(bytes), into_mapping);
  } else if (bytes) {
    replies_.send(request, bytes->data(), bytes->size());
    recycle(*std::move(bytes));
  } else {
    replies_.failed(request, bytes.error());
  }
}

// Correcting the size needs the file's whole lock, which revokes the byte ranges of all other
// mounts. So if this mount lacks the whole lock, it first tests whether the file has really grown,
// by reading one byte at the size that the kernel knows.
Task<void> DataRequests::follow_growth(Request request) {
  const fs::InodeNumber inode = request.inode;
  if (!operations_.has_lock(inode)) {
    const Result<Bytes> beyond =
        co_await operations_.read_direct(inode, cache_.sizes.least(inode), 1);
    if (beyond && beyond->empty()) co_return;
  }
  co_await attributes_.correct(request, inode);
}

// The bytes are not pinned once the file system has returned them. So after every wait they may be
// stale, and are read again.
Task<void> DataRequests::read_pages(Request request, fuse_read_in in) {
  const fs::InodeNumber inode = request.inode;
  const Range range = Range::of(in.offset, in.size);
  KernelSizes& sizes = cache_.sizes;
  cache_.pages.new_files().forget(inode);
  Turn turn(cache_.gates, inode, {request.unique, DataKind::read, range});
  const auto call = [&](fs::Access access) {
    return operations_.read(inode, in.offset, in.size, access);
  };
  for (std::uint32_t rereads_left = rereads_max, failed_corrections = 0;;) {
    // The size is raised first. The reader may conclude from the bytes that the file has grown, and
    // a page fault or sendfile(2) beyond the kernel's size would then fail without a request.
    if (sizes.may_have_grown(inode)) {
      const bool is_exclusive = kernel_.handles.may_be_mapped(inode);  // as the read itself needs
      const auto found = co_await attributes_.get_behind_readers(
          turn, is_exclusive ? lock::Mode::exclusive : lock::Mode::shared);
      if (!found) co_return replies_.failed(request, found.error());
      co_await sizes.catch_up(inode, found->value.size);
    }
    Result<Bytes> bytes = co_await turn.run(call);
    bytes = unless_lost(request, in.fh, std::move(bytes));
    if (!bytes) co_return replies_.failed(request, bytes.error());
    if (sizes.may_have_grown(inode)) continue;
    const std::uint64_t end = in.offset + bytes->size();
    // If the kernel's size is too small, it would zero the bytes of the page beyond that size. That
    // does no harm while a WRITE is settling: the reply to that WRITE raises the size, and these
    // pages are invalidated before it.
    const bool is_too_short =
        !bytes->empty() && sizes.may_be_less(inode, end) && !cache_.pages.is_settling(inode);
    // If the kernel's size is too large, it would show zeros from the true end up to that size.
    const bool is_too_long = bytes->size() < in.size && sizes.may_be_more(inode, end);
    // A notice's cut may be waiting for these very pages, and would remove what has been appended.
    if (sizes.reloader().may_cut_below(inode, end)) co_return replies_.failed(request, EINTR);
    // A READ of several pages is read-ahead, and may simply be failed; a caller that needs one of
    // the pages then asks for that page alone. Failing it keeps no writer waiting, and leaves no
    // zeroed pages behind that would still have to be cut off.
    const bool is_in_doubt =
        is_too_long || (bytes->size() < in.size && sizes.reloader().is_cutting(inode));
    if (is_in_doubt && in.size > page_size) co_return replies_.failed(request, EAGAIN);
    if (is_too_short && sizes.would_mislead_reader(inode, end)) {
      turn.step_back();
      co_await sizes.wait_for_late_readers(inode);
    } else if (rereads_left > 0 && is_too_short) {
      --rereads_left;
      co_await sizes.make_at_least(inode, end);
    } else if (is_too_long) {
      auto found = co_await attributes_.get_corrected(turn);
      if (!found) co_return replies_.failed(request, found.error());
      if (!sizes.may_be_more(inode, found->value.size)) continue;
      found->pins.clear();
      const auto may_go_on = [&] {
        return !sizes.awaits_starved_caller(inode) && !attributes_.will_set_attributes(inode);
      };
      if (!may_go_on()) {
        turn.step_back();
        const bool has_run = co_await kernel_.connection.poll(stall_max, may_go_on);
        if (has_run) continue;
      }
      // The zeros that pad the page could appear as data. And a writer may be waiting for the page.
      if (++failed_corrections < corrections_max) continue;
      co_return replies_.failed(request, sizes.reloader().is_failing() ? EIO : EINTR);
    } else {
      cache_.reads.read(inode, in.flags);
      // From now on a store may change the file's times.
      if (kernel_.handles.may_be_mapped(inode) && !cache_.pages.may_have_dirty_pages(inode)) {
        kernel_.invalidate_attributes(inode);
      }
      kernel_.in_flight.sent(kernel_.now(), request.thread, Effect::fills_pages, inode,
                             pages_touched(range));
      // Only the reader of a single page keeps that page. After read-ahead, which asks for several,
      // the reader looks its page up again, and so notices an invalidation.
      if (bytes->size() < in.size && in.size <= page_size) {
        kernel_.in_flight.sent(kernel_.now(), request.thread, Effect::pads_page, inode, range);
      }
      replies_.send(request, bytes->data(), bytes->size());
      recycle(*std::move(bytes));
      co_return;
    }
  }
}

Task<void> DataRequests::write(Request request, fuse_write_in in, SharedBytes bytes) {
  cache_.pages.written(request.inode);
  if (request.is_page) return write_pages_back(std::move(request), in, std::move(bytes));
  if (is_direct(in) && appends(in)) return append(std::move(request), in, std::move(bytes));
  return write_now(std::move(request), in, std::move(bytes));
}

// The kernel sends all parts of an asynchronous call at once, and each goes to the file's end. So
// they take turns. A part that waits counts against its user's bounds like one that runs.
Task<void> DataRequests::append(Request request, fuse_write_in in, SharedBytes bytes) {
  const fs::InodeNumber inode = request.inode;
  Mutex& order = appends_.try_emplace(inode, kernel_.connection.executor()).first->second;
  {
    std::optional<HeldData::Share> waiting =
        kernel_.connection.held_data().hold_written(request.caller.uid, bytes.size());
    const Mutex::Guard turn = co_await order.lock();
    waiting.reset();
    if (is_killed(request)) {
      replies_.done(request);
    } else {
      co_await write_now(std::move(request), in, std::move(bytes));
    }
  }
  if (!order.is_locked()) appends_.erase(inode);
}

Task<void> DataRequests::write_now(Request request, fuse_write_in in, SharedBytes bytes) {
  if (request.is_refused) {
    fail_write(request, in, ENOMEM);
    return {};
  }
  if (replies_.spill().contains(request.unique)) return write_spilled(std::move(request), in);
  HeldData::Share held = kernel_.connection.held_data().hold_written(request.caller.uid, in.size);
  return write_for_caller(std::move(request), in, std::move(bytes), std::move(held));
}

// If a WRITE fails, the earlier ones of its call end at its offset. The upper bound of the kernel's
// size includes that.
std::uint64_t DataRequests::end_of_earlier_writes(fs::InodeNumber inode, const fuse_write_in& in) {
  return in.offset > 0 && cache_.sizes.may_be_more(inode, in.offset - 1) ? in.offset : 0;
}

// For a direct WRITE that has not reached its gate.
void DataRequests::fail_write(const Request& request, const fuse_write_in& in, int error) {
  attributes_.direct_write_failed(request, in);
  cache_.sizes.write_failed(request.inode, request.thread,
                            end_of_earlier_writes(request.inode, in));
  replies_.failed(request, error);
}

// It waits before its gate. No revoke needs it, because a direct WRITE has no page locked.
Task<void> DataRequests::write_spilled(Request request, fuse_write_in in) {
  HeldData::Share held =
      co_await kernel_.connection.held_data().wait_to_write(request.caller.uid, in.size);
  if (is_killed(request)) co_return replies_.done(request);
  Result<SharedBytes> bytes = replies_.spill().get(request.unique);
  if (!bytes) {
    log_error(bytes.error().message());
    co_return fail_write(request, in, EIO);
  }
  co_await write_for_caller(std::move(request), in, *std::move(bytes), std::move(held));
}

Task<void> DataRequests::write_pages_back(Request request, fuse_write_in in, SharedBytes bytes) {
  const fs::InodeNumber inode = request.inode;
  Turn turn(cache_.gates, inode,
            {request.unique, DataKind::writepage, Range::of(in.offset, in.size)});
  const auto call = [&](fs::Access access) {
    SharedBytes pages = cache_.pages.pending_writes().lay_over(inode, in.offset, bytes);
    return operations_.write_mapped(inode, in.offset, std::move(pages), access);
  };
  const auto written = co_await turn.run(call);
  turn.written();
  cache_.pages.page_written_back(inode);
  if (kernel_.handles.may_be_mapped(inode)) cache_.attributes.changed(inode);
  if (written) {
    replies_.with(request, fuse_write_out{.size = in.size});
    co_return;
  }
  replies_.failed(request, written.error());
  // The pages stay readable, and the kernel lets go of none before the reply.
  if (!turn.is_under_revoke()) cache_.pages.discard_soon(inode);
}

// Where the kernel does not know the true end, a mapping's dirty page around it has zeros beyond
// it. That page must be written before the append, or it would be written over it.
Task<void> DataRequests::flush_before_append(Turn& turn) {
  const Range expected = turn.request().range;
  auto found = co_await attributes_.get(turn, lock::Mode::exclusive);
  if (!found || found->value.size == expected.begin) co_return;
  found->pins.clear();
  co_await cache_.pages.flush(turn.inode(),
                              Range::of(found->value.size, expected.end - expected.begin));
}

// At the reply the kernel raises the size to the end of the WRITE as it has sent it. After another
// mount's truncation that is too far, and readers would get the zeros that fill up the last page.
Task<void> DataRequests::before_overshoot(Turn& turn) {
  const fs::InodeNumber inode = turn.inode();
  const std::uint64_t end = turn.request().range.end;
  auto found = co_await attributes_.get(turn, lock::Mode::shared);
  if (!found || found->value.size >= end) co_return;
  // The READs that the former size has caused end first, because the appender may wait for them.
  if (cache_.gates.may_cut_pages(inode)) {
    co_await cache_.sizes.try_to_make_exact(found->value, /*insists=*/false, /*extends=*/false);
  }
  found->pins.clear();
  co_await cache_.pages.invalidate(inode, std::vector(1, pages_touched({found->value.size, end})));
  found = co_await attributes_.get(turn, lock::Mode::shared);
  if (!found || found->value.size >= end) co_return;
  co_await cache_.sizes.will_overshoot(inode, end);
  co_await cache_.pages.invalidate_tail(inode, {found->value.size, end});
}

// Gives `in` the flag O_APPEND exactly if its call appends. A direct WRITE runs under a revoke only
// as the rest of an append, which it has to prove unless it has that flag.
Task<Result<fs::WriteReply>> DataRequests::write_in_place(Turn& turn, const Request& request,
                                                          fuse_write_in& in, SharedBytes bytes) {
  const fs::InodeNumber inode = request.inode;
  bool is_examined = false;
  const auto call = [&](fs::Access access) {
    const bool needs_proof = access == fs::Access::under_revoke && is_direct(in) && !appends(in);
    if (!is_examined && (needs_proof || cache_.appends.is_in_doubt(inode, in))) {
      return Task<Result<fs::WriteReply>>::ready(fail(Errc::interrupted));
    }
    const std::optional<std::uint64_t> end = cache_.appends.required_end(inode, request.unique, in);
    return end ? write_unless_torn(request, in, bytes, access, *end)
               : write_once(request, in, bytes, access);
  };
  for (;; is_examined = true) {
    if (is_direct(in) && appends(in) && cache_.pages.may_have_dirty_pages(inode)) {
      co_await flush_before_append(turn);
    }
    const Result<fs::WriteReply> written = co_await turn.run(call);
    if (is_examined) cache_.appends.answered(request.unique);
    if (written) cache_.appends.written(inode, written->offset + written->written);
    if (!written && is_examined && !is_killed(request)) kernel_.open_appends.erase(inode);
    if (written || written.error().code != Errc::interrupted || is_examined || is_killed(request)) {
      co_return written;
    }
    if (is_direct(in)) turn.step_back();
    const bool is_append = co_await cache_.appends.examine(request, in);
    in.flags = is_append ? in.flags | O_APPEND : in.flags & ~std::uint32_t{O_APPEND};
  }
}

// If a later WRITE of a call fails, the call returns the count of the earlier ones.
Task<Result<fs::WriteReply>> DataRequests::write_unless_torn(const Request& request,
                                                             const fuse_write_in& in,
                                                             SharedBytes bytes, fs::Access access,
                                                             std::uint64_t required_end) {
  CO_TRY(auto file,
         co_await operations_.getattr_unless_revoked(request.inode, lock::Mode::exclusive));
  if (file.value.size != required_end) co_return fail(Errc::interrupted);
  cache_.appends.reopen(request.inode);
  file.pins.clear();
  co_return co_await write_once(request, in, std::move(bytes), access);
}

Task<Result<fs::WriteReply>> DataRequests::write_once(const Request& request,
                                                      const fuse_write_in& in, SharedBytes bytes,
                                                      fs::Access access) {
  const fs::InodeNumber inode = request.inode;
  PendingWrites& pending = cache_.pages.pending_writes();
  // The bytes of a direct WRITE were never in a page.
  if (is_direct(in) && !appends(in) && !is_killed(request)) {
    pending.add(request.unique, inode, Range::of(in.offset, in.size), bytes);
  }
  const bool kills_suid = (in.write_flags & write_kill_suidgid) != 0;
  const Sender sender(request);
  const Sender* by = kills_suid ? &sender : nullptr;
  auto done = co_await operations_.write(inode, in.offset, bytes, appends(in), by,
                                         request.is_durable, access, request.unique);
  if (is_killed(request)) co_return done;
  if (done) {
    cache_.pages.new_files().written(inode, done->offset, bytes.slice(0, done->written));
  } else {
    cache_.pages.new_files().forget(inode);
    pending.remove(request.unique);
  }
  // The reply has no attributes. A write that fails may have come as far as the mode.
  if (done ? done->changed_mode : kills_suid && done.error().code != Errc::again) {
    kernel_.invalidate_attributes(inode);
  }
  co_return done;
}

// For a request that is done, and whose reply will raise the kernel's size to `size`. Waits until
// that cannot mislead a late reader. The request leaves the gate meanwhile, so that no revoke waits
// for it. A cached WRITE has to stay, because its bytes are in the kernel's pages.
Task<void> DataRequests::wait_for_late_readers(Turn& turn, std::uint64_t size) {
  while (cache_.sizes.would_mislead_reader(turn.inode(), size)) {
    if (turn.request().kind != DataKind::write) turn.step_back();
    co_await cache_.sizes.wait_for_late_readers(turn.inode());
  }
}

Task<void> DataRequests::write_for_caller(Request request, fuse_write_in in, SharedBytes bytes,
                                          HeldData::Share) {
  const fs::InodeNumber inode = request.inode;
  const DataKind kind = is_direct(in) ? DataKind::direct_write : DataKind::write;
  Turn turn(cache_.gates, inode, {request.unique, kind, Range::of(in.offset, in.size)});
  const std::uint64_t earlier_end = end_of_earlier_writes(inode, in);
  cache_.sizes.is_settled(inode);
  // The bytes of a cached WRITE are in the kernel's pages already, so it cannot be killed.
  if (!is_direct(in)) (void)replies_.may_take_effect(request.unique);
  const auto written = co_await write_in_place(turn, request, in, bytes);
  if (is_killed(request)) co_return replies_.done(request);
  turn.written();
  const std::uint64_t revokes = cache_.sizes.revokes();
  const Reloader& reloader = cache_.sizes.reloader();
  if (is_direct(in) && reloader.is_cutting(inode)) co_await cache_.pages.wait_for_cut(inode);
  if (reloader.is_reloading(inode)) co_await cache_.sizes.wait_for_reload(inode);
  if (!written) {
    co_await cache_.pages.after_failed_write(turn);
    if (is_direct(in)) attributes_.direct_write_failed(request, in);
    cache_.sizes.write_failed(inode, request.thread, earlier_end);
    co_return replies_.failed(request, written.error());
  }
  const Range where = Range::of(written->offset, written->written);
  const bool is_visible = co_await cache_.pages.after_write(turn, where, bytes);
  cache_.pages.pending_writes().remove(request.unique);
  const std::uint64_t end = in.offset + written->written;
  // The reply would leave the kernel's size short, and so misplace the next append too.
  if (written->offset > in.offset && is_direct(in) && is_visible && operations_.has_lock(inode) &&
      !cache_.sizes.has_late_readers(inode)) {
    co_await cache_.sizes.make_at_least(inode, where.end);
  }
  const bool has_waited = co_await attributes_.wait_for_listeners(turn);
  if (cache_.sizes.has_late_readers(inode)) co_await wait_for_late_readers(turn, end);
  // While the lock is away the kernel has no pages, and the next READ corrects the size.
  const bool may_be_cut =
      cache_.sizes.revokes() != revokes && (has_waited ? operations_.has_lock(inode) : appends(in));
  if (is_direct(in) && (written->offset < in.offset || may_be_cut)) {
    co_await before_overshoot(turn);
    co_await wait_for_late_readers(turn, end);
  }
  if (written->offset != in.offset) cache_.sizes.misplaced_append(inode);
  if (!is_visible) {
    if (is_direct(in)) attributes_.direct_write_failed(request, in);
    cache_.sizes.write_failed(inode, request.thread, earlier_end);
    const char* const why = "the system refuses the daemon a thread to invalidate written pages";
    co_return replies_.failed(request, fail_because(Errc::io, why).error());
  }
  cache_.sizes.will_be_at_least(request, end);
  cache_.sizes.written(inode, end, cache_.sizes.revokes() == revokes ? written->size : 0,
                       /*may_go_on=*/!is_direct(in) || kernel_.open_appends.contains(inode));
  if (is_direct(in)) cache_.attributes.written_directly(inode);
  replies_.with(request, fuse_write_out{.size = static_cast<std::uint32_t>(written->written)});
}

Task<Status> DataRequests::fallocate_once(const Request& request, const fuse_fallocate_in& in,
                                          fs::Access access) {
  PendingWrites& pending = cache_.pages.pending_writes();
  if (zeroes(in) && !is_killed(request)) {
    pending.add(request.unique, request.inode, Range::of(in.offset, in.length), {});
  }
  const Sender sender(request);
  const Sender* by = request.caller.uid != 0 ? &sender : nullptr;
  const Status done = co_await operations_.fallocate(request.inode, in.offset, in.length, in.mode,
                                                     by, access, request.unique);
  if (!done) pending.remove(request.unique);
  co_return done;
}

// The kernel holds the file as for a truncation. It has sent the dirty pages of the range, and
// drops those of a hole when this is answered.
Task<void> DataRequests::fallocate(Request request, fuse_fallocate_in in) {
  const fs::InodeNumber inode = request.inode;
  const Range range = Range::of(in.offset, in.length);
  identify(request.caller);
  Turn turn(cache_.gates, inode, {request.unique, DataKind::truncate, range});
  cache_.sizes.is_settled(inode);
  cache_.pages.new_files().forget(inode);
  const auto call = [&](fs::Access access) { return fallocate_once(request, in, access); };
  const Status done = co_await turn.run(call);
  if (is_killed(request)) co_return replies_.done(request);
  const bool extends = done && (in.mode & FALLOC_FL_KEEP_SIZE) == 0;
  if (extends) co_await attributes_.catch_up(turn);
  // After an error the kernel keeps its pages, although a part may have been done. And a page that
  // a mapping has made dirty since would bring the old bytes back.
  if (zeroes(in) && (!done || cache_.pages.may_have_dirty_pages(inode))) {
    co_await cache_.pages.flush(inode, range);
  }
  cache_.pages.pending_writes().remove(request.unique);
  const std::uint64_t revokes = cache_.sizes.revokes();
  if (extends) (void)co_await attributes_.wait_for_listeners(turn);
  const bool has_new_pages = cache_.sizes.revokes() != revokes && operations_.has_lock(inode);
  if (has_new_pages) co_await before_overshoot(turn);
  if (extends) co_await wait_for_late_readers(turn, range.end);
  if (done && zeroes(in)) {
    kernel_.in_flight.sent(kernel_.now(), request.thread, Effect::sets_size, inode);
    if (pages_covered(range) != range) cache_.pages.watch_partial_hole(inode);
    if (has_new_pages) cache_.pages.page_written_back(inode);
  }
  if (extends) {
    cache_.sizes.will_be_at_least(request, range.end);
    cache_.sizes.no_call_writes(inode, range.end);
  }
  if (request.caller.uid != 0) kernel_.invalidate_attributes(inode);  // for the set-id bits
  cache_.attributes.changed(inode);
  replies_.status(request, done);
}

// A page that a mapping has changed is no hole, but the kernel does not write it first.
Task<void> DataRequests::seek(Request request, fuse_lseek_in in) {
  const fs::InodeNumber inode = request.inode;
  co_await cache_.pages.write_back(inode);
  // It writes dirty data back. Under a revoke that would happen once for each invalidated page.
  Turn turn(cache_.gates, inode, {request.unique, DataKind::attributes, {0, 0}, /*waits=*/true});
  const auto call = [&](fs::Access access) {
    return operations_.seek(inode, in.offset, in.whence == SEEK_HOLE, access);
  };
  const Result<std::uint64_t> found = co_await turn.run(call);
  if (!found) co_return replies_.failed(request, found.error());
  replies_.with(request, fuse_lseek_out{.offset = *found});
}

Task<void> DataRequests::fsync(Request request, fuse_fsync_in in) {
  const bool data_only = (in.fsync_flags & FUSE_FSYNC_FDATASYNC) != 0;
  Status done = cache_.pages.report_taken_error(request.inode);
  if (done) done = co_await operations_.fsync(request.inode, data_only);
  replies_.status(request, unless_lost(request, in.fh, done));
}

}  // namespace plumeria::fuse
