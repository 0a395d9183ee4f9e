// Truncates, writes, stores and reads of one file in each other's way. A byte is zero or what
// somebody wrote there; what counts is that nobody waits for ever.
#include <fcntl.h>
#include <signal.h>
#include <sys/mman.h>
#include <unistd.h>

#include "tests/stress/parts.h"
#include "tests/stress/work.h"

namespace plumeria::stress {
namespace {

constexpr std::size_t truncate_size = 64 * block_size;

void truncate_worker(const std::string& path, int role, int mount) {
  signal(SIGBUS, on_bus);
  const int fd = open_file(path, O_RDWR);
  auto* mapping = static_cast<std::uint8_t*>(
      mmap(nullptr, truncate_size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0));
  must(mapping != MAP_FAILED, "mmap");
  static std::uint8_t buffer[16 * block_size];
  while (!stopping()) {
    const std::size_t offset = below(truncate_size - sizeof buffer);
    const std::size_t length = 1 + below(below(2) == 0 ? 100 : sizeof buffer);
    const auto stamp = static_cast<std::uint8_t>(1 + (offset / block_size) % 200);
    switch (role) {
      case 0: {
        Call call("truncate");
        must(ftruncate(fd, static_cast<off_t>(below(truncate_size))) == 0, "ftruncate");
        usleep(static_cast<useconds_t>(below(2000)));
        break;
      }
      case 1: {
        for (std::size_t i = 0; i < length; ++i) {
          buffer[i] = static_cast<std::uint8_t>(1 + ((offset + i) / block_size) % 200);
        }
        Call call("truncate pwrite");
        must(pwrite(fd, buffer, length, static_cast<off_t>(offset)) == static_cast<ssize_t>(length),
             "pwrite");
        break;
      }
      case 2: {
        Call call("truncate store");
        survives_bus([&] { mapping[offset] = stamp; });
        break;
      }
      default: {
        ssize_t got;
        {
          Call call("truncate pread");
          got = pread(fd, buffer, length, static_cast<off_t>(offset));
        }
        for (ssize_t i = 0; i < got; ++i) {
          const std::size_t at = offset + static_cast<std::size_t>(i);
          const auto wanted = static_cast<std::uint8_t>(1 + (at / block_size) % 200);
          ++shared->checks;
          if (buffer[i] == 0 || buffer[i] == wanted) continue;
          violation("truncate: mount %c: byte %u at %zu instead of 0 or %u", 'A' + mount, buffer[i],
                    at, wanted);
          break;
        }
      }
    }
    if (below(8) == 0) usleep(static_cast<useconds_t>(below(500)));
  }
}

}  // namespace

void add_truncate() {
  const std::string name = "/truncate";
  close(open_file(directories[0] + name, O_RDWR | O_CREAT | O_TRUNC));
  for (int role = 0; role < 4; ++role) {
    for (int mount = 0; mount < 2; ++mount) {
      add("truncate", [=] { truncate_worker(directories[mount] + name, role, mount); });
    }
  }
}

}  // namespace plumeria::stress
