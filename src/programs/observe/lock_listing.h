// Gathers the locks of programs from all pages of all lock servers, for `plumeria locks` and `who`.
//
// Threads  Blocks. It waits a few seconds for a change of lock servers to finish.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "programs/admin/inquiry.h"
#include "programs/admin/lock_list.h"

namespace plumeria::observe {

struct LockChoice {
  std::string table;                      // empty: all
  std::optional<std::uint64_t> chain_of;  // as in lockd::ListQuestion
};

// The locks are sorted by table and name, and each holder and waiter has a label.
Result<admin::LockList> gather_locks(admin::Inquiry& inquiry, const LockChoice& choice);

}  // namespace plumeria::observe
