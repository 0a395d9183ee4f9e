// One process's connection to a store on a pool: its disk, its superblock and its secrets.
//
// Timeout    The disk waits for as long as the pool does not answer, but a command that starts must
//            not. So each call of this class fails with Errc::unavailable after the timeout. Calls
//            of disk() have none.
// Ownership  Borrows the runtime. What has timed out may still be in flight, so the object is
//            destroyed only when the executor runs no more.
// Threads    Every call comes from the runtime's executor.
// Errors     Each message names the store.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "access/runtime.h"
#include "base/coro/async.h"
#include "disk/object/object_disk.h"
#include "format/superblock.h"
#include "fsck/repair/store_claim.h"
#include "lock/view.h"
#include "os/net/certificates.h"
#include "store/rados/rados_store.h"

namespace plumeria::cli {

class PoolStore {
 public:
  // Requires: `url` is the text of a Target of the kind `pool`.
  PoolStore(Runtime& runtime, std::string url, Duration timeout);

  // Opens the disk and reads the superblock.
  Task<Status> open();
  // Opens only the disk, which an interrupted mkfs may have left without a superblock.
  Task<Status> open_disk();
  // Makes an empty disk with a new secret, and opens it. Writes nothing if the name is taken
  // (Errc::exist), or if the user could not mount the store (Errc::access). The timeout ends once
  // the whole pool has answered, because the search for objects of that name may take long.
  Task<Status> create();
  // Waits briefly for the disk's work to end. Nothing is lost if it does not, because all writes
  // are durable when they are acknowledged. Does nothing unless the disk is open.
  Task<void> close();
  // Closes the disk and calls ObjectDisk::finish_removal(), however long that takes.
  Task<Status> finish_removal();
  // What the certificate authorities come from (access/pool/pool_trust.h).
  struct Secrets {
    std::string of_store;                           // Whoever may read the store knows it.
    std::optional<os::Authority> shared_authority;  // instead, in a store that awaits its upgrade
    stores::CephKey key;
  };
  Task<Result<Secrets>> secrets();
  // Gives the store a secret in place of its shared authority. It can be repeated if it was
  // interrupted. Requires: the disk is open, and nobody uses the store.
  Task<Status> upgrade();

  bool is_open() const { return is_open_; }

  // The rest requires that the disk is open.
  disk::ObjectDisk& disk() { return *disk_; }
  const format::Superblock& superblock() const { return superblock_; }  // Requires: open().
  Duration lease_duration() const;                                      // Requires: open().

  // Errc::access unless the user has the capabilities that a coordinator needs.
  Task<Status> check_may_coordinate();
  Task<Status> check_not_half_restored();
  // A store that was never used has an empty view.
  Task<Result<lock::View>> read_view();
  // Errc::in_use if somebody uses the store. See fsck::observe_use() for how long that takes.
  Task<Result<fsck::StoreUse>> observe_unused();

  const std::string& url() const { return url_; }
  Duration timeout() const { return timeout_; }
  // Puts the name of the store before the message, unless it is there.
  Error named(Error error) const;

  // Returns the result of `task`, or Errc::unavailable after `timeout`. The task then goes on.
  template <class T>
  Task<Result<T>> within(Duration timeout, Task<Result<T>> task);

 private:
  using Connection = std::unique_ptr<disk::ObjectStore>;
  Task<Result<Connection>> connect(bool encrypts);
  Task<Status> make_disk(Connection connection);
  Task<Result<Secrets>> read_secrets(Connection connection);
  Task<Status> replace_authority(Connection connection);
  Error no_answer(Duration timeout) const;

  Runtime& runtime_;
  const std::string url_;
  const Duration timeout_;
  std::unique_ptr<disk::ObjectDisk> disk_;
  bool is_open_ = false;
  format::Superblock superblock_;
  TaskScope waited_for_;  // after the disk, which its tasks use
};

template <class T>
Task<Result<T>> PoolStore::within(Duration timeout, Task<Result<T>> task) {
  struct Race {
    static Task<void> run(Task<Result<T>> runner, Promise<Result<T>> first) {
      Result<T> result = co_await runner;
      if (!first.is_set()) first.set(std::move(result));
    }
  };
  const Promise<Result<T>> promise(runtime_.executor);
  const TimerId timer =
      runtime_.executor.at(runtime_.executor.now() + timeout, [this, promise, timeout] {
        if (!promise.is_set()) promise.set(fail(no_answer(timeout)));
      });
  waited_for_.spawn(Race::run(std::move(task), promise));
  Future<Result<T>> future = promise.future();
  Result<T> result = co_await future;
  runtime_.executor.cancel(timer);
  co_return result;
}

// Succeeds when `task` has ended, so that it can be passed to PoolStore::within().
inline Task<Status> with_status(Task<void> task) {
  co_await task;
  co_return Status();
}

// How long a process that ends waits for a pool that does not answer.
constexpr Duration pool_close_timeout = 3s;

}  // namespace plumeria::cli
