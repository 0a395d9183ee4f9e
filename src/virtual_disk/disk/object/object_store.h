// The seam below a store on a pool: one client instance of a RADOS-like object store, confined to
// one namespace. store/rados implements it with librados, and sim/world simulates it.
//
// Objects     An object has a name, sparse bytes, and a sorted map of keys (its omap).
// Pools       The namespace is in the main pool, and may also be in a data pool, whose objects
//             cannot have keys. Without a data pool, Pool::data means the main pool too.
// Atomicity   Each read() and each change() concerns one object, and is atomic.
// Durability  A change is durable, and visible to every instance, when it is acknowledged.
// Order       Requests that are in flight together may take effect in any order.
// Waiting     No read or change has a timeout: it waits while its placement group is down. (A
//             change that had timed out could still land later.) Any number of calls may be in
//             flight.
// Ownership   An instance may be destroyed only when none of its calls is in flight, or when the
//             executor has stopped. Instances are independent of the one that connected them.
// Threads     Every call comes from the executor's thread, and its task completes there.
// Errors      Errc::no_entry   the object does not exist, where the request needs it
//             Errc::exist      it exists, although Existence::absent was required
//             Errc::mismatch   a key or a range of bytes does not have the expected value
//             Errc::fenced     this instance is blocklisted; that refuses reads too
//             Errc::no_space   the pool is full or over its quota
//             Errc::stale      the object has been changed with a higher snapshot sequence
//             Errc::access     a capability is missing; the message names it
//             Errc::io         anything else, but Errc::not_a_store if the pool has been deleted;
//                              a change may have taken effect, but will not do so later
#pragma once

#include <absl/functional/any_invocable.h>

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "runtime/base/bytes.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/time.h"
#include "virtual_disk/disk/disk.h"
#include "virtual_disk/disk/space.h"

namespace plumeria::disk {

enum class Pool : std::uint8_t { main, data };
// A cluster's number for a pool. It outlasts a renaming, and is never used again.
enum class PoolId : std::uint64_t {};

template <class T>
struct PerPool {
  T main{}, data{};
  T& operator[](Pool pool) { return pool == Pool::main ? main : data; }
  const T& operator[](Pool pool) const { return pool == Pool::main ? main : data; }
};

// A plain name stands for an object of the main pool.
struct ObjectName {
  ObjectName(std::string its_name, Pool its_pool = Pool::main)
      : name(std::move(its_name)), pool(its_pool) {}
  ObjectName(const char* its_name) : name(its_name) {}

  std::string name;
  Pool pool = Pool::main;
};

// The id of a self-managed snapshot of one pool. Ids grow, and all its namespaces share them.
enum class PoolSnapshot : std::uint64_t { head = 0 };
// What one snapshot of a store is called in each pool.
using SnapshotIds = PerPool<PoolSnapshot>;

// Tells the OSD which snapshots exist. It clones an object at the first change that lists a
// snapshot above the highest `sequence` of the object's changes so far.
struct SnapshotContext {
  PoolSnapshot sequence{};
  std::vector<PoolSnapshot> snapshots;  // newest first; none above `sequence`
  friend bool operator==(const SnapshotContext&, const SnapshotContext&) = default;
};

using ObjectKeys = std::map<std::string, Bytes>;

// Several questions about one object. With no question it only tests that the object exists.
struct ObjectRead {
  struct KeyRange {
    std::string after;      // exclusive; empty: from the first key
    std::size_t limit = 0;  // > 0
  };
  // A deleted snapshot gives no error: it reads as a missing object, or as a later state.
  PoolSnapshot snapshot{};
  std::optional<Extent> data;  // the bytes to read
  bool size = false;           // whether to ask for the object's size
  std::vector<std::string> keys;
  std::optional<KeyRange> key_range;
  std::vector<Extent> parts;  // further bytes to read, in any order; they may overlap
};

struct ObjectContent {
  Bytes data;                  // shorter than asked for where the object ends
  std::uint64_t size = 0;      // bytes
  ObjectKeys keys;             // those of ObjectRead::keys that exist, and those of the range
  bool has_more_keys = false;  // The range was cut, at its limit or earlier.
  std::vector<Bytes> parts;    // one for each of ObjectRead::parts; each may be short, as `data`
};

// Conditions and steps for one object. Either all steps are applied, in order, or none.
struct ObjectChange {
  // These three create the object if it does not exist.
  struct Create {};
  struct Write {
    std::uint64_t offset = 0;
    SharedBytes data;
  };
  struct SetKeys {
    ObjectKeys keys;
  };
  // Sets a range to zeros. It neither creates nor extends the object. If the range reaches the end
  // of the object, the object may be truncated to the start of the range.
  struct Zero {
    Extent range;
  };
  // Also extends a shorter object. Does not create one.
  struct Truncate {
    std::uint64_t size = 0;
  };
  // These two fail with Errc::no_entry if the object does not exist.
  struct RemoveKeys {
    std::vector<std::string> keys;
  };
  struct Remove {};
  using Step = std::variant<Create, Write, SetKeys, Zero, Truncate, RemoveKeys, Remove>;
  enum class Existence : std::uint8_t { any, present, absent };

