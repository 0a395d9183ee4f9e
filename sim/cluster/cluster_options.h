// What a simulated cluster consists of, and how its world behaves.
#pragma once

#include <cstdint>

#include "file_system/fs/journal/journal.h"
#include "file_system/wal/log.h"
#include "node/mount/callers.h"
#include "schema/format/geometry.h"
#include "schema/lock/lease_clock.h"
#include "sim/cluster/kernel/model.h"
#include "sim/world/disk.h"
#include "sim/world/network.h"
#include "sim/world/objects.h"
#include "sim/world/world.h"

namespace plumeria::sim {

enum class StoreKind {
  disk,  // behind one server (sim/cluster/backends/disk_backend.h)
  pool,  // which every process reaches directly (sim/cluster/backends/pool_backend.h)
};

struct ClusterOptions {
  std::uint64_t seed = 1;
  StoreKind store = StoreKind::disk;
  std::size_t mounts = 2;
  std::size_t read_only_mounts = 0;         // the last of them have read-only certificates
  std::size_t mounts_without_transfer = 0;  // the first of them lack that feature
  bool embedded = false;                    // one node with everything; mounts is 1. Not on a pool.
  // Processes of `plumeria lockd`: beside the server, or the permanent candidates of a pool.
  std::size_t lock_servers = 0;
  Duration lease = 2s;
  Duration silence_limit = lock::silence_limit_default;
  std::uint64_t log_size = wal::log_size_min;
  format::Geometry geometry;
  std::uint64_t cache_size = 16ull << 20;
  double trim_log_above = wal::trim_above_default;
  bool discards_eagerly = false;
  Duration write_back_interval = 500ms;
  // Whether to check the locks of all mounts at each grant, which is slow with many mounts.
  bool checks_locks = true;
  bool syncs_names = false;           // -o dirsync
  bool syncs_close = false;           // -o syncclose
  bool fails_after_loss = false;      // -o onloss=fail
  mount::Callers* callers = nullptr;  // of the first mount; outlives the cluster
  bool has_quotas = false;            // Workloads may meet files that count for a quota.
  // Each mount has a journal that outlives its processes. Without one, the crash of a process
  // stands for the death of its machine.
  bool has_journal = false;
  std::size_t journal_size = fs::Journal::size_default;
  std::size_t journal_memory_max = SIZE_MAX;  // No more of its bytes can be allocated.
  std::uint64_t event_budget = 50'000'000;
  SimulationOptions simulation;  // its seed and event budget are those above
  NetworkOptions network;
  DiskOptions disk;
  PoolOptions pool;
  KernelOptions kernel;
};

}  // namespace plumeria::sim
