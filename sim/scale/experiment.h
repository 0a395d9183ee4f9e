// What one run of plumeria-scale is asked to do, and what it finds.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>

#include "runtime/base/time.h"
#include "sim/world/hardware.h"

namespace plumeria::sim::scale {

constexpr std::uint64_t kibibyte = 1u << 10, mebibyte = 1u << 20;

struct Experiment {
  std::uint64_t seed = 1;
  std::size_t mounts = 1;
  HardwareModel hardware;     // Without OSDs the store is served.
  Duration fuse_time = 20us;  // the mean of a request's way from the kernel and back
  Duration lease{};           // 0 for the default of a new store

  // Each of these concerns the workloads that its comment names.
  std::size_t files = 70;         // andrew, recovery, lifecycle
  Duration compile_time = 500ms;  // andrew: for one file
  std::uint64_t file_size = 0;    // read, write, writers, checkpoint: whole MiB; 0: the default
  Duration duration = 2s;         // readers, writers
  bool reads_ahead = true;        // readers
  std::uint64_t shared_size = 0;  // writers: the bytes that all write; 0: each has its own part
  bool sets_size = false;         // checkpoint: one mount sets the size first
  std::size_t dead = 1;           // recovery: at most all
  bool has_lockd = true;          // lifecycle: on a pool; otherwise mounts start all coordinators

  // The simulator keeps all data in memory, so by default more mounts get smaller files.
  std::uint64_t size_of_files() const {
    if (file_size != 0) return file_size;
    return std::clamp<std::uint64_t>(512 / mounts, 1, 32) * mebibyte;
  }
};

struct Figure {
  std::string metric;
  double value = 0;
  std::string unit;
};

inline double in_seconds(Duration duration) { return static_cast<double>(duration.count()) / 1e9; }

}  // namespace plumeria::sim::scale
