// The object `control` of a disk on a pool: named values that are read and compared-and-swapped
// together (docs/reference/format.md, "Store on a pool").
//
// One of the values is the *label* of the store, which has its format, its random identity and its
// data pool. The *removal mark* is a label with identity 0, which says that the store is being
// removed.
//
// Invariant  Every value has a checksum, and every call verifies that the object still belongs to
//            the store that was opened. A store that was removed and made again is another one.
// Ownership  Borrows the instance.
// Errors     Errc::not_a_store: the store has been removed. Errc::corrupt: a value is damaged.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "virtual_disk/disk/object/object_store.h"

namespace plumeria::disk::object {

// One compare-and-swap: if all keys of `expected` have their values, those of `desired` get theirs.
struct ControlUpdate {
  using Values = std::map<std::string, std::optional<Bytes>>;  // Nothing stands for no such key.

  Values expected;
  Values desired;
  // Only the update that makes a snapshot needs one: it has the object cloned.
  SnapshotContext context;
};

// The value of `key`, if there is one.
std::optional<Bytes> value_in(const ObjectKeys& values, const std::string& key);

// What the label says of a store's data pool.
struct DataPoolRecord {
  PoolId id{};
  std::uint64_t owner = 0;  // marks the namespace there as this store's (store_lifetime.h)
};

class ControlObject {
 public:
  // Makes the object, with `values`. Errc::exist if it exists. `name` is what messages call the
  // store. The label records the data pool that `store` uses.
  static Task<Result<ControlObject>> create(ObjectStore& store, std::string name,
                                            std::uint64_t identity, ObjectKeys values);
  // Errc::not_a_store, Errc::version or Errc::corrupt if there is no usable store. Makes `store`
  // use the data pool of the label.
  static Task<Result<ControlObject>> open(ObjectStore& store, std::string name);
  // Returns the update that sets the removal mark. Once it is applied, open() fails, and so do the
  // calls on every ControlObject that was opened before.
  ControlUpdate removal_mark() const;
  // Opens a store that has the removal mark. It sets the mark if the label is damaged or the data
  // pool is gone, since nobody can use such a store. Errc::in_use if open() would succeed.
  static Task<Result<ControlObject>> open_for_removal(ObjectStore& store, std::string name);

  ObjectStore& store() const { return *store_; }
  const std::string& store_name() const { return name_; }
  const std::optional<DataPoolRecord>& data_pool() const { return data_pool_; }

  // Returns those of `keys` that exist.
  Task<Result<ObjectKeys>> read(std::vector<std::string> keys,
                                PoolSnapshot snapshot = PoolSnapshot::head) const;
  Task<Result<std::optional<Bytes>>> read_one(std::string key) const;
  // Returns the keys that begin with `prefix`. It misses none that exists throughout the call.
  Task<Result<std::vector<std::string>>> list(std::string prefix) const;
  // Returns false, and changes nothing, if a value is not as expected. The next read() tells why.
  // Works on a full pool.
  Task<Result<bool>> update(ControlUpdate update) const;

  // Removes the object. Errc::not_a_store if somebody else has done that.
  Task<Status> remove() const;

  // The error for a value that makes no sense.
  std::unexpected<Error> damaged(const std::string& key) const;

 private:
  ControlObject(ObjectStore& store, std::string name, Bytes label)
      : store_(&store), name_(std::move(name)), label_(std::move(label)) {}
  static Task<Result<ControlObject>> find(ObjectStore& store, std::string name);
  Status decode_label();
  Task<Status> attach_data_pool() const;
  Task<Result<ObjectContent>> ask(ObjectRead question) const;

  ObjectStore* store_;
  std::string name_;
  Bytes label_;  // the value that identifies the store, as it is stored
  std::optional<DataPoolRecord> data_pool_;
};

}  // namespace plumeria::disk::object
