// Reads a store of any kind without a lease: its snapshots at any time, and the store itself while
// nobody uses it.
//
// Ownership  A reader borrows the Runtime that it was made with, and is destroyed only when the
//            runtime's executor runs no more.
// Threads    Every call comes from the runtime's executor.
#pragma once

#include <memory>
#include <nlohmann/json.hpp>
#include <string>

#include "access/runtime.h"
#include "access/served/contact.h"
#include "cli/admin/snapshot_place.h"
#include "disk/disk.h"
#include "lock/store_history.h"

namespace plumeria::cli {

class StoreReader {
 public:
  virtual ~StoreReader() = default;
  // Waits until the disk can be read, at most for `timeout`. `tell` must outlive the task. All
  // other calls require that it has succeeded.
  virtual Task<Status> open(Duration timeout, const Tell& tell) = 0;
  virtual Task<void> close() { co_return; }
  virtual disk::VirtualDisk& disk() = 0;

  // Errc::in_use if somebody uses the store, or has done so since the first call. A pool cannot
  // keep others out, so what was read counts only if a call before and a call after it succeed.
  virtual Task<Status> check_unused() = 0;
  // See stores::DirectoryStore::half_damaged().
  virtual std::string half_damaged() const { return {}; }
  // The store position seen so far, if another process serves the disk; otherwise null.
  virtual lock::SeenPosition* seen_position() { return nullptr; }
  // Adds the reader's members to a status report.
  virtual void report_to(nlohmann::json&) {}
};

// A reader of snapshots does not depend on the superblock, the view or the leases of the present.
enum class Reads { snapshots, present };

// Opens an unused directory store at once, which may fail with Errc::in_use and the like. Must not
// be called from a task that has waited (cli/store.h).
Result<std::unique_ptr<StoreReader>> make_reader(Runtime& runtime, const SnapshotPlace& place,
                                                 Reads reads = Reads::snapshots);

// Returns an open reader of a store that nobody uses, or Errc::in_use. Runs the executor.
// Requires: `store` came from resolve_store().
Result<std::unique_ptr<StoreReader>> read_unused(Runtime& runtime, const Target& store);

}  // namespace plumeria::cli
