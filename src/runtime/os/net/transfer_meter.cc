#include "runtime/os/net/transfer_meter.h"

#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <utility>

namespace plumeria::os {
namespace {

constexpr double bulk_bytes_per_second = 32 << 10;  // more than renewals and probes cause

template <class T>
bool get_socket_option(int fd, int level, int name, T& value) {
  socklen_t size = sizeof value;
  return ::getsockopt(fd, level, name, &value, &size) == 0;
}

}  // namespace

bool TransferMeter::is_transferring(TimePoint now) {
  const std::chrono::duration<double> interval = now - std::exchange(sampled_at_, now);
  const auto bulk = static_cast<std::uint64_t>(interval.count() * bulk_bytes_per_second);
  const auto earlier = std::exchange(samples_, {});
  bool is_found = false;
  std::error_code error;
  for (std::filesystem::directory_iterator entry("/proc/self/fd", error), end; entry != end;
       entry.increment(error)) {
    const int fd = std::atoi(entry->path().filename().c_str());
    tcp_info info{};
    std::uint64_t cookie = 0;
    if (!get_socket_option(fd, IPPROTO_TCP, TCP_INFO, info)) continue;
    if (!get_socket_option(fd, SOL_SOCKET, SO_COOKIE, cookie)) continue;
    Sample& sample = samples_[cookie] = {info.tcpi_bytes_acked, info.tcpi_bytes_received};
    if (!earlier.contains(cookie)) continue;
    const Sample& before = earlier.at(cookie);
    sample.is_busy = (info.tcpi_notsent_bytes > 0 && sample.acknowledged > before.acknowledged) ||
                     sample.received > before.received + bulk;
    is_found |= sample.is_busy && before.is_busy;
  }
  return is_found;
}

}  // namespace plumeria::os
