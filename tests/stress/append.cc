// Records of several writers on both mounts; each exactly once and in order, and a reader finds
// nothing but whole records below any size that it was told.
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cstring>

#include "tests/stress/parts.h"
#include "tests/stress/work.h"

namespace plumeria::stress {
namespace {

struct Record {
  std::uint32_t magic, writer, sequence, length;
};
constexpr std::uint32_t record_magic = 0x52454331;
struct Appended {
  std::atomic<std::uint64_t> bytes;  // finished appends of all
  std::atomic<std::uint32_t> records[4];
  std::atomic<std::uint64_t> limit;
};

void append_writer(const std::string& path, Appended* appended, std::uint32_t writer) {
  const int fd = open_file(path, (writer < 2 ? O_WRONLY : O_RDWR) | O_APPEND);
  char buffer[2 * block_size];
  std::uint32_t sequence = 0;
  while (!stopping() && appended->bytes < appended->limit) {
    Record record{record_magic, writer, sequence,
                  static_cast<std::uint32_t>(sizeof(Record) + below(below(8) == 0 ? 6000 : 300))};
    std::memset(buffer, static_cast<int>('a' + writer), record.length);
    std::memcpy(buffer, &record, sizeof record);
    {
      Call call("append");
      must(write(fd, buffer, record.length) == static_cast<ssize_t>(record.length), "append");
    }
    appended->records[writer] = ++sequence;
    appended->bytes += record.length;
    if (below(8) == 0) usleep(static_cast<useconds_t>(below(200)));
  }
}

// Checks [from, size) of the file; returns where the next record begins, or -1.
off_t check_records(int fd, off_t from, off_t size, std::uint32_t (&next)[4], const char* who) {
  static char buffer[1 << 20];
  while (from < size) {
    const std::size_t wanted =
        static_cast<std::size_t>(std::min<off_t>(size - from, sizeof buffer));
    ssize_t got;
    {
      Call call("append pread");
      got = pread(fd, buffer, wanted, from);
    }
    if (got != static_cast<ssize_t>(wanted)) {
      violation("append: %s: pread of %zu at %ld gives %zd", who, wanted, from, got);
      return -1;
    }
    std::size_t at = 0;
    while (at + sizeof(Record) <= wanted) {
      Record record;
      std::memcpy(&record, buffer + at, sizeof record);
      ++shared->checks;
      if (record.magic != record_magic || record.writer > 3 || record.length < sizeof record ||
          record.length > 2 * block_size || record.sequence != next[record.writer]) {
        violation("append: %s: no record at %ld of %ld (magic %x, writer %u, sequence %u after %u)",
                  who, from + static_cast<off_t>(at), size, record.magic, record.writer,
                  record.sequence, record.writer <= 3 ? next[record.writer] : 0);
        return -1;
      }
      if (at + record.length > wanted) break;
      for (std::size_t i = at + sizeof record; i < at + record.length; ++i) {
        if (buffer[i] == static_cast<char>('a' + record.writer)) continue;
        violation("append: %s: wrong byte %d at %ld", who, buffer[i], from + static_cast<off_t>(i));
        return -1;
      }
      ++next[record.writer];
      at += record.length;
    }
    if (at == 0) break;  // Less than a record is left of what fits.
    from += static_cast<off_t>(at);
  }
  return from;
}

void append_reader(const std::string& path, Appended* appended, const char* who) {
  const int fd = open_file(path, O_RDONLY);
  off_t from = 0;
  std::uint32_t next[4] = {};
  while (!stopping() && from >= 0) {
    const std::uint64_t floor = appended->bytes;
    struct stat status;
    {
      Call call("append fstat");
      fstat(fd, &status);
    }
    if (static_cast<std::uint64_t>(status.st_size) < floor) {
      violation("append: %s: size %ld after %lu bytes were appended", who, status.st_size, floor);
      return;
    }
    from = check_records(fd, from, status.st_size, next, who);
    usleep(static_cast<useconds_t>(below(3000)));
  }
}

// With O_APPEND that is set afterwards a write goes through the kernel's pages, at the end that it
// knows: where the other mount has just appended. In turns, because such a record can be torn.
void append_in_turns(const std::string& name) {
  constexpr std::size_t records_max = 16;
  const int fds[2] = {open_file(directories[0] + name, O_RDWR | O_CREAT),
                      open_file(directories[1] + name, O_RDWR)};
  for (const int fd : fds) must(fcntl(fd, F_SETFL, O_APPEND) == 0, "fcntl");
  std::string expected;
  for (std::size_t count = 0; !stopping(); ++count) {
    const int fd = fds[count % 2];
    if (count % records_max == 0) {
      Call call("turns ftruncate");
      must(ftruncate(fd, 0) == 0, "ftruncate");
      expected.clear();
    }
    const std::string record(1 + below(3 * page), static_cast<char>('a' + count % 26));
    {
      Call call("turns append");
      must(write(fd, record.data(), record.size()) == std::ssize(record), "append");
    }
    expected += record;
    std::string found(expected.size(), '\0');
    Call call("turns pread");
    ++shared->checks;
    if (pread(fd, found.data(), found.size(), 0) != std::ssize(found) || found != expected) {
      violation("append: in turns: other bytes than were appended, after %zu records", count + 1);
      return;
    }
    usleep(1000);
  }
}

}  // namespace

void add_append() {
  add("append.turns", [] { append_in_turns("/append.turns"); });
  auto* appended = share<Appended>();
  appended->limit = 256u << 20;
  const std::string name = "/append";
  close(open_file(directories[0] + name, O_RDWR | O_CREAT | O_TRUNC));
  for (std::uint32_t i = 0; i < 4; ++i) {
    add("append.writer", [=] { append_writer(directories[i % 2] + name, appended, i); });
  }
  for (int i = 0; i < 2; ++i) {
    add("append.reader",
        [=] { append_reader(directories[i] + name, appended, i == 0 ? "mount A" : "mount B"); });
  }
  final_checks.push_back([=] {
    for (int i = 0; i < 2; ++i) {
      const int fd = open_file(directories[i] + name, O_RDONLY);
      struct stat status;
      fstat(fd, &status);
      std::uint32_t next[4] = {};
      const off_t end =
          check_records(fd, 0, status.st_size, next, i == 0 ? "A at last" : "B at last");
      if (end >= 0 && end != status.st_size) violation("append: bytes after the last record");
      for (int w = 0; w < 4 && end >= 0; ++w) {
        if (next[w] < appended->records[w]) {
          violation("append: writer %d has %u records, %u were appended", w, next[w],
                    appended->records[w].load());
        }
      }
      close(fd);
    }
  });
}

}  // namespace plumeria::stress
