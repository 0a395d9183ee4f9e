// The accounts of all quotas as the disk has them, read without a lock or a lease. A mount writes
// a changed account in place within a second.
#pragma once

#include <map>

#include "schema/format/quota.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::fs {

using StoredAccounts = std::map<format::QuotaId, format::Account>;

// Leaves out vacant and damaged accounts. The errors are those of the disk. Once `*is_stopped` is
// true, it makes no further call of the disk, and fails with Errc::shut_down.
Task<Result<StoredAccounts>> read_stored_accounts(disk::VirtualDisk& disk,
                                                  const bool* is_stopped = nullptr);

}  // namespace plumeria::fs