  Existence existence = Existence::any;
  ObjectKeys expected;  // A key that is absent equals an empty value. Requires Existence::present.
  std::vector<Step> steps;
  // A condition: the change fails with Errc::mismatch unless the object has these bytes before the
  // steps. Bytes beyond the object's end count as zeros.
  std::vector<Write> expected_bytes;
  SnapshotContext context;
  bool checks_context = false;  // whether to fail with Errc::stale; otherwise the OSD goes on
  // Otherwise only a change that needs no space works on a full pool. One that does need space
  // still waits while its OSD is at the failsafe limit.
  bool even_if_full = false;
};

// The space of a store with a data pool. The pools may share their OSDs, so their figures cannot be
// added. The main pool is often far smaller, and therefore counts only once it is nearly full.
inline Usage usage_of_both(const Usage& main, Usage data) {
  if (main.available == 0 || space_of(main).is_nearly_full()) {
    data.available = std::min(data.available, main.available);
  }
  return data;
}

class ObjectStore {
 public:
  // Receives the message of a notify(), and returns the answer to it.
  using Watcher = absl::AnyInvocable<Task<Bytes>(Bytes message)>;
  // See on_new_address(). `was_blocklisted` is about the former address.
  using Recorder = absl::AnyInvocable<Task<Status>(std::string address, bool was_blocklisted)>;

  virtual ~ObjectStore() = default;

  // Adds a data pool, also for the instances that this one connects afterwards. Waits while the
  // monitors are away. Errc::no_entry: there is no such pool. Errc::not_supported: it is unfit.
  // Requires: the instance has no other data pool, and no call in flight.
  virtual Task<Status> use_data_pool(PoolId id) = 0;
  virtual std::optional<PoolId> data_pool() const = 0;
  // The main pool, followed by the data pool if there is one.
  std::vector<Pool> pools() const {
    return data_pool() ? std::vector{Pool::main, Pool::data} : std::vector{Pool::main};
  }

  virtual Task<Result<ObjectContent>> read(ObjectName object, ObjectRead question) = 0;
  // Returns the parts of `range` that may hold data, in ascending order. The store chooses the
  // granularity, and may report no holes at all.
  virtual Task<Result<std::vector<Extent>>> extents(ObjectName object, Extent range,
                                                    PoolSnapshot snapshot) = 0;
  // Whether the object may have been changed, created or removed between two snapshots, of which
  // `newer` may be the head. It takes one request, which reads none of the object's data.
  virtual Task<Result<bool>> may_differ(ObjectName object, PoolSnapshot older,
                                        PoolSnapshot newer) = 0;
  virtual Task<Status> change(ObjectName object, ObjectChange change) = 0;
  // Returns up to `limit` names of the namespace, in no order. They may include removed objects of
  // which a snapshot has a clone, or had one a moment ago. It scans the whole pool.
  virtual Task<Result<std::vector<std::string>>> list_objects(Pool which, std::size_t limit) = 0;

  // Connects a new instance to the same namespace. It has another address.
  virtual Task<Result<std::unique_ptr<ObjectStore>>> connect_another() = 0;
  // Names this instance for blocklist(). No other instance, past or future, has the same address.
  virtual std::string address() const = 0;
  // An instance gets a new address if it has to connect anew. It calls `recorder` within its next
  // read() or change(), when no change from the former address can land any more. Until `recorder`
  // has succeeded, those two calls fail with its error, and address() is the former one.
  virtual void on_new_address(Recorder recorder) = 0;
  // Blocklists an instance for years, and waits until this instance knows of it. A placement group
  // refuses the victim only once it has learned of the entry, which probe() then ensures. Waits
  // while the monitors are away.
  virtual Task<Status> blocklist(std::string address) = 0;
  // Returns those of `addresses` that have no entry. Waits while the monitors are away.
  virtual Task<Result<std::vector<std::string>>> not_blocklisted(
      std::vector<std::string> addresses) = 0;
  // Reads in every placement group of a pool. Each has then learned of all the blocklist entries
  // that this instance knew of at the call, and has finished the changes that it accepted before.
  virtual Task<Status> probe_pool(Pool which) = 0;
  // Probes each pool, since they need not share any OSD.
  Task<Status> probe() {
    CO_TRY_STATUS(co_await probe_pool(Pool::main));
    if (!data_pool() || planted(Fault::fence_probes_one_pool)) co_return Status();
    co_return co_await probe_pool(Pool::data);
  }

  // Calls `watcher` for each notify() on `object`, which must exist, until unwatch(). An instance
  // has one watch. Notifications may be missed, for example when an OSD restarts.
  virtual Task<Status> watch(std::string object, Watcher watcher) = 0;
  // Returns when no call of the watcher is in progress any more.
  virtual Task<void> unwatch() = 0;
  // Returns the answers that arrive within `timeout`. A missing answer is not an error.
  virtual Task<Result<std::vector<Bytes>>> notify(std::string object, Bytes message,
                                                  Duration timeout) = 0;

  // These two allocate and remove the id of a snapshot. They wait while Ceph's monitors are away.
  // Removing an id twice is not an error.
  virtual Task<Result<PoolSnapshot>> create_snapshot_id(Pool which) = 0;
  virtual Task<Status> remove_snapshot_id(Pool which, PoolSnapshot id) = 0;

  // The capacity and free space of the pool, within its quota; some seconds late. Errc::unavailable
  // if the cluster has no figures, unless the pool is full: both are 0 then. Waits while the
  // monitors are away. See also usage_of_both().
  virtual Task<Result<Usage>> usage() = 0;
};

}  // namespace plumeria::disk
