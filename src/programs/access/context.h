// What a process needs in order to reach stores: its identities, its timeouts, and a function that
// tells the user why it waits. It is a plain value, which the command line fills in. Its paths are
// absolute, because a daemon works in /.
#pragma once

#include <string>
#include <string_view>

#include "programs/access/identity.h"
#include "runtime/base/time.h"
#include "schema/lock/store_history.h"
#include "virtual_disk/store/rados/rados_store.h"

namespace plumeria::access {

struct Context {
  void set_timeout(Duration timeout) { server_timeout = ceph.timeout = timeout; }

  MachineIdentity identity;
  Duration server_timeout = 30s;
  stores::CephOptions ceph;
  std::string data_pool;  // for a store that is made on a pool; may be empty
  // A server refuses this process if its store has gone back behind this position.
  lock::StorePosition known_position;
  Tell tell = [](std::string_view) {};
};

}  // namespace plumeria::access
