// The accounts of all quotas as the disk has them, read without a lock or a lease. A mount writes
// a changed account in place within a second.
#pragma once

#include <map>

#include "disk/disk.h"
#include "format/quota.h"

namespace plumeria::fs {

using StoredAccounts = std::map<format::QuotaId, format::Account>;

// Leaves out vacant and damaged accounts. The errors are those of the disk.
Task<Result<StoredAccounts>> read_stored_accounts(disk::VirtualDisk& disk);

}  // namespace plumeria::fs
