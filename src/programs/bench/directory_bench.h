// Benchmarks a directory of any file system with plain POSIX calls: `plumeria bench`.
//
// It works in a new subdirectory, which it removes at the end, even after an error. Each thread has
// its own files and directories, and all threads run the same step at the same time. Caches are not
// dropped, so reads are warm.
//
// Threads     Starts its own threads and waits for them. `watch` runs on the caller's thread.
// Errors      The first call that fails ends the benchmark, and the message names the file.
//             Errc::interrupted if `watch` returned false.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "runtime/base/result.h"

namespace plumeria::bench {

struct BenchPlan {
  std::string directory;
  std::uint64_t threads = 1;
  std::uint64_t files = 4000;       // of all threads together
  std::uint64_t size = 256u << 20;  // bytes of the large files of all threads together
};

struct Figure {
  std::string group, name;
  std::string unit;         // of what is counted: "operations", "entries" or "MiB"
  double rate = 0;          // units a second, of all threads together
  std::uint64_t calls = 0;  // of all threads together
  double seconds = 0;       // from the first thread's start to the last one's end
  // How long one call took, in microseconds.
  double median_us = 0, p99_us = 0, max_us = 0;
};

struct BenchProgress {
  std::string group, name;
  std::uint64_t done = 0, all = 0;  // calls; `all` is 0 if it is not known
};
// Called about ten times a second, also while the file system hangs; false ends the benchmark.
using BenchWatch = std::function<bool(const BenchProgress&)>;

// Figures in the order in which they were taken.
Result<std::vector<Figure>> bench_directory(const BenchPlan& plan, const BenchWatch& watch);

}  // namespace plumeria::bench
