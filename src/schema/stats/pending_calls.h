// Finds out for which lock each unanswered call waits. A pure function.
//
// The clerk knows which locks it has asked for, but not for which call: to track that would cost
// every call something. So the two lists are matched afterwards, by inode and by time.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "runtime/base/time.h"
#include "schema/lock/name.h"
#include "schema/stats/meters.h"
#include "schema/stats/pending_lock.h"

namespace plumeria::stats {

struct PendingCall {
  std::uint64_t id = 0;  // unique within the mount
  Call call;
  std::string name;  // in the directory `call.inode`; empty if the call is about the inode itself
  // What the name is known to lead to, and the target directory of a rename; 0: none.
  std::uint64_t named_inode = 0, second_directory = 0;
  bool wants_file_lock = false;
};

// Returns one entry for each call. A call waits for the lock of an inode that it names, if that was
// asked for. Otherwise it waits for the first lock that was asked for after it arrived, unless
// another call names that one. For a file lock the result is the lock of its inode.
std::vector<std::optional<lock::LockName>> awaited_locks(std::span<const PendingCall> calls,
                                                         std::span<const PendingLock> locks);

}  // namespace plumeria::stats
