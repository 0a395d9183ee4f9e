// What `plumeria locks` and `plumeria who NAME` print. These functions do no I/O.
#pragma once

#include <string>

#include "programs/admin/lock_list.h"

namespace plumeria::cli {

std::string locks_to_text(const admin::LockList& report);
// The wait chain of one lock: its holders, its waiters in order, and recursively the locks that the
// holders wait for.
std::string chain_to_text(const admin::LockList& report, const std::string& table,
                          const std::string& name);
// The report with only the locks of that chain, the named one first.
admin::LockList chain_in(const admin::LockList& report, const std::string& table,
                         const std::string& name);

}  // namespace plumeria::cli
