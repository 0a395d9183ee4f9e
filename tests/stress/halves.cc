// Writes that are held up in the middle: the kernel has copied their first page into its cache, and
// waits for the bytes of the second, which come from a mapping of another file that the other mount
// changes now and then. Meanwhile the first page may go, and come back as it was.
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <utility>
#include <vector>

#include "tests/stress/parts.h"
#include "tests/stress/work.h"

namespace plumeria::stress {
namespace {

struct Versions {
  std::atomic<std::uint64_t> issued, finished;
};

void halves_writer(const std::string& path, const std::string& source, Versions* versions) {
  const int fd = open_file(path, O_RDWR);
  void* slow = mmap(nullptr, page, PROT_READ, MAP_SHARED, open_file(source, O_RDONLY), 0);
  must(slow != MAP_FAILED, "mmap");
  std::vector<std::uint64_t> first(page / 8);
  while (!stopping()) {
    const std::uint64_t version = ++versions->issued;
    std::ranges::fill(first, version);
    const iovec parts[] = {{first.data(), page}, {slow, page}};
    {
      Call call("halves pwritev");
      must(pwritev(fd, parts, 2, 0) == static_cast<ssize_t>(2 * page), "pwritev");
    }
    versions->finished = version;
    usleep(static_cast<useconds_t>(below(1000)));
  }
}

void halves_reader(const std::string& path, Versions* versions, int mount) {
  const int fd = open_file(path, O_RDONLY);
  while (!stopping()) {
    const std::uint64_t floor = versions->finished;
    std::uint64_t seen = 0;
    {
      Call call("halves pread");
      must(pread(fd, &seen, 8, static_cast<off_t>(below(page / 8) * 8)) == 8, "pread");
    }
    const std::uint64_t ceiling = versions->issued;
    ++shared->checks;
    if (seen < floor || seen > ceiling) {
      violation("halves: mount %c: version %lu, should be %lu to %lu", 'A' + mount, seen, floor,
                ceiling);
    }
    if (below(8) == 0) usleep(static_cast<useconds_t>(below(200)));
  }
}

// Invalidates the page for the process that maps it, once for each write. If that happened more
// often, the process might never manage to copy from it.
void halves_disturber(const std::string& source, const Versions* versions) {
  const int fd = open_file(source, O_RDWR);
  std::uint64_t last = ~0ull;
  while (!stopping()) {
    const std::uint64_t finished = versions->finished;
    if (std::exchange(last, finished) == finished) {
      usleep(50);
      continue;
    }
    const std::uint64_t byte = below(page);
    {
      Call call("halves pwrite");
      must(pwrite(fd, &byte, 1, static_cast<off_t>(byte)) == 1, "pwrite");
    }
    usleep(static_cast<useconds_t>(below(1000)));
  }
}

}  // namespace

void add_halves() {
  auto* versions = share<Versions>();
  const std::string name = "/halves", source = "/halves.source";
  for (const std::string& one : {name, source}) {
    const int fd = open_file(directories[0] + one, O_RDWR | O_CREAT | O_TRUNC);
    must(ftruncate(fd, static_cast<off_t>(2 * page)) == 0, "ftruncate");
    close(fd);
  }
  add("halves.writer",
      [=] { halves_writer(directories[0] + name, directories[0] + source, versions); });
  add("halves.disturber", [=] { halves_disturber(directories[1] + source, versions); });
  for (int i = 0; i < 4; ++i) {
    add("halves.reader", [=] { halves_reader(directories[i % 2] + name, versions, i % 2); });
  }
}

}  // namespace plumeria::stress
