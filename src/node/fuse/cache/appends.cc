#include "node/fuse/cache/appends.h"

#include <fcntl.h>

#include <algorithm>
#include <memory>

#include "node/fuse/timeouts.h"
#include "runtime/base/number.h"

namespace plumeria::fuse {
namespace {

// The kernel splits a call only after 256 pages or buffers, each of which has a byte at least.
constexpr std::uint32_t split_write_min = 256;
// Of one buffer, a WRITE that is not the last has more than this.
constexpr std::uint32_t full_write_min = 255 * 4096;
// How long a revoke waits for an append's next WRITE, and for all of them.
constexpr Duration next_write_timeout = 500ms, append_timeout = 5s;

bool has_append_flag(const fuse_write_in& in) { return (in.flags & O_APPEND) != 0; }

}  // namespace

// Whether the kernel cannot have chosen this offset for an append.
bool Appends::is_off_the_end(fs::InodeNumber inode, std::uint64_t offset) const {
  const auto [least, most] =
      sizes_.former_ends(inode).value_or(KernelSizes::FormerEnds{sizes_.least(inode)});
  return offset < least || (offset > most && sizes_.is_at_most(inode, offset - 1));
}

bool Appends::is_in_doubt(fs::InodeNumber inode, const fuse_write_in& in) const {
  const bool has_former_ends = sizes_.former_ends(inode).has_value();
  if (has_append_flag(in)) return has_former_ends || is_off_the_end(inode, in.offset);
  return has_former_ends && !is_off_the_end(inode, in.offset);
}

// The caller of an asynchronous WRITE may have gone on to another call.
Task<WriteCall> Appends::call_of(std::uint32_t thread, fs::InodeNumber inode, fuse_write_in in) {
  const auto call = std::make_shared<WriteCall>();
  if (thread != 0 && !(kernel_.options.has_async_dio && (in.flags & O_DIRECT) != 0)) {
    const auto look = kernel_.connection.threads().start([call, thread, inode] {
      *call = write_call_of(thread, raw(inode));
      return 0;
    });
    (void)co_await ThreadPool::finish(look);
  }
  co_return *call;
}

Task<bool> Appends::examine(Request request, fuse_write_in in) {
  const fs::InodeNumber inode = request.inode;
  const WriteCall call = co_await call_of(request.thread, inode, in);
  const bool has_own_offset = is_off_the_end(inode, in.offset);
  // The WRITEs of an asynchronous append lie beyond the end if an earlier one has failed.
  const bool has_noappend =
      call.is_known ? call.has_noappend : has_own_offset && !kernel_.options.has_async_dio;
  const bool appends = call.has_append || (has_append_flag(in) && !has_noappend);
  examined_[request.unique] = {appends, call.count == in.size, call.is_known};
  co_return appends;
}

// A write that extends the file, and was not examined, may have RWF_APPEND.
bool Appends::may_take_effect(std::uint64_t request) {
  const auto& unanswered = kernel_.connection.replies().unanswered();
  const auto found = unanswered.find(request);
  if (found == unanswered.end() || found->second.opcode != FUSE_WRITE) return true;
  const fs::InodeNumber inode = found->second.inode;
  const auto in = found->second.arguments().get<fuse_write_in>();
  if (required_end(inode, request, in)) return false;
  const std::uint64_t end = in.offset + in.size;
  bool may_go_on = has_append_flag(in) || sizes_.may_be_less(inode, end);
  if (const auto seen = examined_.find(request); seen != examined_.end()) {
    may_go_on = seen->second.appends && !seen->second.is_whole_call;
  } else if (is_in_doubt(inode, in)) {
    return false;
  }
  const bool is_direct = (in.write_flags & FUSE_WRITE_LOCKOWNER) != 0;
  if (may_go_on && is_direct && in.size >= split_write_min && !kernel_.is_alone()) {
    kernel_.open_appends[inode] = {.next = end, .is_full = in.size > full_write_min};
  } else {
    kernel_.open_appends.erase(inode);
  }
  return true;
}

Task<void> Appends::forget_former_ends(fs::InodeNumber inode) {
  const auto writes = [inode](const auto& entry) {
    return entry.second.opcode == FUSE_WRITE && entry.second.inode == inode;
  };
  if (sizes_.former_ends(inode) && kernel_.handles.has_writer(inode) &&
      std::ranges::none_of(kernel_.connection.replies().unanswered(), writes)) {
    co_await sizes_.reloader().pass_barrier(inode);
  }
}

void Appends::written(fs::InodeNumber inode, std::uint64_t end) {
  const auto append = kernel_.open_appends.find(inode);
  if (append != kernel_.open_appends.end()) append->second.file_end = end;
}

bool Appends::is_open(fs::InodeNumber inode) const {
  const auto append = kernel_.open_appends.find(inode);
  return append != kernel_.open_appends.end() && !append->second.is_cut_off;
}

Task<void> Appends::close_if_whole(std::uint64_t request) {
  const auto& unanswered = kernel_.connection.replies().unanswered();
  const auto found = unanswered.find(request);
  if (found == unanswered.end()) co_return;
  const fs::InodeNumber inode = found->second.inode;
  const auto in = found->second.arguments().get<fuse_write_in>();
  const WriteCall call = co_await call_of(found->second.thread, inode, in);
  if (call.count == in.size) kernel_.open_appends.erase(inode);
}

// The caller keeps the kernel's lock of the inode throughout its call. Its next call may get that
// lock ahead of the barrier, and is then taken for more of the same. Any other WRITE shows the end.
Task<void> Appends::finish(fs::InodeNumber inode) {
  Connection& connection = kernel_.connection;
  Reloader& reloader = sizes_.reloader();
  const TimePoint began = kernel_.now();
  for (TimePoint advanced = began; is_open(inode) && !connection.has_ended();) {
    co_await reloader.pass_barrier(inode);
    co_await connection.drain_waiting();
    if (!is_open(inode)) break;
    OpenAppend& append = kernel_.open_appends.at(inode);
    if (kernel_.now() - began >= append_timeout) {
      append.is_cut_off = true;
    } else if (const auto writes = gates_[inode].direct_writes_at(append.next); !writes.empty()) {
      gates_.answer(inode, writes);
      co_await gates_.wait_for_replies(inode);
      advanced = kernel_.now();
    } else if (gates_[inode].keeps_write()) {
      kernel_.open_appends.erase(inode);
    } else {
      append.is_cut_off =
          !reloader.awaits_barrier(inode) || kernel_.now() - advanced >= next_write_timeout;
      co_await connection.pause(advanced);
    }
  }
}

std::optional<std::uint64_t> Appends::required_end(fs::InodeNumber inode, std::uint64_t request,
                                                   const fuse_write_in& in) const {
  const auto append = kernel_.open_appends.find(inode);
  if (append == kernel_.open_appends.end() || !append->second.is_cut_off) return {};
  const auto seen = examined_.find(request);
  const Examined call = seen != examined_.end() ? seen->second : Examined{has_append_flag(in)};
  if (call.is_whole_call || !call.appends || append->second.next != in.offset) return {};
  // Otherwise a busy machine would fail the small appends of callers that cannot be examined.
  if (!call.is_known && !append->second.is_full) return {};
  return append->second.file_end;
}

void Appends::reopen(fs::InodeNumber inode) {
  const auto append = kernel_.open_appends.find(inode);
  if (append != kernel_.open_appends.end()) append->second.is_cut_off = false;
}

std::vector<SavedAppend> Appends::save() const {
  std::vector<SavedAppend> all;
  for (const auto& [inode, append] : kernel_.open_appends) {
    all.push_back({inode, append.next, append.file_end});
  }
  return all;
}

void Appends::restore(const SavedAppend& saved) {
  kernel_.open_appends[saved.inode] = {saved.next, saved.file_end, /*is_cut_off=*/true};
}

}  // namespace plumeria::fuse
