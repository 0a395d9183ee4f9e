#include "fuse/data_requests.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/falloc.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>

#include "base/number.h"
#include "fuse/thread_state.h"

namespace plumeria::fuse {

namespace {

constexpr std::uint64_t seek_step_max = 1u << 30;
constexpr Duration repeat_interval = 50us;
constexpr Duration read_patience = 500ms, held_up_patience = 20ms, writer_patience = 3ms;

bool is_writable(std::uint32_t flags) { return (flags & O_ACCMODE) != O_RDONLY; }

// The kernel names the lock owner only when it reads or writes directly.
DataKind kind_of(const fuse_write_in& in) {
  if ((in.write_flags & FUSE_WRITE_CACHE) != 0) return DataKind::writepage;
  return (in.write_flags & FUSE_WRITE_LOCKOWNER) != 0 ? DataKind::direct_write : DataKind::write;
}

bool is_direct(const fuse_read_in& in) { return (in.read_flags & FUSE_READ_LOCKOWNER) != 0; }

// READs of more than a page are sent ahead of those who want them. Who waits for a page that such a
// one could not fill asks for it alone.
bool is_ahead(const fuse_read_in& in) { return in.size > page_size && !is_direct(in); }

bool appends(const fuse_write_in& in) {
  return (in.flags & O_APPEND) != 0 && kind_of(in) != DataKind::writepage;
}

Range range_of(std::uint64_t offset, std::uint64_t length) {
  return {offset, offset > Range::no_end - length ? Range::no_end : offset + length};
}

class Sender final : public fs::Unprivileged {
 public:
  explicit Sender(const Request& request) : gid_(request.caller.gid), thread_(request.thread) {}
  bool is_in_group(std::uint32_t gid) const override {
    return gid == gid_ || std::ranges::count(groups_of(thread_), gid) > 0;
  }

