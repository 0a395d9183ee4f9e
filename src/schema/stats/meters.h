// What a mount notes while it answers calls, from which its figures are made later. Nothing here
// does I/O or reads a clock.
//
// Cost       CallMeter::finished() runs for every call. It neither allocates nor searches.
// Threads    The executor's.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <tuple>
#include <vector>

#include "runtime/base/time.h"
#include "schema/lock/file_locks.h"
#include "schema/stats/activity.h"
#include "schema/stats/contention.h"

namespace plumeria::stats {

// One request of the kernel. `thread` is the id of the calling thread, or 0 if the kernel names
// none. `since` is when the request arrived.
struct Call {
  Operation operation = Operation::other;
  std::uint32_t thread = 0, uid = 0;
  std::uint64_t inode = 0;  // the directory, for an operation on a name
  TimePoint since{};
};

enum class Outcome : std::uint8_t { ok, io_error, no_space, other_error };

class CallMeter {
 public:
  // `bytes` is what a read or a write has transferred.
  void finished(const Call& call, TimePoint now, Outcome outcome, std::uint64_t bytes);

  const Activity& activity() const { return activity_; }
  // The last successful call that did more than look at the inode's name or attributes. Calls on
  // other inodes may displace it.
  std::optional<Call> last_use(std::uint64_t inode) const;

 private:
  static constexpr std::size_t uses_max = 1024;

  Activity activity_;
  std::vector<Call> last_uses_ = std::vector<Call>(uses_max);  // by inode number modulo the size
};

// Which process has taken each flock or fcntl lock, and when. The lock server knows neither the
// user nor, after a change of coordinator, the time.
class FileLockOwners {
 public:
  struct Owner {
    std::uint32_t pid = 0, uid = 0;
    TimePoint since{};  // It has held some lock on the file ever since.
    std::vector<lock::FileLock> held;
  };
  using Key = std::tuple<std::uint64_t, bool, std::uint64_t>;  // inode, is_flock, owner

  // A call has set or removed this lock.
  void changed(TimePoint now, const lock::FileLock& lock, std::uint32_t uid);
  // The owner has no locks of that kind on the file any more.
  void dropped(const Key& key);
  // ranges_of() returns how many ranges the user has locked, in all files. owners_of() returns how
  // many of the user's lock owners have locks on one file.
  std::size_t ranges_of(std::uint32_t uid) const;
  std::size_t owners_of(std::uint64_t inode, std::uint32_t uid) const;
  std::size_t ranges() const { return ranges_; }  // of all users
  const std::map<Key, Owner>& all() const { return owners_; }

 private:
  std::map<Key, Owner> owners_;
  std::map<std::uint32_t, std::size_t> ranges_by_user_;
  std::size_t ranges_ = 0;
  // The key is the inode and the user.
  std::map<std::pair<std::uint64_t, std::uint32_t>, std::size_t> owners_by_file_;
};

struct Meters {
  CallMeter calls;
  FileLockOwners file_locks;
  Contention contention;
};

}  // namespace plumeria::stats
