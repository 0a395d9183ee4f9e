#include "node/fuse/connection/replies.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <map>

#include "node/fuse/protocol/call_kinds.h"
#include "node/fuse/protocol/errno.h"
#include "runtime/base/buffer_pool.h"
#include "runtime/base/log/log.h"
#include "runtime/base/number.h"

namespace plumeria::fuse {
namespace {

constexpr Duration log_interval = 1s;

int write_reply(const Device& device, std::uint64_t unique, int error, ByteView body) {
  fuse_out_header header{.len = static_cast<std::uint32_t>(sizeof header + body.size()),
                         .error = -error,
                         .unique = unique};
  // Most replies are short. In one buffer they cost the kernel less: it pins the memory of each.
  std::array<std::byte, 256> joined;
  if (header.len > joined.size()) {
    return device.reply(std::array{iovec{&header, sizeof header},
                                   iovec{const_cast<std::byte*>(body.data()), body.size()}});
  }
  std::memcpy(joined.data(), &header, sizeof header);
  std::ranges::copy(body, joined.begin() + sizeof header);
  return device.reply(std::array{iovec{joined.data(), header.len}});
}

stats::Call call_of(const Replies::Unanswered& request) {
  return {operation_of(request.opcode), request.thread, request.uid, raw(request.inode),
          request.since};
}

stats::Outcome outcome_of(int error) {
  if (error == 0) return stats::Outcome::ok;
  if (error == EIO) return stats::Outcome::io_error;
  return error == ENOSPC ? stats::Outcome::no_space : stats::Outcome::other_error;
}

}  // namespace

bool ThrottledLog::is_due(TimePoint now) {
  if (last_ && now - *last_ < log_interval) {
    ++suppressed_;
    return false;
  }
  last_ = now;
  return true;
}

void ThrottledLog::write(const std::string& line) {
  const std::uint64_t more = std::exchange(suppressed_, 0);
  log_warning(more == 0 ? line : absl::StrCat(line, " (and ", more, " more)"));
}

void Replies::expect(const Request& request, ByteView bytes) {
  unanswered_.try_emplace(request.unique, Unanswered{.opcode = request.opcode,
                                                     .thread = request.thread,
                                                     .inode = request.inode,
                                                     .new_parent = request.new_parent,
                                                     .uid = request.caller.uid,
                                                     .since = now(),
                                                     .arriving = bytes});
}

void Replies::describe(std::uint64_t unique, ByteView bytes, const SharedBytes& data) {
  if (unanswered_.empty()) return;
  const auto found = unanswered_.find(unique);
  if (found == unanswered_.end()) return;
  Unanswered& request = found->second;
  request.bytes = to_bytes(bytes);
  request.data = data;
  request.name = name_in(request.opcode, request.arguments());
}

void Replies::interrupted(std::uint64_t unique) {
  const auto found = unanswered_.find(unique);
  if (found != unanswered_.end()) found->second.is_interrupted = true;
}

bool Replies::is_interrupted(std::uint64_t unique) const {
  const auto found = unanswered_.find(unique);
  return found == unanswered_.end() || found->second.is_interrupted;
}

std::vector<Bytes> Replies::save() const {
  std::map<std::uint64_t, const Unanswered*> in_order;
  for (const auto& [unique, request] : unanswered_) in_order[unique] = &request;
  std::vector<Bytes> all;
  for (const auto& [unique, request] : in_order) {
    Bytes& bytes = all.emplace_back(request->bytes);
    bytes.insert(bytes.end(), request->data.view().begin(), request->data.view().end());
    if (!request->is_interrupted) continue;
    const struct {
      fuse_in_header header;
      fuse_interrupt_in in;
    } interrupt{{.len = sizeof interrupt, .opcode = FUSE_INTERRUPT}, {unique}};
    all.push_back(to_bytes(std::as_bytes(std::span(&interrupt, 1))));
  }
  return all;
}

void Replies::disown_all() {
  for (const auto& [unique, request] : std::exchange(unanswered_, {})) killed_.insert(unique);
}

void Replies::refuse_all() {
  for (const auto& [unique, request] : unanswered_) write_reply(device_, unique, ECONNABORTED, {});
}

std::vector<stats::PendingCall> Replies::pending_calls() const {
  std::vector<stats::PendingCall> calls;
  for (const auto& [unique, request] : unanswered_) {
    calls.push_back({.id = unique,
                     .call = call_of(request),
                     .name = request.name,
                     .second_directory = raw(request.new_parent),
                     .wants_file_lock = request.opcode == FUSE_SETLKW});
  }
  std::ranges::sort(calls, {}, [](const stats::PendingCall& one) { return one.call.since; });
  return calls;
}

// The request is no longer unanswered.
void Replies::finish(std::uint64_t unique, int error, ByteView body) {
  const auto found = unanswered_.find(unique);
  if (found == unanswered_.end()) return;
  const bool is_written = found->second.opcode == FUSE_WRITE && error == 0;
  const std::uint64_t bytes = is_written ? Arguments(body).get<fuse_write_out>().size : body.size();
  meters_.calls.finished(call_of(found->second), now(), outcome_of(error), bytes);
  ++sent_;
  unanswered_.erase(found);
  spill_.erase(unique);
}

bool Replies::has_name_request_since(TimePoint then, const std::set<std::uint64_t>& except) const {
  return std::ranges::any_of(unanswered_, [&](const auto& entry) {
    const Unanswered& request = entry.second;
    return !request.name.empty() && request.opcode != FUSE_LINK && request.since < then &&
           !except.contains(entry.first);
  });
}

bool Replies::may_lock(fs::InodeNumber directory, TimePoint time) const {
  return std::ranges::any_of(unanswered_, [directory, time](const auto& entry) {
    const Unanswered& request = entry.second;
    return (request.inode == directory || request.new_parent == directory) &&
           request.opcode != FUSE_GETATTR && request.opcode != opcode_statx &&
           request.since <= time;
  });
}

const Replies::Unanswered* Replies::find_killable(std::uint64_t unique) const {
  const auto found = unanswered_.find(unique);
  return found != unanswered_.end() && found->second.is_killable ? &found->second : nullptr;
}

void Replies::kill(std::uint64_t unique) {
  const Unanswered* const request = find_killable(unique);
  CHECK(request != nullptr);
  const int error = errno_for_killed(request->opcode);
  const bool may_block = request->opcode == FUSE_READ && is_direct(FUSE_READ, request->arguments());
  finish(unique, EINTR, {});
  killed_.insert(unique);
  if (may_block) {
    write_in_pool(unique, error, {});
  } else {
    write_reply(device_, unique, error, {});
  }
}

bool Replies::may_take_effect(std::uint64_t unique) {
  const auto found = unanswered_.find(unique);
  if (found == unanswered_.end()) return !is_killed(unique);
  found->second.is_killable = false;
  return true;
}

CacheRegister::Asked Replies::for_register(const Request& request) const {
  CacheRegister::Asked asked{request.opcode, device_.swap_roots(raw(request.inode)), request.unique,
                             request.open_flags};
  const auto found = register_.is_complete() ? unanswered_.find(request.unique) : unanswered_.end();
  if (found == unanswered_.end()) return asked;
  asked.arguments = found->second.arguments();
  asked.is_own = request.thread != 0 && own_callers_.has_thread(request.thread);
  return asked;
}

int Replies::transmit(const Request& request, int error, ByteView body) {
  if (!killed_.empty() && killed_.erase(request.unique) > 0) return ENOENT;
  if (filter_) error = filter_(request, error, body);
  if (error == 0) register_.replying(for_register(request), body);
  const int refusal = write_reply(device_, request.unique, error, body);
  register_.replied();
  finish(request.unique, error, body);  // after the reply, so that the caller does not wait for it
  executor_.expect_work();
  if (refusal != 0 && refusal != ENOENT && refusal != ENODEV && refusal != ECONNABORTED) {
    log_error(absl::StrCat("the kernel refuses the reply to request ", request.opcode, ": ",
                           std::strerror(refusal)));
  }
  return refusal;
}

int Replies::send(const Request& request, const void* body, std::size_t size) {
  return transmit(request, 0, ByteView(static_cast<const std::byte*>(body), size));
}

void Replies::failed(const Request& request, int error) {
  ++errors_;
  transmit(request, error, {});
}

int Replies::errno_for(const Request& request, const Error& error) {
  if (worth_a_log_line(error.code)) {
    log_.warn(executor_.now(), [&] {
      return absl::StrCat("request ", request.opcode, " of inode ", raw(request.inode),
                          " fails: ", error.message());
    });
  }
  return errno_of(error.code);
}

void Replies::failed(const Request& request, const Error& error) {
  failed(request, errno_for(request, error));
}

void Replies::status(const Request& request, const Status& status) {
  if (status) {
    done(request);
  } else {
    failed(request, status.error());
  }
}

std::shared_ptr<BlockingCall> Replies::write_in_pool(std::uint64_t unique, int error,
                                                     SharedBytes body,
                                                     std::optional<DirectRead> into_mapping) {
  executor_.expect_work();
  return threads_.start([&device = device_, unique, error, body = std::move(body), into_mapping] {
    if (into_mapping && !body.view().empty() &&
        !store_into_mapped_buffer(*into_mapping, body.view())) {
      return write_reply(device, unique, EFAULT, {});
    }
    return write_reply(device, unique, error, body.view());
  });
}

Task<void> Replies::send_from_pool(const Request& request, Result<Bytes> bytes,
                                   std::optional<DirectRead> into_mapping) {
  if (is_killed(request.unique)) co_return done(request);
  const int error = bytes ? 0 : errno_for(request, bytes.error());
  // This copy lives longest, so that the buffer is reused by this thread.
  const SharedBytes body = share_and_recycle(std::move(bytes).value_or(Bytes()));
  finish(request.unique, error, body.view());
  if (error != 0) ++errors_;
  (void)co_await ThreadPool::finish(write_in_pool(request.unique, error, body, into_mapping));
}

}  // namespace plumeria::fuse
