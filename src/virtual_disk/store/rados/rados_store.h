// disk::ObjectStore on librados. This directory is the only code that knows Ceph's interface.
//
// Threads    Every call comes from the executor. Each call of librados that blocks has a thread of
//            its own, so one that hangs delays nothing else. None of the threads takes signals.
//            They do not survive fork(2): a daemon forks before it connects.
// Exit       Once a process has begun to connect, exit(3) flushes the streams and ends it without
//            destroying older static objects, which librados's threads may still be using.
// Errors     Each message names the pool, the user or the file concerned, and says what to do.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "runtime/base/coro/task.h"
#include "runtime/base/result.h"
#include "runtime/base/time.h"
#include "runtime/os/file/host_file.h"
#include "runtime/os/loop/real_world.h"
#include "virtual_disk/disk/object/object_store.h"

namespace plumeria::stores {

// rados://POOL/NAME. NAME is the namespace that holds the store.
struct RadosUrl {
  std::string pool, name;
  std::string text() const { return "rados://" + pool + "/" + name; }
};
inline bool is_rados_url(std::string_view text) { return text.starts_with("rados:"); }
// Errc::invalid unless `text` has that form.
Result<RadosUrl> parse_rados_url(std::string_view text);

// How to reach the cluster. What is empty is found as Ceph's own tools find it: by CEPH_CONF,
// CEPH_ARGS and /etc/ceph.
struct CephOptions {
  std::string config;      // path of ceph.conf
  std::string user;        // without "client."
  std::string keyring;     // path
  Duration timeout = 30s;  // for connect_to_pool() and check_may_fence()
  bool encrypts = false;   // Requires encrypted connections, unless the user has no key.
  // From hand_down_access(), or empty. With it the files may be out of date, or gone.
  std::string inherited;
};

// Makes the paths in CEPH_CONF, CEPH_KEYRING and CEPH_ARGS absolute, so that they still hold for a
// daemon, which works in /, and for its children. Call it before any thread is started.
void make_ceph_environment_absolute();

// False in a build without librados, where connect_to_pool() fails with Errc::not_supported.
bool has_librados();

// Connects, and checks that the pool can hold a store and that the user may read it. Writes
// nothing.
// Errors: Errc::unavailable (no answer in time), access (wrong key, missing capability), no_entry
// (no configuration, no such pool), not_supported (erasure-coded, has pool snapshots, of CephFS; or
// librados cannot be loaded).
Task<Result<std::unique_ptr<disk::ObjectStore>>> connect_to_pool(os::RealExecutor& executor,
                                                                 RadosUrl url, CephOptions options);

// ObjectStore::use_data_pool() by name, for a store that is to be made.
// Requires: `store` came from connect_to_pool().
Task<Status> choose_data_pool(disk::ObjectStore& store, std::string name);
// Nothing if it uses no data pool. Requires: `store` came from connect_to_pool().
std::optional<std::string> data_pool_name(const disk::ObjectStore& store);

// Errc::access unless the user may write and make snapshots in each pool and may blocklist, which a
// fence needs. Changes nothing. Requires: `store` came from connect_to_pool().
Task<Status> check_may_fence(disk::ObjectStore& store);

struct CephKey {
  std::string user;  // such as "client.admin"
  // As in a keyring. Empty if the cluster lets everybody in, and nothing if it was not found.
  std::optional<std::string> secret;
};
// The key with which `store` has authenticated last. It is empty only with CephOptions::encrypts.
// Requires: `store` came from connect_to_pool().
CephKey key_of(const disk::ObjectStore& store);

// The IP address from which `store` reaches the cluster, without brackets.
// Requires: `store` came from connect_to_pool().
std::string local_ip_address(const disk::ObjectStore& store);

// Whom the oldest requests of `store`, and of the instances that it has connected, have awaited for
// some seconds, such as "osd.1 at 10.0.0.3:6801" or "the monitors". An OSD may in turn wait for a
// replica. Empty if nothing waits, or if that is not known yet. Does not block.
// Requires: `store` came from connect_to_pool().
std::string awaited_daemons(disk::ObjectStore& store);

// Returns a pipe on which one line arrives within a second: CephOptions::inherited for another
// process. The line contains the key. Requires: `store` came from connect_to_pool().
Result<os::FileDescriptor> hand_down_access(const disk::ObjectStore& store);

}  // namespace plumeria::stores
