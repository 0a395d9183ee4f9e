// Reads the accounts of all quotas straight from the disk, without a lock or a lease. An account is
// the block that holds the limit of one tree, and what it has granted (format/quota.h).
//
// The result may be slightly out of date, because a change of an account goes to a mount's log
// first. The mount normally writes the account in place within a second.
//
// Threads  The executor's.
#pragma once

#include <map>

#include "schema/format/quota.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::fs {

using StoredAccounts = std::map<format::QuotaId, format::Account>;

// Returns the accounts that are in use; vacant and damaged ones are left out. Errors of the disk
// are passed on. `is_stopped` may be null. Otherwise it must outlive the task, and once it is true
// the task makes no further call of the disk and fails with Errc::shut_down.
Task<Result<StoredAccounts>> read_stored_accounts(disk::VirtualDisk& disk,
                                                  const bool* is_stopped = nullptr);

}  // namespace plumeria::fs
