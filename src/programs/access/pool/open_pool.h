// One process's connection to a store on a pool: its disk, its superblock and its secrets.
//
// Timeout    The disk waits for as long as the pool does not answer, but a command that starts must
//            not. So the calls of this class fail with Errc::unavailable if the pool is silent for
//            timeout(). Calls of disk() have no timeout, nor has the creation of a store once the
//            pool has answered.
// Ownership  Borrows the runtime. What has timed out may still be in flight, so the object is
//            destroyed only when the executor runs no more.
// Threads    As for any OpenStore.
// Errors     Each message names the store.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "file_system/fsck/repair/store_claim.h"
#include "node/serve/store_options.h"
#include "programs/access/context.h"
#include "programs/access/open_store.h"
#include "programs/access/runtime.h"
#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/async.h"
#include "runtime/os/net/certificates.h"
#include "schema/format/superblock.h"
#include "schema/lock/view.h"
#include "virtual_disk/disk/object/object_disk.h"
#include "virtual_disk/disk/object/object_store.h"
#include "virtual_disk/store/rados/rados_store.h"

namespace plumeria::access {

class OpenPool final : public OpenStore {
 public:
  // The secrets from which the certificate authorities are derived (access/pool/pool_trust.h).
  struct Secrets {
    std::string of_store;  // Whoever may read the store knows it.
    stores::CephKey key;
  };

  // Requires: `url` is a valid rados://POOL/NAME, as locate() returns it in Location::name.
  OpenPool(Runtime& runtime, std::string url, Purpose purpose, Context context)
      : OpenStore(runtime, std::move(url), purpose), context_(std::move(context)) {}

  // Waits briefly for the disk's work to end, and never fails. Nothing is lost if the work goes on,
  // because all writes are durable when they are acknowledged.
  Task<Status> close(bool has_failed) override;
  disk::ObjectDisk& disk() override { return *disk_; }
  Status check_unused() override;
  // Errc::access unless the user has the capabilities that a coordinator needs.
  Status check_rights() override;
  Result<bool> replace_shared_authority() override;

  Duration timeout() const { return context_.ceph.timeout; }
  Duration lease_duration() const { return serve::options_for(superblock()).lease_duration; }
  Result<lock::View> read_view() override;
  // Errc::in_use if somebody uses the store. See fsck::observe_use() for how long that takes.
  Result<fsck::StoreUse> observe_unused();
  // Reads them over an encrypted connection of its own. Errc::corrupt: the store has no secret.
  Result<Secrets> secrets();

  // The next four functions serve the removal of a store, and may also be called after open() has
  // failed. disk::ObjectDisk describes is_partly_removed() and finish_removal().
  bool is_open() const { return is_open_; }
  // Errc::access unless the user may take every step of a removal. The store stays as it is.
  Status check_may_remove();
  Result<bool> is_partly_removed();
  Status finish_removal();  // closes the disk first, and has no timeout

  // Both return the result of `task`, or Errc::unavailable if the timeout passes first. The task
  // then goes on in the background. run_in_time() runs the executor, so a task must not call it.
  template <class T>
  Task<Result<T>> within(Duration timeout, Task<Result<T>> task);
  template <class T>
  Result<T> run_in_time(Task<Result<T>> task) {
    return runtime_.run(within(timeout(), std::move(task)));
  }

 private:
  using Connection = std::unique_ptr<disk::ObjectStore>;

  Status attach() override;
  Result<format::Superblock> read_superblock() override;
  Status check_not_half_restored() override;
  Result<Connection> connect(bool encrypts);
  Status open_disk();
  Status create();
  Task<Result<Secrets>> read_secrets(Connection connection);
  Task<Status> write_secret(Connection connection);
  Error no_answer(Duration timeout) const;
  void tell_of_wait() const;

  const Context context_;
  std::unique_ptr<disk::ObjectDisk> disk_;
  bool is_open_ = false;
  std::optional<lock::Epoch> unused_at_;  // Every new coordinator raises the epoch.
  Alarm worth_telling_{runtime_.executor, [this] { tell_of_wait(); }};
  TaskScope waited_for_;  // after the disk, which its tasks use
};

template <class T>
Task<Result<T>> OpenPool::within(Duration timeout, Task<Result<T>> task) {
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

// How long a process that ends waits for a pool that does not answer.
constexpr Duration pool_close_timeout = 3s;

}  // namespace plumeria::access
