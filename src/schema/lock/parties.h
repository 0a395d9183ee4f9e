// Who holds one lock of the file system and who waits for it, as a lock server sees that at one
// moment. A plain value.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <vector>

#include "runtime/base/time.h"
#include "schema/lock/file_locks.h"
#include "schema/lock/lease.h"
#include "schema/lock/name.h"

namespace plumeria::lock {

struct Parties {
  static constexpr std::size_t listed_max = 64;  // in each list

  struct Mount {
    LeaseNumber lease{};
    Mode mode = Mode::none;
    // For how long it has held or waited; nothing if an earlier server granted the lock.
    std::optional<Duration> since;
  };
  struct Owner {
    LeaseNumber lease{};
    FileLock lock;
  };

  std::string server;  // the address of the server that has the lock; empty: the coordinator
  bool is_rebuilding = false;           // The lists may lack somebody.
  std::vector<Mount> holders, waiters;  // waiters in order of arrival
  // The flock and fcntl locks of the inode. Only the coordinator knows them.
  std::vector<Owner> file_holders, file_waiters;
  // The mount that has the file's delegation, if any. Its locks and calls are not in these lists.
  LeaseNumber delegate{};
};

}  // namespace plumeria::lock
