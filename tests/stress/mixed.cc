// All kinds at once in one file, from both mounts and without taking turns: writes of whole pages
// and across their ends, stores into mappings, appends, truncates, and reads in both ways. What a
// reader may find, History says.
#include <fcntl.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>

#include "tests/stress/history.h"
#include "tests/stress/parts.h"
#include "tests/stress/work.h"

namespace plumeria::stress {
namespace {

// Appends stop there until the file is cut; several may be on their way then.
constexpr std::size_t mixed_long = History::longest - 4 * block_size;
constexpr std::size_t record_max = 250;  // words
constexpr std::uint64_t timeout_ms = 1000;

struct MixedFile {
  History* history;
  char mount;
  int fd;
  volatile Word* mapping;

  MixedFile(History* its, const std::string& path, int number, int flags)
      : history(its), mount(static_cast<char>('A' + number)), fd(open_file(path, flags)) {
    const int access = PROT_READ | ((flags & O_ACCMODE) == O_RDWR ? PROT_WRITE : 0);
    mapping = static_cast<Word*>(mmap(nullptr, History::longest, access, MAP_SHARED, fd, 0));
    must(mapping != MAP_FAILED, "mmap");
  }

  // The kernel knows the size only when it is asked.
  std::size_t ask_size() const {
    struct stat status;
    must(fstat(fd, &status) == 0, "fstat");
    return static_cast<std::size_t>(status.st_size);
  }
};

void pause_below(std::uint64_t us) { usleep(static_cast<useconds_t>(below(us))); }

// Each writer has slots of both kinds; three pages at once are always written.
bool is_stored(int slot) { return slot / History::writers % 2 == 1; }

void mixed_writer(const MixedFile& file, int writer) {
  alignas(64) static Word buffer[3 * block_size / sizeof(Word)];
  while (!stopping()) {
    const History::Slot slot = History::slot(static_cast<int>(below(History::slots)));
    if (History::writer_of(slot.number) != writer) continue;
    const std::size_t words = (slot.end - slot.begin) / sizeof(Word);
    const History::Change change = file.history->begin_write(slot.number);
    if (!is_stored(slot.number)) {
      std::fill_n(buffer, words, change.word);
      Call call("mixed pwrite");
      must(pwrite(file.fd, buffer, slot.end - slot.begin, static_cast<off_t>(slot.begin)) ==
               static_cast<ssize_t>(slot.end - slot.begin),
           "pwrite");
      file.history->end_write(slot.number, change, true);
    } else {
      Call call("mixed store");
      file.ask_size();
      volatile Word* const at = file.mapping + slot.begin / sizeof(Word);
      const bool done = survives_bus([&] {
        for (std::size_t i = 0; i < words; ++i) at[i] = change.word;
      });
      if (done) file.history->end_write(slot.number, change, false);
    }
    if (below(8) == 0) pause_below(500);
  }
}

void mixed_truncater(const MixedFile& file) {
  while (!stopping()) {
    // Most leave the slots alone, so that most of what is read there can be told exactly.
    const std::size_t least = below(8) == 0 ? 0 : History::body;
    const std::size_t size = (least + below(mixed_long - least)) & ~(sizeof(Word) - 1);
    const History::Change change = file.history->begin_truncate(size);
    {
      Call call("mixed ftruncate");
      must(ftruncate(file.fd, static_cast<off_t>(size)) == 0, "ftruncate");
    }
    file.history->end_truncate(change);
    pause_below(20000);
  }
}

struct Found {
  std::size_t words = 0;
  bool ended = false;  // the file does not reach as far as was asked for
};

// Reads at `offset` and looks at each word. `wanted`: is counted.
Found look(const MixedFile& file, std::size_t offset, std::size_t length, bool by_mapping,
           Word wanted = 0) {
  alignas(64) static Word buffer[History::longest / sizeof(Word)];
  static History::Before before;
  static std::atomic<std::size_t> words;  // survives the jump out of a signal
  file.history->look(before);
  words = 0;
  if (by_mapping) {
    Call call("mixed load");
    file.ask_size();
    survives_bus([&] {
      for (; words < length / sizeof(Word); ++words) {
        buffer[words] = file.mapping[offset / sizeof(Word) + words];
      }
    });
  } else {
    Call call("mixed pread");
    const ssize_t got = pread(file.fd, buffer, length, static_cast<off_t>(offset));
    must(got >= 0, "pread");
    if (got % sizeof(Word) != 0) violation("mixed: mount %c: %zd bytes read", file.mount, got);
    words = static_cast<std::size_t>(got) / sizeof(Word);
  }
  Found found;
  for (std::size_t i = 0; i < words; ++i) {
    const std::size_t at = offset + i * sizeof(Word);
    found.words += buffer[i] == wanted;
    const char* objection = file.history->objection(before, at, buffer[i]);
    if (objection == nullptr) continue;
    violation("mixed: mount %c by %s: at %zu is %s (%lx)", file.mount,
              by_mapping ? "load" : "pread", at, objection, buffer[i]);
    break;
  }
  shared->checks += words;
  const std::size_t end = offset + words * sizeof(Word);
  found.ended = end < offset + length && !file.history->may_end(before, end);
  return found;
}

// While a process of the same mount makes the file longer, the kernel takes no size, and a read may
// end early (docs/reference/linux.md, K5); but not for long.
void mixed_reader(const MixedFile& file) {
  while (!stopping()) {
    const std::size_t offset = below(mixed_long) & ~(sizeof(Word) - 1);
    const std::size_t length = (sizeof(Word) + below(3 * block_size)) & ~(sizeof(Word) - 1);
    const bool by_mapping = below(2) == 0;
    const std::uint64_t timeout = now_ms() + timeout_ms;
    while (look(file, offset, length, by_mapping).ended && !stopping()) {
      if (now_ms() < timeout) continue;
      violation("mixed: mount %c by %s: the file ends before %zu, and nothing was cut off",
                file.mount, by_mapping ? "load" : "pread", offset + length);
      break;
    }
    if (below(8) == 0) pause_below(500);
  }
}

// An append is there as a whole, unless the file was cut or it went where others write.
void check_append(const MixedFile& file, const History::Change& change, std::size_t words) {
  static History::Before before;
  const std::uint64_t timeout = now_ms() + timeout_ms;
  for (;;) {
    file.history->look(before);
    const Found found =
        look(file, History::body, History::longest - History::body, false, change.word);
    const bool may_be_elsewhere =
        file.history->may_end(before, History::body) || file.history->was_cut_since(change.began);
    if (found.words == words || may_be_elsewhere || stopping()) return;
    if (now_ms() < timeout) continue;
    violation("mixed: mount %c: %zu words of an append of %zu are there (%lx)", file.mount,
              found.words, words, change.word);
    return;
  }
}

void mixed_appender(const MixedFile& file, const std::string& path, int appender) {
  const int fd = open_file(path, (appender == 0 ? O_WRONLY : O_RDWR) | O_APPEND);
  static Word record[record_max];
  while (!stopping()) {
    if (file.ask_size() > mixed_long) {
      pause_below(1000);
      continue;
    }
    const std::size_t words = 1 + below(below(4) == 0 ? record_max : 30);
    const History::Change change = file.history->begin_append(appender);
    std::fill_n(record, words, change.word);
    {
      Call call("mixed append");
      const auto length = static_cast<ssize_t>(words * sizeof(Word));
      must(write(fd, record, words * sizeof(Word)) == length, "append");
    }
    file.history->end_append(appender, change);
    if (below(8) == 0) check_append(file, change, words);
    if (below(4) == 0) pause_below(500);
  }
}

}  // namespace

void add_mixed() {
  auto* history = share<History>();
  const std::string name = "/mixed";
  const int fd = open_file(directories[0] + name, O_RDWR | O_CREAT | O_TRUNC);
  const History::Change made = history->begin_truncate(History::body);
  must(ftruncate(fd, History::body) == 0, "ftruncate");
  history->end_truncate(made);
  close(fd);
  const auto add_one = [=](const char* what, int mount, int flags, auto work) {
    const std::string path = directories[mount] + name;
    add(what, [=] {
      signal(SIGBUS, on_bus);
      work(MixedFile(history, path, mount, flags), path);
    });
  };
  for (int i = 0; i < History::writers; ++i) {
    add_one("mixed.writer", i % 2, O_RDWR,
            [=](const MixedFile& file, const std::string&) { mixed_writer(file, i); });
  }
  for (int i = 0; i < 2; ++i) {
    add_one("mixed.truncater", i, O_RDWR,
            [](const MixedFile& file, const std::string&) { mixed_truncater(file); });
    add_one("mixed.appender", i, O_RDONLY,
            [=](const MixedFile& file, const std::string& path) { mixed_appender(file, path, i); });
    for (const int flags : {O_RDONLY, O_RDWR}) {
      add_one("mixed.reader", i, flags,
              [](const MixedFile& file, const std::string&) { mixed_reader(file); });
    }
  }
}

}  // namespace plumeria::stress
