// For unit tests: a simulation of one machine with a fast disk. Its clock has no skew, its
// callbacks take no time, and most calls of the disk take a few microseconds.
//
// Ownership  Outlives the objects under test, and each scope that is passed to start().
// Errors     A task that does not end fails the simulation (Simulation::run()).
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "sim/world/disk.h"
#include "sim/world/world.h"

namespace plumeria::sim {

class TestMachine {
 public:
  // The leases from 1 to this one are admitted from the start.
  static constexpr std::uint64_t last_admitted = 9;

  explicit TestMachine(std::uint64_t seed = 1, DiskImage image = {})
      : simulation({.seed = seed, .callback_cost_max = {}}) {
    medium.set_image(std::move(image));
    for (std::uint64_t lease = 1; lease <= last_admitted; ++lease) {
      CHECK(wait_for(disk.admit(LeaseNumber{lease})).has_value());
    }
  }

  template <class T>
  T wait_for(Task<T> task) {
    return simulation.run(node, std::move(task));
  }
  // Starts a task at once. Its result appears at the pointer.
  template <class T>
  static std::shared_ptr<std::optional<T>> start(TaskScope& scope, Task<T> task) {
    auto result = std::make_shared<std::optional<T>>();
    scope.spawn(keep(std::move(task), result));
    return result;
  }

  // What a power cut at this moment might leave. Each call draws anew, and the machine runs on.
  DiskImage after_power_cut() {
    SimDisk copy(simulation, {}, "copy " + std::to_string(++copies_));
    copy.become_copy_after_power_cut(medium);
    return copy.image();
  }

  Simulation simulation;
  Node& node = simulation.add_node("machine", Skew{});
  const World world = node.world();
  SimDisk medium{
      simulation,
      {.read_time_max = 9us, .write_time_max = 3us, .flush_time_min = 1us, .flush_time_max = 4us}};
  const std::unique_ptr<disk::VirtualDisk> handle = medium.open(node);
  disk::VirtualDisk& disk = *handle;

 private:
  template <class T>
  static Task<void> keep(Task<T> task, std::shared_ptr<std::optional<T>> result) {
    result->emplace(co_await task);
  }

  std::uint64_t copies_ = 0;
};

}  // namespace plumeria::sim
