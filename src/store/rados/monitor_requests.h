// What a store asks of Ceph's monitors.
//
// Threads    Every function blocks, for as long as the monitors are away.
#pragma once

#include <string>

#include "base/result.h"
#include "disk/disk.h"
#include "store/rados/ceph_client.h"

namespace plumeria::stores {

// Errc::no_entry if the pool does not exist, and Errc::not_supported if it cannot hold a store.
Status check_pool(CephClient& client);
// See disk::ObjectStore::usage().
Result<disk::Usage> ask_usage(CephClient& client);
// See disk::ObjectStore::blocklist().
Status add_to_blocklist(CephClient& client, const std::string& address);
// Errc::access unless the user may blocklist. Changes nothing.
Status check_may_blocklist(CephClient& client);

}  // namespace plumeria::stores
