// Writes of a part of a page, one after the other without a pause, while the file's lock keeps
// changing hands. The kernel holds such a page locked until its WRITE is answered, and the writer
// locks it again at once, so invalidations of that page pile up.
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <string>

#include "tests/stress/parts.h"
#include "tests/stress/work.h"

namespace plumeria::stress {
namespace {

constexpr int counters = 4;
using Count = std::atomic<std::uint64_t>;

void count_up(const std::string& path, Count* finished) {
  const int fd = open_file(path, O_RDWR);
  for (std::uint64_t value = 1; !stopping(); ++value) {
    const Call call("small pwrite");
    must(pwrite(fd, &value, sizeof value, 0) == sizeof value, "pwrite");
    *finished = value;
  }
}

void read_count_on_both_mounts(const std::string& name, const Count* finished) {
  const int fds[] = {open_file(directories[0] + name, O_RDWR),
                     open_file(directories[1] + name, O_RDWR)};
  for (int turn = 0; !stopping(); turn = 1 - turn) {
    const std::uint64_t floor = *finished;
    std::uint64_t seen = 0;
    const Call call("small pread");
    must(pread(fds[turn], &seen, sizeof seen, 0) == sizeof seen, "pread");
    ++shared->checks;
    if (seen < floor) violation("small: mount %c: count %lu after %lu", 'A' + turn, seen, floor);
  }
}

// GNU make sets O_APPEND on its output with fcntl(2), and so does fdopen(3).
void append_lines(const std::string& path, bool by_fcntl, Count* appended) {
  const int fd = open_file(path, by_fcntl ? O_WRONLY : O_WRONLY | O_APPEND);
  if (by_fcntl) must(fcntl(fd, F_SETFL, O_APPEND) == 0, "fcntl");
  const std::string line(500, 'x');
  while (!stopping() && *appended < 256u << 20) {
    const Call call("small append");
    must(write(fd, line.data(), line.size()) == std::ssize(line), "append");
    *appended += line.size();
  }
}

void add_counter(const std::string& name) {
  const int fd = open_file(directories[0] + name, O_RDWR | O_CREAT);
  must(ftruncate(fd, sizeof(std::uint64_t)) == 0, "ftruncate");
  close(fd);
  auto* finished = share<Count>();
  add("small.writer", [=] { count_up(directories[0] + name, finished); });
  add("small.reader", [=] { read_count_on_both_mounts(name, finished); });
}

void add_log(const std::string& name) {
  close(open_file(directories[0] + name, O_RDWR | O_CREAT));
  auto* appended = share<Count>();
  for (int i = 0; i < 2; ++i) {
    add("small.appender", [=] { append_lines(directories[i] + name, i == 0, appended); });
  }
  final_checks.push_back([=] {
    for (const std::string& directory : directories) {
      struct stat status;
      must(stat((directory + name).c_str(), &status) == 0, "stat");
      if (static_cast<std::uint64_t>(status.st_size) == *appended) continue;
      violation("small: size %ld after %lu bytes were appended", status.st_size, appended->load());
    }
  });
}

}  // namespace

void add_small_writes() {
  for (int i = 0; i < counters; ++i) add_counter("/small.counter" + std::to_string(i));
  add_log("/small.log");
}

}  // namespace plumeria::stress
