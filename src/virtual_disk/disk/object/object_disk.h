// The virtual disk on an object store (docs/design/pool.md). Any number of processes may have the
// same store open, and all keep the contract of disk/disk.h together.
//
// Ownership  Borrows the world. Owns its instances of the object store. It may be destroyed after
//            close(), or when the executor has stopped.
// Threads    Every call comes from the executor.
// Errors     Those of disk/disk.h. No call has a timeout: it waits while the pool does not answer.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/world.h"
#include "virtual_disk/disk/disk.h"
#include "virtual_disk/disk/object/object_store.h"
#include "virtual_disk/disk/write_and_flush.h"

namespace plumeria::disk {

class ObjectDisk : public VirtualDisk, public FlushesWrites {
 public:
  // Makes an empty disk in the namespace, and opens it. `name` is what messages call the store.
  // Errc::exist if the namespace has any object; nothing is written then. The disk keeps the data
  // pool that `store` uses, if any. Errc::not_empty if the namespace there is taken.
  static Task<Result<std::unique_ptr<ObjectDisk>>> create(World world,
                                                          std::unique_ptr<ObjectStore> store,
                                                          std::string name);
  // Writes nothing. Errc::not_a_store, Errc::version or Errc::corrupt if there is no usable disk.
  static Task<Result<std::unique_ptr<ObjectDisk>>> open(World world,
                                                        std::unique_ptr<ObjectStore> store,
                                                        std::string name);
  // The first step of removing the disk: from now on open() fails, and every lease is refused.
  // `claim` is the lease by which the caller keeps all others out; Errc::fenced if it has ended.
  // LeaseNumber::none is for a store that is too damaged to be claimed.
  virtual Task<Status> begin_removal(LeaseNumber claim) = 0;
  // Removes a disk with its snapshots, after begin_removal() or if open() finds it damaged. It can
  // be repeated if it was interrupted. Nothing is removed if the namespace holds a store that can
  // be opened (Errc::in_use), or no store (Errc::not_a_store).
  static Task<Status> finish_removal(World world, ObjectStore& store, std::string name);
  // Whether finish_removal() has work left. Requires: open() has failed with Errc::not_a_store.
  static Task<bool> is_partly_removed(ObjectStore& store, std::string name);

  // Unbinds all leases, and ends the background work. No call may follow.
  virtual Task<Status> close() = 0;

  // Blocklists again the writers of fenced leases whose entries somebody has removed, whichever
  // process has fenced them. Returns their addresses. Only the latest thousand are remembered.
  virtual Task<Result<std::vector<std::string>>> restore_blocklist() = 0;

  // The instance for reads and registers, which no fence blocklists.
  virtual ObjectStore& store() = 0;

  // Settings are small values that need no lease, such as the certificate authorities. Replaces the
  // value if it is `expected`, and returns whether it was. An empty value is none.
  virtual Task<Result<bool>> replace_setting(std::string setting, Bytes expected, Bytes value) = 0;
  // Empty if the setting has no value.
  virtual Task<Result<Bytes>> setting(std::string setting) = 0;
};

}  // namespace plumeria::disk
