// Recognizes sequential readers, and decides what to read ahead for them. It does no I/O.
//
// A *stream* begins with a read that has to ask the disk, and goes on with each read that continues
// where the last one ended. A file can have several. The *window* is how far the requests to the
// disk are ahead of the stream. It grows with what the stream has read, so a short stream wastes
// little. It starts small again if a read finds that its data were evicted before their use.
//
// A revoke that throws unread data away closes the file's window, because reading ahead beside a
// writer only loads the disk (Frangipani, figure 8). The window opens again when
// pause_after_revoke has passed without such a revoke.
//
// Memory     The streams_max streams that were used last, and as many files with a closed window.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "file_system/cache/file_range.h"
#include "runtime/base/time.h"

namespace plumeria::cache {

class ReadAhead {
 public:
  static constexpr std::size_t streams_max = 64;
  // In bytes. A window is filled by at least two requests, so that one is always in flight.
  static constexpr std::uint64_t window_min = 32u << 10, request_max = 1u << 20;
  static constexpr Duration pause_after_revoke = 1s;

  struct Read {
    FileRange range;  // not empty, and within the file
    std::uint64_t file_size = 0;
    bool is_miss = false;  // its data are neither in memory nor on their way
    TimePoint now{};
    // The read is part of the kernel's own, enlarged read-ahead. Several of those in a row may come
    // from a single page fault, so nothing is read ahead until the stream is 4 MiB long. The
    // requests are then aligned with the reads that the kernel will send.
    bool is_speculative = false;
  };
  // Notes the read, and returns the ranges to request from the disk now, in order. `window_max`
  // limits the window, in bytes. If it is less than window_min, there are no ranges.
  std::vector<FileRange> follow(const Read& read, std::uint64_t window_max);
  // Ends the streams of the file.
  void forget(std::uint64_t file);
  // Another mount takes the lock of these bytes. To be called before forget().
  void revoked(TimePoint now, FileRange lost);

 private:
  struct Stream {
    std::uint64_t file = 0;
    std::uint64_t position = 0;   // the furthest end of a read
    std::uint64_t requested = 0;  // the end of what has been read ahead
    std::uint64_t length = 0;     // the bytes that it has read since its window was last reset

    bool is_continued_by(FileRange range) const;
    std::vector<FileRange> fill_window(const Read& read, std::uint64_t window_max);
  };

  struct Pause {
    std::uint64_t file = 0;
    TimePoint until{};
  };

  bool is_paused(TimePoint now, std::uint64_t file) const;

  std::vector<Stream> streams_;  // the least recently used first
  std::vector<Pause> pauses_;    // the first to end first
};

}  // namespace plumeria::cache
