#include "runtime/os/process/standard_streams.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>

#include "runtime/os/file/host_file.h"

namespace plumeria::os {
namespace {

constexpr std::size_t input_read_ahead = 64u << 10;
constexpr int large_pipe_size = 1 << 20;

// Whether a call that has just failed should be repeated. Another process that shares the
// descriptor may have made it non-blocking, so this waits until it is ready.
bool is_worth_repeating(int fd, short event) {
  if (errno == EINTR) return true;
  if (errno != EAGAIN) return false;
  pollfd wanted{fd, event, 0};
  return ::poll(&wanted, 1, -1) >= 0 || errno == EINTR;
}

}  // namespace

Result<Bytes> StandardInput::read(std::size_t length) {
  Bytes bytes(length);
  std::size_t filled = std::min(length, buffer_.size() - taken_);
  std::copy_n(buffer_.begin() + static_cast<std::ptrdiff_t>(taken_), filled, bytes.begin());
  taken_ += filled;
  if (filled == length) return bytes;
  buffer_.resize(input_read_ahead);
  taken_ = buffer_.size();
  while (filled < length) {
    const iovec parts[] = {{bytes.data() + filled, length - filled},
                           {buffer_.data(), buffer_.size()}};
    const ssize_t got = ::readv(STDIN_FILENO, parts, 2);
    if (got < 0 && is_worth_repeating(STDIN_FILENO, POLLIN)) continue;
    if (got < 0) return fail(host_error(errno, "read", "standard input"));
    if (got == 0) break;
    filled += static_cast<std::size_t>(got);
  }
  bytes.resize(std::min(filled, length));
  buffer_.resize(filled - bytes.size());
  taken_ = 0;
  return bytes;
}

Status write_standard_output(const std::vector<SharedBytes>& parts) {
  std::vector<iovec> left;
  for (const SharedBytes& part : parts) {
    if (!part.empty()) left.push_back({const_cast<std::byte*>(part.view().data()), part.size()});
  }
  for (std::size_t next = 0; next < left.size();) {
    const auto count = static_cast<int>(std::min<std::size_t>(left.size() - next, IOV_MAX));
    const ssize_t written = ::writev(STDOUT_FILENO, &left[next], count);
    if (written < 0 && is_worth_repeating(STDOUT_FILENO, POLLOUT)) continue;
    if (written < 0) return fail(host_error(errno, "write", "standard output"));
    for (auto done = static_cast<std::size_t>(written); done > 0;) {
      iovec& part = left[next];
      const std::size_t of_part = std::min(done, part.iov_len);
      part = {static_cast<std::byte*>(part.iov_base) + of_part, part.iov_len - of_part};
      done -= of_part;
      if (part.iov_len == 0) ++next;
    }
  }
  return {};
}

void enlarge_standard_pipes() {
  for (const int fd : {STDIN_FILENO, STDOUT_FILENO}) {
    (void)::fcntl(fd, F_SETPIPE_SZ, large_pipe_size);  // It fails for whatever is no pipe.
  }
}

}  // namespace plumeria::os
