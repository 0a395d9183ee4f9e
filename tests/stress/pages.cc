// Many slots, each with one writer and a version that only grows; written by pwrite of parts and of
// whole pages and by stores into shared mappings, read in both ways on both mounts. A page has
// slots of writers on both mounts, or one slot of its own size.
#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <atomic>
#include <vector>

#include "tests/stress/parts.h"
#include "tests/stress/work.h"

namespace plumeria::stress {
namespace {

constexpr int slot_pages = 16, slots_per_page = 8;
const std::size_t slot_size = page / slots_per_page;
struct Slots {
  std::atomic<std::uint64_t> issued[slot_pages * slots_per_page];
  std::atomic<std::uint64_t> finished[slot_pages * slots_per_page];
};

enum class How { write_part, write_page, store };
// Pages 0–3 are written whole, 4–9 by parts, 10–12 by stores, 13–15 by parts and stores.
How how_of(int page_number, int slot) {
  if (page_number < 4) return How::write_page;
  if (page_number < 10) return How::write_part;
  if (page_number < 13) return How::store;
  return slot % 2 == 0 ? How::write_part : How::store;
}
int owner_of(int page_number, int slot) {  // which of the four writers
  return page_number < 4 ? page_number : (slot / 2) % 4;
}

void check_slot(Slots* slots, int index, std::uint64_t floor, std::uint64_t seen, const char* how,
                int mount) {
  ++shared->checks;
  const std::uint64_t ceiling = slots->issued[index];
  if (seen >= floor && seen <= ceiling) return;
  violation("pages: mount %c by %s: page %d slot %d has version %lu, should be %lu to %lu",
            'A' + mount, how, index / slots_per_page, index % slots_per_page, seen, floor, ceiling);
}

void pages_writer(const std::string& path, Slots* slots, int writer) {
  const int fd = open_file(path, O_RDWR);
  auto* mapping = static_cast<char*>(
      mmap(nullptr, slot_pages * page, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0));
  must(mapping != MAP_FAILED, "mmap");
  std::vector<std::uint64_t> words;
  while (!stopping()) {
    const int page_number = static_cast<int>(below(slot_pages));
    const int slot = page_number < 4 ? 0 : static_cast<int>(below(slots_per_page));
    if (owner_of(page_number, slot) != writer) continue;
    const int index = page_number * slots_per_page + slot;
    const std::uint64_t version = slots->issued[index] + 1;
    slots->issued[index] = version;
    const std::size_t offset =
        static_cast<std::size_t>(page_number) * page + static_cast<std::size_t>(slot) * slot_size;
    switch (how_of(page_number, slot)) {
      case How::write_page: {
        words.assign(page / 8, version);
        Call call("pwrite of a page");
        must(pwrite(fd, words.data(), page, static_cast<off_t>(offset)) ==
                 static_cast<ssize_t>(page),
             "pwrite");
        break;
      }
      case How::write_part: {
        words.assign(slot_size / 8, version);
        Call call("pwrite of a part");
        must(pwrite(fd, words.data(), slot_size, static_cast<off_t>(offset)) ==
                 static_cast<ssize_t>(slot_size),
             "pwrite");
        break;
      }
      case How::store: {
        Call call("store");
        auto* word = reinterpret_cast<std::atomic<std::uint64_t>*>(mapping + offset);
        word->store(version);
        break;
      }
    }
    slots->finished[index] = version;
    if (below(64) == 0) {
      Call call("msync");
      msync(mapping, slot_pages * page, MS_SYNC);
    }
    if (below(16) == 0) usleep(static_cast<useconds_t>(below(300)));
  }
}

void pages_reader(const std::string& path, Slots* slots, int mount, bool writable) {
  const int fd = open_file(path, writable ? O_RDWR : O_RDONLY);
  auto* mapping =
      static_cast<char*>(mmap(nullptr, slot_pages * page, PROT_READ, MAP_SHARED, fd, 0));
  must(mapping != MAP_FAILED, "mmap");
  while (!stopping()) {
    const int page_number = static_cast<int>(below(slot_pages));
    const int slot = page_number < 4 ? 0 : static_cast<int>(below(slots_per_page));
    const int index = page_number * slots_per_page + slot;
    const std::size_t offset =
        static_cast<std::size_t>(page_number) * page + static_cast<std::size_t>(slot) * slot_size;
    const std::uint64_t floor = slots->finished[index];
    std::uint64_t seen = 0;
    if (below(2) == 0) {
      {
        Call call("pread");
        must(pread(fd, &seen, 8, static_cast<off_t>(offset)) == 8, "pread");
      }
      check_slot(slots, index, floor, seen, "pread", mount);
    } else {
      {
        Call call("load");
        seen = reinterpret_cast<std::atomic<std::uint64_t>*>(mapping + offset)->load();
      }
      check_slot(slots, index, floor, seen, "load", mount);
    }
    if (below(16) == 0) usleep(static_cast<useconds_t>(below(300)));
  }
}

}  // namespace

void add_pages() {
  auto* slots = share<Slots>();
  const std::string name = "/pages";
  const int fd = open_file(directories[0] + name, O_RDWR | O_CREAT | O_TRUNC);
  must(ftruncate(fd, static_cast<off_t>(slot_pages * page)) == 0, "ftruncate");
  close(fd);
  for (int i = 0; i < 4; ++i) {
    add("pages.writer", [=] { pages_writer(directories[i % 2] + name, slots, i); });
  }
  for (int i = 0; i < 4; ++i) {
    add("pages.reader", [=] { pages_reader(directories[i % 2] + name, slots, i % 2, i >= 2); });
  }
}

}  // namespace plumeria::stress
