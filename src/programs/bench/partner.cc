#include "programs/bench/partner.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>

namespace plumeria::bench {
namespace {

constexpr std::size_t message_size = 64;

void set_no_delay(int socket) {
  const int on = 1;
  (void)::setsockopt(socket, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
}

void echo(int listener) {
  const int peer = ::accept(listener, nullptr, nullptr);
  set_no_delay(peer);
  char buffer[message_size];
  for (ssize_t got = 0; (got = ::recv(peer, buffer, sizeof buffer, 0)) > 0;) {
    if (::send(peer, buffer, static_cast<std::size_t>(got), MSG_NOSIGNAL) != got) break;
  }
}

void run_again(const std::vector<std::string>& words) {
  std::vector<char*> pointers;
  for (const std::string& word : words) pointers.push_back(const_cast<char*>(word.c_str()));
  pointers.push_back(nullptr);
  ::execv("/proc/self/exe", pointers.data());
}

}  // namespace

Partner::Partner(const std::function<void()>& run) {
  const pid_t parent = ::getpid();
  pid_ = ::fork();
  if (pid_ != 0) return;
  ::prctl(PR_SET_PDEATHSIG, SIGKILL);
  if (::getppid() == parent) run();
  ::_exit(0);
}

Partner::Partner(const std::vector<std::string>& words) : Partner([&words] { run_again(words); }) {}

Partner::~Partner() {
  if (pid_ <= 0) return;
  ::kill(pid_, SIGKILL);
  ::waitpid(pid_, nullptr, 0);
}

Status LoopbackEcho::start() {
  os::FileDescriptor listener(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t size = sizeof address;
  auto* const any = reinterpret_cast<sockaddr*>(&address);
  if (::bind(listener.get(), any, size) != 0 || ::listen(listener.get(), 1) != 0 ||
      ::getsockname(listener.get(), any, &size) != 0) {
    return fail(Errc::io, "loopback");
  }
  partner_.emplace([&listener] { echo(listener.get()); });
  listener.reset();
  socket_ = os::FileDescriptor(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
  set_no_delay(socket_.get());
  if (::connect(socket_.get(), any, size) != 0) return fail(Errc::io, "loopback");
  return {};
}

Status LoopbackEcho::round_trip() {
  char message[message_size] = {};
  if (::send(socket_.get(), message, sizeof message, MSG_NOSIGNAL) != sizeof message ||
      ::recv(socket_.get(), message, sizeof message, MSG_WAITALL) != sizeof message) {
    return fail(Errc::io, "loopback");
  }
  return {};
}

}  // namespace plumeria::bench
