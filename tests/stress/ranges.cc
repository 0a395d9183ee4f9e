// Writers of different parts of one file on both mounts, which a file system may serve under locks
// of byte ranges. The last part makes the file grow. A visitor disturbs them a few times a second,
// seldom enough for them to get their parts back: it reads their blocks, also through a mapping,
// and asks for the size and the time.
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <vector>

#include "tests/stress/parts.h"
#include "tests/stress/work.h"

namespace plumeria::stress {
namespace {

constexpr std::uint64_t ranges_parts = 4, ranges_part_blocks = 16;
constexpr std::uint64_t ranges_fixed_blocks = ranges_parts * ranges_part_blocks;
constexpr std::uint64_t ranges_blocks_max = ranges_fixed_blocks + 1024;
constexpr std::size_t ranges_block = 16 * block_size;  // bytes; each is filled with its version

struct RangesState {
  struct Block {
    std::atomic<std::uint64_t> issued, finished;
  };
  Block blocks[ranges_blocks_max];
  std::atomic<std::uint64_t> blocks_issued, blocks_finished;  // bounds of the size
  std::atomic<std::uint64_t> writes_finished;
};

off_t ranges_offset(std::uint64_t block) { return static_cast<off_t>(block * ranges_block); }

void ranges_write(int fd, RangesState* state, std::uint64_t block) {
  const std::uint64_t version = ++state->blocks[block].issued;
  const std::vector<std::uint64_t> words(ranges_block / 8, version);
  {
    Call call("ranges pwrite");
    must(pwrite(fd, words.data(), ranges_block, ranges_offset(block)) == ranges_block, "pwrite");
  }
  state->blocks[block].finished = version;
  ++state->writes_finished;
}

// `fetch` returns one word of the block.
template <class Fetch>
void ranges_check(const RangesState* state, std::uint64_t block, const char* how, Fetch fetch) {
  const std::uint64_t floor = state->blocks[block].finished;
  const std::uint64_t seen = fetch(ranges_offset(block) + 8 * below(ranges_block / 8));
  const std::uint64_t ceiling = state->blocks[block].issued;
  ++shared->checks;
  if (seen >= floor && seen <= ceiling) return;
  violation("ranges: %s: block %lu has version %lu, should be %lu to %lu", how, block, seen, floor,
            ceiling);
}

// What lies beyond the end counts as version 0.
void ranges_read(int fd, const RangesState* state, std::uint64_t block) {
  ranges_check(state, block, "pread", [fd](std::uint64_t offset) {
    std::uint64_t word = 0;
    Call call("ranges pread");
    must(pread(fd, &word, 8, static_cast<off_t>(offset)) >= 0, "pread");
    return word;
  });
}

void ranges_load(int fd, const RangesState* state, std::uint64_t block) {
  ranges_check(state, block, "a mapping", [fd](std::uint64_t offset) {
    Call call("ranges mapping");
    void* at =
        mmap(nullptr, page, PROT_READ, MAP_SHARED, fd, static_cast<off_t>(offset / page * page));
    must(at != MAP_FAILED, "mmap");
    if (at == MAP_FAILED) _exit(0);  // The run is ending.
    const std::uint64_t word = static_cast<volatile std::uint64_t*>(at)[offset % page / 8];
    munmap(at, page);
    return word;
  });
}

void ranges_writer(const std::string& path, RangesState* state, std::uint64_t part) {
  const int fd = open_file(path, O_RDWR);
  for (std::uint64_t i = 0; !stopping(); ++i) {
    ranges_write(fd, state, part * ranges_part_blocks + i % ranges_part_blocks);
    if (below(4) == 0)
      ranges_read(fd, state, part * ranges_part_blocks + below(ranges_part_blocks));
    const std::uint64_t end = state->blocks_issued;
    if (part == ranges_parts - 1 && end < ranges_blocks_max && below(16) == 0) {
      state->blocks_issued = end + 1;
      ranges_write(fd, state, end);
      state->blocks_finished = end + 1;
    }
    usleep(static_cast<useconds_t>(below(2000)));
  }
}

// Returns the file's mtime, in nanoseconds.
std::int64_t ranges_stat(int fd, const RangesState* state) {
  const std::uint64_t least = state->blocks_finished * ranges_block;
  struct stat status{};
  {
    Call call("ranges fstat");
    must(fstat(fd, &status) == 0, "fstat");
  }
  const std::uint64_t most = state->blocks_issued * ranges_block;
  const auto size = static_cast<std::uint64_t>(status.st_size);
  ++shared->checks;
  if (size < least || size > most) {
    violation("ranges: the size is %lu, should be %lu to %lu", size, least, most);
  }
  return status.st_mtim.tv_sec * std::int64_t{1'000'000'000} + status.st_mtim.tv_nsec;
}

void ranges_visitor(const std::string& name, const RangesState* state) {
  const int fds[] = {open_file(directories[0] + name, O_RDWR),
                     open_file(directories[1] + name, O_RDWR)};
  std::int64_t last_mtime = 0;
  std::uint64_t writes_at_last_stat = 0;
  for (; !stopping(); usleep(static_cast<useconds_t>(below(400'000)))) {
    const int fd = fds[below(2)];
    const std::uint64_t kind = below(6), end = state->blocks_issued;
    if (kind < 2) {
      ranges_read(fd, state, below(end));
    } else if (kind < 4) {
      ranges_read(fd, state, std::min(end - below(2), ranges_blocks_max - 1));
    } else if (kind == 4) {
      ranges_load(fd, state, below(ranges_fixed_blocks));
    } else {
      // Each writer may have been in the middle of one write. Any further one has begun since.
      const bool was_written = state->writes_finished > writes_at_last_stat + ranges_parts;
      const std::int64_t mtime = ranges_stat(fd, state);
      if (was_written && mtime <= last_mtime) violation("ranges: writes have left the mtime alone");
      last_mtime = mtime;
      writes_at_last_stat = state->writes_finished;
    }
  }
}

}  // namespace

void add_ranges() {
  auto* state = share<RangesState>();
  const std::string name = "/ranges";
  const int made = open_file(directories[0] + name, O_RDWR | O_CREAT | O_TRUNC);
  for (std::uint64_t block = 0; block < ranges_fixed_blocks; ++block) {
    ranges_write(made, state, block);
  }
  must(fsync(made) == 0, "fsync");
  close(made);
  state->blocks_issued = state->blocks_finished = ranges_fixed_blocks;
  for (std::uint64_t part = 0; part < ranges_parts; ++part) {
    // The parts of one mount are adjacent, as a mount clings to all bytes among which it writes.
    const std::string path = directories[2 * part / ranges_parts] + name;
    add("ranges.writer", [=] { ranges_writer(path, state, part); });
  }
  add("ranges.visitor", [=] { ranges_visitor(name, state); });
  final_checks.push_back([=] {
    for (const std::string& directory : directories) {
      const int fd = open_file(directory + name, O_RDONLY);
      ranges_stat(fd, state);
      for (std::uint64_t block = 0; block < state->blocks_issued; ++block) {
        ranges_read(fd, state, block);
      }
      close(fd);
    }
  });
}

}  // namespace plumeria::stress
