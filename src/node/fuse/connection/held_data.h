// Bounds the memory that each user's unanswered reads and writes occupy in the daemon. A user can
// have any number of them, and none of that user's own resource limits covers the daemon's memory.
//
// A direct READ waits until its user is below the bound, before it gets a buffer. The data of a
// WRITE arrive with the request. So those of a direct WRITE beyond the bound wait in the SpillFile.
//
// A WRITE through a cached handle counts against its user too, but never waits. READs that fill the
// page cache do not count, except in .snapshots, and neither do write-backs of mappings.
//
// Ownership  Borrows the executor. Must outlive every Share that it has returned.
// Threads    The executor's.
#pragma once

#include <cstdint>
#include <map>
#include <utility>

#include "runtime/base/coro/async.h"

namespace plumeria::fuse {

class HeldData {
 public:
  // The bounds, in bytes. One user's WRITEs may hold `written_by_user_max`. While those of all
  // users together exceed `written_max`, each user may hold only `written_min`.
  static constexpr std::uint64_t written_by_user_max = 256u << 20, written_max = 512u << 20,
                                 written_min = 8u << 20;
  static constexpr std::uint64_t read_by_user_max = 64u << 20;
  // A smaller READ counts as this many bytes, so that the number of READs is bounded too.
  static constexpr std::uint64_t read_min = 64u << 10;
  // The bounds for the number of requests, which apply like those for WRITEs. Asynchronous ones
  // count against the kernel's limit of 65,535 background requests, and must leave room there for
  // the write-backs that a revoke waits for.
  static constexpr std::uint64_t requests_of_user_max = 16384, requests_max = 32768,
                                 requests_min = 32;

  // Stands for the bytes of one request, which count against its user until it is destroyed. It has
  // nothing to do with the share of a quota.
  class Share {
   public:
    Share(HeldData& owner, std::uint32_t uid, std::uint64_t read, std::uint64_t written)
        : owner_(&owner), uid_(uid), read_(read), written_(written) {}
    Share(Share&& other) noexcept
        : owner_(std::exchange(other.owner_, nullptr)),
          uid_(other.uid_),
          read_(other.read_),
          written_(other.written_) {}
    Share& operator=(Share&&) = delete;
    ~Share() {
      if (owner_ != nullptr) owner_->give_back(uid_, read_, written_);
    }

   private:
    HeldData* owner_;
    const std::uint32_t uid_;
    const std::uint64_t read_, written_;
  };

  explicit HeldData(Executor& executor) : executor_(executor) {}

  // Whether a WRITE of this length stays within the bounds. hold_written() counts it in any case.
  bool has_room_to_write(std::uint32_t uid, std::uint64_t bytes) const;
  Share hold_written(std::uint32_t uid, std::uint64_t bytes);
  // Waits until has_room_to_write(), behind that user's earlier WRITEs that wait.
  Task<Share> wait_to_write(std::uint32_t uid, std::uint64_t bytes);
  bool has_room_for_request(std::uint32_t uid) const;
  // Waits until the user has room for this READ, behind that user's earlier ones. Requires: `bytes`
  // is at most read_by_user_max.
  Task<Share> hold_read(std::uint32_t uid, std::uint64_t bytes);

 private:
  struct User {
    explicit User(Executor& executor) : readable(executor, read_by_user_max), waiting(executor) {}
    std::uint64_t requests = 0, written = 0;
    Semaphore readable;  // bytes
    Mutex waiting;       // The first WRITE that waits has it.
  };

  User& add_request(std::uint32_t uid);
  Task<Share> wait_to_read(std::uint32_t uid, std::uint64_t bytes);
  void give_back(std::uint32_t uid, std::uint64_t read, std::uint64_t written);

  Executor& executor_;
  std::map<std::uint32_t, User> users_;
  std::uint64_t requests_ = 0, written_ = 0;
  Event given_back_{executor_};
};

}  // namespace plumeria::fuse
