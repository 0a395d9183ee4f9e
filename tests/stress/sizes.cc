// One process makes a file longer and shorter and goes on writing at its start, so that the lock is
// wanted back at once; one on the other mount asks for the end in every way.
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>

#include "tests/stress/parts.h"
#include "tests/stress/work.h"

namespace plumeria::stress {
namespace {

struct Sizes {
  std::atomic<std::uint64_t> turn;  // odd while the size changes
  std::atomic<std::uint64_t> size;
};
constexpr std::uint64_t sizes_max = 300000;

std::uint8_t sizes_byte(std::uint64_t offset) {
  return static_cast<std::uint8_t>(1 + offset % 251);
}

void sizes_writer(const std::string& path, Sizes* sizes) {
  const int fd = open_file(path, O_RDWR);
  static std::uint8_t buffer[5000];
  while (!stopping()) {
    const std::uint64_t size = sizes->size;
    if (size > 0 && below(3) > 0) {
      Call call("sizes pwrite");
      const std::uint8_t first = sizes_byte(0);
      must(pwrite(fd, &first, 1, 0) == 1, "pwrite");
      continue;
    }
    ++sizes->turn;
    if (size >= sizes_max || below(20) == 0) {
      Call call("sizes ftruncate");
      const std::uint64_t shorter = below(size + 1);
      must(ftruncate(fd, static_cast<off_t>(shorter)) == 0, "ftruncate");
      sizes->size = shorter;
    } else {
      const std::size_t length = 1 + below(below(2) == 0 ? 30 : sizeof buffer);
      for (std::size_t i = 0; i < length; ++i) buffer[i] = sizes_byte(size + i);
      Call call("sizes append");
      must(pwrite(fd, buffer, length, static_cast<off_t>(size)) == static_cast<ssize_t>(length),
           "append");
      sizes->size = size + length;
    }
    ++sizes->turn;
    if (below(4) == 0) usleep(static_cast<useconds_t>(below(500)));
  }
}

// How far the file reaches, asked in one of four ways. `size`: what the answer should be.
std::uint64_t sizes_ask(int fd, std::uint64_t size, const char** how) {
  Call call("sizes ask");
  struct stat status;
  std::uint8_t bytes[2] = {};
  switch (below(4)) {
    case 0:
      *how = "lseek";
      return static_cast<std::uint64_t>(lseek(fd, 0, SEEK_END));
    case 1:
      *how = "fstat";
      fstat(fd, &status);
      return static_cast<std::uint64_t>(status.st_size);
    case 2:
      *how = "fstat and lseek";
      fstat(fd, &status);
      return static_cast<std::uint64_t>(lseek(fd, 0, SEEK_END));
    default: {
      *how = "pread";
      const std::uint64_t from = size == 0 ? 0 : size - 1;
      ssize_t got;
      do {
        got = pread(fd, bytes, 2, static_cast<off_t>(from));
      } while (got < 0 && errno == EINTR);
      if (got > 0 && bytes[0] != sizes_byte(from)) *how = "pread with a wrong byte";
      if (got > 0 && bytes[0] != sizes_byte(from)) return 0;
      return got < 0 ? ~0ull : from + static_cast<std::uint64_t>(got);
    }
  }
}

void sizes_reader(const std::string& path, Sizes* sizes) {
  const int fd = open_file(path, O_RDONLY);
  while (!stopping()) {
    const std::uint64_t turn = sizes->turn;
    const std::uint64_t size = sizes->size;
    if (turn % 2 != 0) {
      usleep(10);
      continue;
    }
    const char* how = "";
    const std::uint64_t seen = sizes_ask(fd, size, &how);
    if (sizes->turn != turn) continue;  // It may have changed meanwhile.
    ++shared->checks;
    if (seen != size)
      violation("sizes: by %s the file ends at %lu instead of %lu", how, seen, size);
    if (below(8) == 0) usleep(static_cast<useconds_t>(below(1000)));
  }
}

}  // namespace

void add_sizes() {
  for (int group = 0; group < 2; ++group) {
    auto* sizes = share<Sizes>();
    const std::string name = "/sizes." + std::to_string(group);
    close(open_file(directories[0] + name, O_RDWR | O_CREAT | O_TRUNC));
    add("sizes.writer", [=] { sizes_writer(directories[group] + name, sizes); });
    add("sizes.reader", [=] { sizes_reader(directories[1 - group] + name, sizes); });
  }
}

}  // namespace plumeria::stress