 private:
  std::uint32_t gid_, thread_;
};

}  // namespace

DataRequests::DataRequests(os::RealExecutor& executor, fs::Operations& operations,
                           KernelCache& cache, Replies& replies, LockRequests& locks)
    : executor_(executor),
      operations_(operations),
      cache_(cache),
      replies_(replies),
      locks_(locks) {
  root_.inode = fs::root_inode;
  root_.mode = S_IFDIR | 0755;
  root_.links = 2;
}

Task<fs::Access> DataRequests::admitted(fs::InodeNumber inode, DataRequest data) {
  for (;;) {
    switch (cache_.arrives(inode, data)) {
      case PageGate::Verdict::run:
        co_return fs::Access::normal;
      case PageGate::Verdict::run_under_revoke:
        co_return fs::Access::under_revoke;
      case PageGate::Verdict::keep:
        break;
    }
    const fs::Access access = co_await cache_.turn(data.unique);
    if (access == fs::Access::under_revoke) co_return access;
  }
}

Task<bool> DataRequests::to_be_repeated(fs::InodeNumber inode, DataRequest data, fs::Access access,
                                        Errc code) {
  if (code != Errc::again) co_return false;
  cache_.withdraw(inode, data, access);
  // The revoke may have begun in the file system and not yet here. If it has, the request must be
  // there when the kept ones are answered, or it can miss each lock that it has asked for.
  if (!cache_.keeps_back(inode) || access == fs::Access::under_revoke) {
    co_await sleep_until(executor_, executor_.now() + repeat_interval);
  }
  co_return true;
}

// An append that the kernel puts into its page cache goes there at the end that it knows, in one
// WRITE for each page; and while it is under way the kernel learns of no other end. Directly it is
// one WRITE, so that nobody else's bytes come between.
std::uint32_t DataRequests::open_flags_for(std::uint32_t flags) const {
  const bool appends = is_writable(flags) && (flags & O_APPEND) != 0;
  const bool may_map = (flags & O_ACCMODE) == O_RDWR;
  const bool direct = appends && (direct_may_map_ || !may_map);
  // FLUSH drops file locks, and lets close(2) tell that a mapping's pages could not be written.
  const bool flushes = may_map || !kernel_keeps_locks_;
  return FOPEN_KEEP_CACHE | (direct ? FOPEN_DIRECT_IO : 0) | (flushes ? 0 : FOPEN_NOFLUSH);
}

Task<void> DataRequests::open_file(Request request, std::uint32_t flags) {
  cache_.handle_begins(request.inode);
  if (cache_.has_old_pages(request.inode)) co_await cache_.drop_old_pages(request.inode);
  auto handle = co_await operations_.open(request.inode, flags);
  if (!handle) {
    cache_.handle_ends(request.inode);
    replies_.failed(request, handle.error());
    co_return;
  }
  fuse_open_out out{};
  out.fh = raw(*handle);
  out.open_flags = open_flags_for(flags);
  cache_.opened(request.inode, flags);
  // Writers may have been left in when the last handle was closed.
  if (is_writable(flags) && (out.open_flags & FOPEN_DIRECT_IO) == 0) {
    cache_.let_writers_in(request.inode);
    co_await catch_up(request.inode);
  }
  if (replies_.with(request, out) == 0) co_return;
  cache_.writers().closed(request.inode, flags);
  cache_.handle_ends(request.inode);
  (void)co_await operations_.release(*handle);
}

// Before its locks go: the next one who has them would read the bytes that were never written.
Task<void> DataRequests::flush(Request request, fuse_flush_in in) {
  co_await cache_.wait_until_pages_are_forgotten(request.inode);
  if (locks_.had_any(request.inode, in.lock_owner)) {
    co_await locks_.flush(request, in);
  } else {
    replies_.done(request);
  }
}

Task<void> DataRequests::release(Request request, fuse_release_in in) {
  failed_direct_handles_.erase(in.fh);
  if (cache_.forgets_pages_at_close(request.inode)) {
    co_await cache_.wait_until_pages_are_forgotten(request.inode);
  }
  cache_.closed(request.inode, in.flags);
  cache_.handle_ends(request.inode);
  // Before the wait for a flock: a new handle may get the number of these locks' owner.
  co_await locks_.released(request.inode, in.fh);
  if ((in.release_flags & FUSE_RELEASE_FLOCK_UNLOCK) != 0) {
    (void)co_await operations_.drop_file_locks(request.inode, true, in.fh);
  }
  auto done = co_await operations_.release(fs::HandleId{in.fh});
  replies_.status(request, done);
}

Task<void> DataRequests::read(Request request, fuse_read_in in) {
  DataRequest data;
  data.unique = request.unique;
  data.kind = DataKind::read;
  data.is_direct = request.reply_may_wait = is_direct(in);
  data.range = range_of(in.offset, in.size);
  for (;;) {
    const fs::Access access = co_await admitted(request.inode, data);
    auto bytes = co_await operations_.read(request.inode, in.offset, in.size, access);
    cache_.executed(request.inode, access);
    // What a page has behind the end that the kernel knows, a write(2) further behind would clear.
    while (bytes && !bytes->empty() &&
           reaches_behind_end(request.inode, in.offset + bytes->size())) {
      co_await cache_.sizes().make_at_least(request.inode, in.offset + bytes->size());
      cache_.executing(request.inode, access);
      bytes = co_await operations_.read(request.inode, in.offset, in.size, access);
      cache_.executed(request.inode, access);
    }
    // What is behind the end would be shown as zeros. A READ's own reply may be ignored, too.
    bool refused = false;
    SizeAttempts attempts{executor_.now(), executor_.now(), 0, 0};
    while (bytes && bytes->size() < in.size && !refused && may_try_again(request.inode, attempts) &&
           cache_.sizes().may_believe_in_more(request.inode, in.offset + bytes->size())) {
      const bool sure = co_await make_sure_of_size(request.inode, access);
      refused = !sure && is_ahead(in);
      if (!sure && !refused) {
        count_attempt(request.inode, attempts);
        co_await back_off(attempts.times++);
      }
      cache_.executing(request.inode, access);
      bytes = co_await operations_.read(request.inode, in.offset, in.size, access);
      cache_.executed(request.inode, access);
    }
    if (!bytes) {
      const bool repeat = co_await to_be_repeated(request.inode, data, access, bytes.error().code);
      if (repeat) continue;
    }
    cache_.replying(request.inode, data, access);
    if (bytes && refused) {
      replies_.failed(request, EAGAIN);
    } else if (bytes) {
      const std::uint64_t end = in.offset + bytes->size();
      if (bytes->size() < in.size && cache_.sizes().may_believe_in_more(request.inode, end)) {
        cache_.count_unsure_read();
        cache_.sizes().size_told(request.inode, end);
      }
      replies_.send(request, bytes->data(), bytes->size());
      cache_.read_sent(request.inode, data.range, request.thread);
    } else {
      replies_.failed(request, bytes.error());
    }
    co_return;
  }
}

// While a WRITE's pages are invalidated nobody may learn the size that it made. Its reply tells it,
// and what is read there now goes with them.
bool DataRequests::reaches_behind_end(fs::InodeNumber inode, std::uint64_t end) const {
  return cache_.sizes().may_believe_in_less(inode, end) && !cache_.settling(inode);
}

void DataRequests::count_attempt(fs::InodeNumber inode, SizeAttempts& attempts) const {
  if (!cache_.sizes().is_in_the_way(inode)) ++attempts.in_vain;
  if (!cache_.sizes().is_held_up(inode)) attempts.ran = executor_.now();
}

// A thread of ours that has not had a processor is waited for. One that sleeps waits for whoever is
// changing the file, and he may wait for this READ: a write(2) for its page, others for the lock
// that does not go before the READ is answered.
bool DataRequests::may_try_again(fs::InodeNumber inode, const SizeAttempts& attempts) const {
  const TimePoint now = executor_.now();
  const Duration asleep = cache_.writers().any(inode) ? writer_patience : held_up_patience;
  return attempts.in_vain < size_attempts && now - attempts.ran <= asleep &&
         now - attempts.began <= read_patience;
}

Task<void> DataRequests::back_off(std::uint32_t times) {
  return sleep_until(executor_, executor_.now() + repeat_interval * (1u << std::min(times, 5u)));
}

Task<bool> DataRequests::make_sure_of_size(fs::InodeNumber inode, fs::Access access) {
  const lock::Mode mode = cache_.may_cut_pages(inode) ? lock::Mode::shared : lock::Mode::exclusive;
  const auto now = co_await attributes(inode, access, mode);
  if (!now) co_return true;
  const bool sure = co_await cache_.sizes().make_sure_of_size(now->value, false);
  co_return sure;
}

// A page that came back without the bytes of a WRITE, and was stored into, would undo that WRITE.
SharedBytes DataRequests::with_settling_write(fs::InodeNumber inode, std::uint64_t offset,
                                              SharedBytes bytes) {
  for (auto found = settling_writes_.lower_bound({inode, 0});
       found != settling_writes_.end() && found->first.first == inode; ++found) {
    const auto& [range, written] = found->second;
    const Range both{std::max(range.begin, offset), std::min(range.end, offset + bytes.size())};
    if (both.empty()) continue;
    Bytes merged = to_bytes(bytes.view());
    std::byte* const to = &merged[both.begin - offset];
    if (written.empty()) {
      std::memset(to, 0, both.end - both.begin);
    } else {
      std::memcpy(to, &written.view()[both.begin - range.begin], both.end - both.begin);
    }
    bytes = SharedBytes(std::move(merged));
  }
  return bytes;
}

Task<Result<fs::WriteReply>> DataRequests::write_once(Request request, fuse_write_in in,
                                                      SharedBytes bytes, fs::Access access) {
  if (kind_of(in) == DataKind::writepage) {
    bytes = with_settling_write(request.inode, in.offset, std::move(bytes));
    auto done = co_await operations_.write_mapped(request.inode, in.offset, bytes, access);
    if (done) done->written = in.size;
    co_return done;
  }
  const bool kill_suid = (in.write_flags & write_kill_suidgid) != 0;
  const Sender sender(request);
  const Sender* by = kill_suid ? &sender : nullptr;
  // The kernel syncs what it has written through its pages; what it has sent directly, not always.
  const bool durable = kind_of(in) == DataKind::direct_write && (in.flags & O_DSYNC) != 0;
  auto done =
      co_await operations_.write(request.inode, in.offset, bytes, appends(in), by, durable, access);
  if (done) {
    cache_.new_files().written(request.inode, done->offset, bytes.slice(0, done->written));
  } else {
    cache_.new_files().forget(request.inode);
  }
  // One that fails may have come as far as that.
  if (done ? done->changed_mode : kill_suid && done.error().code != Errc::again) {
    cache_.mode_changed(request.inode);
  }
  co_return done;
}

// Where the kernel does not know the true end, a mapping's dirty page around it holds zeros beyond
// it. It must be written before the append, or it is written over it.
Task<void> DataRequests::flush_before_append(fs::InodeNumber inode, std::uint64_t offset,
                                             std::uint64_t length, fs::Access access) {
  auto now = co_await attributes(inode, access, lock::Mode::exclusive);
  if (!now || now->value.size == offset) co_return;
  now->pins.clear();
  co_await cache_.flush_pages(inode, range_of(now->value.size, length));
}

Task<void> DataRequests::write(Request request, fuse_write_in in, SharedBytes bytes) {
  const bool of_mapping = (in.write_flags & FUSE_WRITE_CACHE) != 0;
  DataRequest data;
  data.unique = request.unique;
  data.kind = kind_of(in);
  data.range = range_of(in.offset, in.size);
  if (!of_mapping) cache_.sizes().changes_file(request.inode);
  // A direct WRITE holds no page, so that nothing waits for it while it waits for the size. Once is
  // enough: it may have to try again because the size was asked for under a shared lock.
  bool flush_first = appends(in) && data.kind == DataKind::direct_write;
  const std::pair key(request.inode, request.unique);
  for (;;) {
    const fs::Access access = co_await admitted(request.inode, data);
    if (std::exchange(flush_first, false) && cache_.may_have_dirty_pages(request.inode)) {
      cache_.executed(request.inode, access);
      co_await flush_before_append(request.inode, in.offset, bytes.size(), access);
      cache_.executing(request.inode, access);
    }
    if (data.kind == DataKind::direct_write && !appends(in)) {
      settling_writes_.emplace(key, Settling{data.range, bytes});
    }
    auto written = co_await write_once(request, in, bytes, access);
    cache_.executed(request.inode, access);
    if (!written) {
      settling_writes_.erase(key);
      const bool repeat =
          co_await to_be_repeated(request.inode, data, access, written.error().code);
      if (repeat) continue;
    }
    cache_.written(request.inode, data);
    if (of_mapping) cache_.page_written_back(request.inode);
    if (cache_.sizes().setting(request.inode))
      co_await cache_.sizes().wait_while_setting(request.inode);
    if (written && !of_mapping) {
      const Range where = range_of(written->offset, written->written);
      if (cache_.must_invalidate(request.inode, data, where)) {
        settling_writes_.insert_or_assign(key, Settling{where, bytes});
        co_await cache_.invalidate_own(request.inode, data, where);
      }
      settling_writes_.erase(key);
      // The last lock may have gone without waiting for the barrier, or with a lease.
      if (cache_.writers().are_let_in(request.inode)) co_await catch_up(request.inode);
    }
    if (!written && !of_mapping) co_await cache_.invalidate_failed(request.inode, data);
    cache_.replying(request.inode, data, access);
    if (!written) {
      if (data.kind == DataKind::direct_write) failed_direct_handles_.insert(in.fh);
      replies_.failed(request, written.error());
      // Not before: the kernel lets go of no page that is being written.
      if (of_mapping && access == fs::Access::normal) cache_.forget_pages(request.inode);
    } else {
      if (!of_mapping)
        cache_.sizes().written_by(request.inode, request.thread, in.offset + written->written);
      fuse_write_out out{};
      out.size = static_cast<std::uint32_t>(written->written);
      replies_.with(request, out);
    }
    co_return;
  }
}

// The kernel holds the file as for a truncation, has sent what is dirty of the range, and forgets
// its pages when this is answered.
Task<void> DataRequests::fallocate(Request request, fuse_fallocate_in in) {
  DataRequest data;
  data.unique = request.unique;
  data.kind = DataKind::truncate;
  data.range = range_of(in.offset, in.length);
  cache_.sizes().changes_file(request.inode);
  const bool kill_suid = request.caller.uid != 0;
  const Sender sender(request);
  const Sender* by = kill_suid ? &sender : nullptr;
  const bool zeroes = (in.mode & (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE)) != 0;
  const std::pair key(request.inode, request.unique);
  Status done;
  fs::Access access = fs::Access::normal;
  for (bool repeat = true; repeat;) {
    access = co_await admitted(request.inode, data);
    if (zeroes) settling_writes_.emplace(key, Settling{data.range, {}});
    done = co_await operations_.fallocate(request.inode, in.offset, in.length, in.mode, by, access);
    cache_.executed(request.inode, access);
    if (done) break;
    settling_writes_.erase(key);
    repeat = co_await to_be_repeated(request.inode, data, access, done.error().code);
  }
  // After an error the kernel keeps its pages, but a part may have been done. And one that a
  // mapping has made dirty since would bring the old bytes back.
  if (zeroes && (!done || cache_.may_have_dirty_pages(request.inode))) {
    co_await cache_.flush_pages(request.inode, data.range);
  }
  settling_writes_.erase(key);
  cache_.replying(request.inode, data, access);
  if (zeroes && done) cache_.sizes().cuts_pages(request.inode, request.thread);
  if (zeroes && done && pages_covered(data.range) != data.range) cache_.hole_sent(request.inode);
  // The kernel lengthens the file by itself then.
  if (done && (in.mode & FALLOC_FL_KEEP_SIZE) == 0) {
    cache_.sizes().written_by(request.inode, request.thread, in.offset + in.length);
  }
  if (kill_suid) cache_.mode_changed(request.inode);
  replies_.status(request, done);
}

// lseek(2) keeps those out who change the file.
// A page that a mapping has changed is no hole, but the kernel does not write it first: what is
// about to be called a hole is written, and looked at again.
Task<void> DataRequests::seek(Request request, fuse_lseek_in in) {
  const bool to_hole = in.whence == SEEK_HOLE;
  const auto call = [this, request, in, to_hole](fs::Access access) {
    return operations_.seek(request.inode, in.offset, to_hole, access);
  };
  // It writes dirty data back. Between the pages that a lock gives up, that would be once for each.
  const DataRequest data = for_attributes(request, true);
  Result<std::uint64_t> found;
  Range flushed{0, 0};
  for (std::uint64_t step = page_size;; step = std::min(2 * step, seek_step_max)) {
    // Not asked afterwards: a lock that goes meanwhile has them written, too late for the answer.
    const bool had_dirty_pages = cache_.may_have_dirty_pages(request.inode);
    found = co_await in_turn<Result<std::uint64_t>>(request.inode, data, call);
    if (!found && (to_hole || found.error().code != Errc::no_device)) break;
    const Range hole =
        to_hole ? range_of(*found, 1) : Range{in.offset, found.value_or(Range::no_end)};
    const bool is_sure = hole.empty() || (flushed.begin <= hole.begin && hole.end <= flushed.end);
    if (is_sure || !had_dirty_pages) break;
    flushed = to_hole ? range_of(*found, step) : hole;
    co_await cache_.flush_pages(request.inode, flushed);
  }
  if (!found) {
    replies_.failed(request, found.error());
    co_return;
  }
  fuse_lseek_out out{};
  out.offset = *found;
  replies_.with(request, out);
}

Task<void> DataRequests::fsync(Request request, bool data_only) {
  return while_writers_wait(request, operations_.fsync(request.inode, data_only));
}

Task<void> DataRequests::statfs(Request request) {
  auto found = co_await operations_.statfs();
  if (!found) {
    replies_.failed(request, found.error());
    co_return;
  }
  fuse_statfs_out out{};
  out.st.blocks = found->blocks_total;
  out.st.bfree = found->blocks_free;
  out.st.bavail = found->blocks_free;
  out.st.files = found->inodes_total;
  out.st.ffree = found->inodes_free;
  out.st.bsize = static_cast<std::uint32_t>(found->block_size);
  out.st.frsize = static_cast<std::uint32_t>(found->block_size);
  out.st.namelen = fs::name_max;
  replies_.with(request, out);
}

}  // namespace plumeria::fuse
