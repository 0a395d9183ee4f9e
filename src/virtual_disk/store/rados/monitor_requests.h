// What a store asks of Ceph's monitors.
//
// Threads    Every function blocks, for as long as the monitors are away.
#pragma once

#include <string>
#include <vector>

#include "runtime/base/result.h"
#include "virtual_disk/disk/disk.h"
#include "virtual_disk/store/rados/ceph_client.h"

namespace plumeria::stores {

// Errc::no_entry if the pool does not exist, and Errc::not_supported if it cannot hold a store.
Status check_pool(CephClient& client);
// Errc::no_entry if there is no pool of that name.
Result<disk::PoolId> ask_pool_id(CephClient& client, const std::string& name);
// Has the errors of disk::ObjectStore::use_data_pool().
Result<DataPool> check_data_pool(CephClient& client, disk::PoolId id);
// See disk::ObjectStore::usage().
Result<disk::Usage> ask_usage(CephClient& client);
// See disk::ObjectStore::blocklist().
Status add_to_blocklist(CephClient& client, const std::string& address);
// See disk::ObjectStore::not_blocklisted().
Result<std::vector<std::string>> ask_not_blocklisted(CephClient& client,
                                                     std::vector<std::string> addresses);
// Errc::access unless the user may blocklist. Changes nothing.
Status check_may_blocklist(CephClient& client);
// Errc::access unless the user may create and remove snapshots in the pool. Changes nothing.
Status check_may_snapshot(CephClient& client, disk::Pool which);
// A value for mon_host; empty after an error.
std::string ask_monitor_addresses(CephClient& client);
// Names the OSD to which requests for `object` go; empty after an error.
std::string ask_primary_osd(CephClient& client, const disk::ObjectName& object);

// Ceph prints an address with "v1:" or "v2:" in some places. Does not block.
std::string without_protocol(std::string address);

}  // namespace plumeria::stores
