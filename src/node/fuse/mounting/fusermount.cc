#include "node/fuse/mounting/fusermount.h"

#include <absl/strings/ascii.h>
#include <absl/strings/match.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_replace.h>
#include <fcntl.h>
#include <spawn.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstring>
#include <vector>

#include "runtime/os/process/this_process.h"

namespace plumeria::fuse {
namespace {

std::string read_to_end(const os::FileDescriptor& pipe) {
  std::string text;
  std::array<char, 256> buffer;
  for (ssize_t length = 0; (length = ::read(pipe.get(), buffer.data(), buffer.size())) != 0;) {
    if (length < 0 && errno != EINTR) break;
    if (length > 0) text.append(buffer.data(), length);
  }
  return text;
}

// The program inherits `socket`, unless that is -1, and sends the descriptor of a mount through it.
Status run_fusermount(std::vector<std::string> arguments, int socket) {
  std::string program = "fusermount3", variable = absl::StrCat("_FUSE_COMMFD=", socket);
  std::vector<char*> words{program.data()};
  for (std::string& argument : arguments) words.push_back(argument.data());
  words.push_back(nullptr);
  const std::array<char*, 2> environment{socket < 0 ? nullptr : variable.data(), nullptr};

  std::array<int, 2> ends{};
  if (::pipe2(ends.data(), O_CLOEXEC) != 0) return fail(os::host_error(errno, "run", program));
  const os::FileDescriptor messages(ends[0]);
  posix_spawn_file_actions_t actions;
  ::posix_spawn_file_actions_init(&actions);
  ::posix_spawn_file_actions_adddup2(&actions, ends[1], STDERR_FILENO);
  if (socket >= 0) ::posix_spawn_file_actions_adddup2(&actions, socket, socket);
  pid_t child = 0;
  const int error =
      ::posix_spawnp(&child, words[0], &actions, nullptr, words.data(), environment.data());
  ::posix_spawn_file_actions_destroy(&actions);
  ::close(ends[1]);
  if (error != 0) {
    return fail_because(Errc::not_permitted,
                        absl::StrCat("without root it needs fusermount3, of the package fuse3: ",
                                     std::strerror(error)));
  }
  os::drop_oom_protection(child);
  const std::string said(absl::StripAsciiWhitespace(read_to_end(messages)));
  int status = 0;
  // If SIGCHLD is ignored there is no status, and silence means success.
  if (::waitpid(child, &status, 0) == child ? status == 0 : said.empty()) return {};
  return fail(Errc::not_permitted, said);
}

os::FileDescriptor receive_descriptor(const os::FileDescriptor& socket) {
  char byte = 0;
  iovec data{&byte, 1};
  alignas(cmsghdr) std::array<char, CMSG_SPACE(sizeof(int))> control{};
  msghdr message{.msg_iov = &data,
                 .msg_iovlen = 1,
                 .msg_control = control.data(),
                 .msg_controllen = control.size()};
  if (::recvmsg(socket.get(), &message, MSG_DONTWAIT | MSG_CMSG_CLOEXEC) <= 0) return {};
  const cmsghdr* const header = CMSG_FIRSTHDR(&message);
  if (header == nullptr || header->cmsg_type != SCM_RIGHTS) return {};
  int fd = -1;
  std::memcpy(&fd, CMSG_DATA(header), sizeof fd);
  return os::FileDescriptor(fd);
}

}  // namespace

Result<os::FileDescriptor> mount_as_user(const std::string& source, const std::string& directory,
                                         const std::string& options) {
  std::array<int, 2> ends{};
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()) != 0) {
    return fail(os::host_error(errno, "mount", directory));
  }
  const os::FileDescriptor ours(ends[0]), theirs(ends[1]);
  const std::string name = absl::StrReplaceAll(source, {{"\\", "\\\\"}, {",", "\\,"}});
  const std::string all = absl::StrCat(options, ",subtype=plumeria,fsname=", name);
  const Status ran = run_fusermount({"-o", all, "--", directory}, theirs.get());
  os::FileDescriptor device = receive_descriptor(ours);
  if (device && ::fcntl(device.get(), F_SETFL, O_NONBLOCK) == 0) return device;
  const std::string why = ran ? "fusermount3 has sent no descriptor" : ran.error().what;
  return fail(Errc::not_permitted, absl::StrCat("mounting at ", directory, " (", why, ")"));
}

// The program has only one exit code for all errors, and its messages are not translated.
int unmount_as_user(const std::string& directory, bool lazily) {
  const Status ran = run_fusermount({lazily ? "-uz" : "-u", "--", directory}, -1);
  if (ran) return 0;
  return absl::EndsWith(ran.error().what, std::strerror(EBUSY)) ? EBUSY : EPERM;
}

}  // namespace plumeria::fuse
