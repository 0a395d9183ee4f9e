#include "fuse/connection/replies.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>

#include "base/log.h"
#include "base/number.h"
#include "fuse/connection/errno.h"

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

void Replies::expect(const Request& request) {
  unanswered_[request.unique] = {request.opcode, request.thread, request.inode, request.new_parent};
}

bool Replies::is_waiting(std::uint32_t thread) const {
  return std::ranges::any_of(unanswered_,
                             [thread](const auto& entry) { return entry.second.thread == thread; });
}

bool Replies::may_lock(fs::InodeNumber directory) const {
  return std::ranges::any_of(unanswered_, [directory](const auto& entry) {
    const Unanswered& request = entry.second;
    return (request.inode == directory || request.new_parent == directory) &&
           request.opcode != FUSE_GETATTR && request.opcode != opcode_statx;
  });
}

std::optional<std::uint32_t> Replies::owner_checked(std::uint64_t unique) const {
  const auto found = unanswered_.find(unique);
  return found == unanswered_.end() ? std::nullopt : found->second.owner_checked;
}

const Replies::Unanswered* Replies::find_killable(std::uint64_t unique) const {
  const auto found = unanswered_.find(unique);
  return found != unanswered_.end() && found->second.is_killable ? &found->second : nullptr;
}

// The kernel invalidates a dentry, and so detaches what is mounted below it, after EINTR for a
// removal or a rename. The caller never sees the error.
void Replies::kill(std::uint64_t unique) {
  CHECK(find_killable(unique) != nullptr);
  const std::uint32_t opcode = find_killable(unique)->opcode;
  const bool removes_name = opcode == FUSE_UNLINK || opcode == FUSE_RMDIR ||
                            opcode == FUSE_RENAME || opcode == FUSE_RENAME2;
  const int error = removes_name ? EIO : EINTR;
  unanswered_.erase(unique);
  killed_.insert(unique);
  write_reply(device_, unique, error, {});
}

bool Replies::may_take_effect(std::uint64_t unique) {
  const auto found = unanswered_.find(unique);
  if (found == unanswered_.end()) return !is_killed(unique);
  found->second.is_killable = false;
  return true;
}

int Replies::transmit(const Request& request, int error, ByteView body) {
  if (!killed_.empty() && killed_.erase(request.unique) > 0) return ENOENT;
  unanswered_.erase(request.unique);
  const int refusal = write_reply(device_, request.unique, error, body);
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

void Replies::send_from_pool(const Request& request, Result<Bytes> bytes) {
  if (is_killed(request.unique)) return done(request);
  unanswered_.erase(request.unique);
  const int error = bytes ? 0 : errno_for(request, bytes.error());
  if (error != 0) ++errors_;
  threads_.start([&device = device_, unique = request.unique, error,
                  body = std::move(bytes).value_or(Bytes())] {
    return write_reply(device, unique, error, body);
  });
  executor_.expect_work();
}

}  // namespace plumeria::fuse
