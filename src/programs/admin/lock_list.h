// The locks of programs as they are listed: one page of a lock server, or all pages of all servers
// together, which is what `plumeria locks --json` prints. These are plain values.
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

struct ListedParty {
  lock::LeaseNumber lease{};
  lock::Mode mode = lock::Mode::none;
  std::string range;                 // empty: the lock as a whole
  std::optional<std::string> label;  // not on a page
  std::optional<bool> is_asked;      // of a holder: whether it is to release the lock
  // A holder has neither fence nor time if an earlier server granted the lock.
  std::uint64_t fence = 0;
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
  std::optional<Place> next;   // of a page that is not the last
  bool is_incomplete = false;  // A server was rebuilding its state, or locks moved meanwhile.
  void json_fields(json::Coder coder);
};

LockList list_of(const lockd::ListPage& page);

}  // namespace plumeria::admin
