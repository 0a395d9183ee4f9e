// A listing of the locks of programs, which are the named locks of `plumeria lock`
// (schema/lock/program_name.h). File locks and the file system's own locks are not in it.
//
// A lock server answers with one *page* of its locks at a time. A LockList is either one such page,
// or all pages of all servers together, which is what `plumeria locks --json` prints. These are
// plain values.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "lock_service/lockd/table/listing.h"
#include "runtime/json/json.h"
#include "schema/lock/lease.h"
#include "schema/lock/name.h"

namespace plumeria::admin {

// A client that holds a lock or waits for it.
struct ListedParty {
  lock::LeaseNumber lease{};
  lock::Mode mode = lock::Mode::none;
  // The first and the last byte, as in "0-99", or "100-" up to the end. It is empty for the lock as
  // a whole.
  std::string range;
  // The label of the lease. A page has none; observe::gather_locks() adds it.
  std::optional<std::string> label;
  // Set only for a holder: whether the server has asked it to release or downgrade the lock.
  std::optional<bool> is_asked;
  // The fence number of a holder's grant. It is 0 for a waiter, and if an earlier server granted
  // the lock.
  std::uint64_t fence = 0;
  // For how long a holder has held the lock (absent if `fence` is 0), or a waiter has waited.
  std::optional<std::int64_t> held_ms, waits_ms;
  void json_fields(json::Coder coder);
};

struct ListedLock {
  std::string table, name;
  std::vector<ListedParty> holders, waiters;
  bool is_continued = false;  // Its first parties were on the page before.
  void json_fields(json::Coder coder);
};

struct LockList {
  struct Place : lockd::ListPlace {
    void json_fields(json::Coder coder);
  };

  std::vector<ListedLock> locks;
  // Where the next page begins. It is absent on the last page, and in a whole listing.
  std::optional<Place> next;
  bool is_incomplete = false;  // A server was rebuilding its state, or locks moved meanwhile.
  void json_fields(json::Coder coder);
};

LockList list_of(const lockd::ListPage& page);

}  // namespace plumeria::admin
