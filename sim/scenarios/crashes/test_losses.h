// For tests in which a mount loses something: its lease, its life, or its disk.
#pragma once

#include <string>

#include "runtime/base/check.h"
#include "sim/cluster/cluster.h"

namespace plumeria::sim::losing {

constexpr Duration limit = 100s;

inline Bytes filled(std::size_t size, char value) {
  return Bytes(size, static_cast<std::byte>(value));
}

inline OpenFlags to_write(bool create = false) {
  OpenFlags flags;
  flags.writable = true;
  flags.create = create;
  return flags;
}

inline Task<Status> write_file(Kernel* kernel, std::string path, std::uint64_t offset,
                               Bytes content) {
  CO_TRY(const Descriptor file, co_await kernel->open(path, to_write(true), 0644));
  CO_TRY(const std::uint64_t written, co_await kernel->pwrite(file, offset, std::move(content)));
  CHECK(written > 0);
  CO_TRY_STATUS(co_await kernel->fsync(file));
  co_return co_await kernel->close(file);
}

inline Task<Result<Bytes>> read_file(Kernel* kernel, std::string path, std::uint32_t size) {
  CO_TRY(const Descriptor file, co_await kernel->open(path, OpenFlags{}, 0));
  CO_TRY(Bytes content, co_await kernel->pread(file, 0, size));
  CO_TRY_STATUS(co_await kernel->close(file));
  co_return content;
}

inline ClusterOptions two_mounts() {
  ClusterOptions options;
  options.mounts = 2;
  options.kernel.write_back_max = 1000s;  // Dirty pages of mappings stay in the kernel.
  return options;
}

// The mount `by` changes the root. That ends the lease of each absent mount that has used a path.
inline void want_root(Cluster& cluster, std::size_t by) {
  CHECK(cluster.run(by, cluster.kernel(by).chmod("", 0755)));
}

inline bool has_joined_again(Cluster& cluster, std::size_t mount) {
  const mount::MountStatus status = cluster.mount(mount).status();
  return status.rejoins > 0 && !status.rejoining;
}

}  // namespace plumeria::sim::losing
