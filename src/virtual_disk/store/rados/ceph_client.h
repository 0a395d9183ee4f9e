// One client instance of librados, connected to the namespace of a store, and the messages for what
// can go wrong with it.
//
// Ownership  Shared by a store and its requests in flight. The last owner may be any thread: the
//            instance is shut down on a thread of its own, because that blocks.
// Threads    Any. What is marked "Blocks" must not be called on the executor.
#pragma once

#include <atomic>
#include <future>
#include <map>
#include <memory>
#include <mutex>
#include <rados/librados.hpp>
#include <string>

#include "runtime/base/result.h"
#include "virtual_disk/store/rados/group_names.h"
#include "virtual_disk/store/rados/lent_buffers.h"
#include "virtual_disk/store/rados/rados_store.h"

namespace plumeria::stores {

class CephClient;
using SharedClient = std::shared_ptr<CephClient>;
// What a connected instance knows of how to reach its cluster, the key included: values of Ceph's
// options, by name.
using KnownAccess = std::map<std::string, std::string>;

struct DataPool {
  disk::PoolId id{};
  std::string name;  // when it was opened
  bool is_erasure_coded = false;
};

class CephClient : public std::enable_shared_from_this<CephClient> {
 public:
  static constexpr const char* key_has_changed = "the key has changed";

  // Reads the configuration and the key, but contacts nobody. `known` overrides the configuration,
  // which then need not exist. Blocks.
  static Result<SharedClient> configure(RadosUrl url, const CephOptions& options,
                                        const KnownAccess& known = {});
  // Connects to the cluster of `known`. It prefers the known monitors to those in the files, and
  // the key in the files to the known one. Errors as for connect(). Blocks.
  static Result<SharedClient> reconnect(const RadosUrl& url, const CephOptions& options,
                                        KnownAccess known);
  // Authenticates at the monitors. Errc::unavailable: they did not answer, and it may be called
  // again. Blocks.
  Status connect();
  // Makes pool() usable. Blocks.
  Status open_pool();
  // Requires: it has no data pool yet. Blocks.
  Status open_data_pool(DataPool described);
  // Returns another instance, with its pools open. Blocks, for as long as the monitors are away.
  Result<SharedClient> connect_another();
  // Returns another instance by reconnect(), with its pools open. Blocks.
  Result<SharedClient> connect_successor();
  // Blocks for up to a second, in which the monitors can tell their present addresses.
  KnownAccess known_access();
  // Names a change on this machine that librados does not follow; empty if there is none. To be
  // called often, by one thread at a time. Blocks.
  std::string why_outdated();

  librados::Rados& cluster() { return cluster_; }
  // Sends a command in JSON to the monitors, and returns their code. Blocks.
  int ask_monitors(const std::string& command, std::string& answer);
  librados::IoCtx& pool(disk::Pool which = disk::Pool::main) {
    return is_data_pool(which) ? data_objects_ : pool_;
  }
  // For requests with OPERATION_FULL_FORCE. Unlike pool() it does not add FULL_TRY: together they
  // pass an OSD's failsafe limit, beyond which the OSD aborts and cannot start again.
  librados::IoCtx& pool_for_forcing(disk::Pool which) {
    return forcing_[is_data_pool(which) ? which : disk::Pool::main];
  }
  const std::string& pool_name(disk::Pool which) const {
    return is_data_pool(which) ? data_pool_.name : url_.pool;
  }
  bool is_erasure_coded(disk::Pool which) const {
    return is_data_pool(which) && data_pool_.is_erasure_coded;
  }
  std::optional<disk::PoolId> data_pool() const {
    return has_data_pool_ ? std::optional(data_pool_.id) : std::nullopt;
  }
  const RadosUrl& url() const { return url_; }
  // Whether this client has the pool's id from an earlier instance. It then opens the pool by that
  // id, even if the pool has been renamed since.
  bool knows_pool() const { return known_pool_.has_value(); }
  const std::string& user() const { return user_; }          // such as "client.admin"
  const std::string& monitors() const { return monitors_; }  // for messages
  // Both require open_pool().
  const std::string& address() const { return address_; }
  std::string ip_address() const;

  CephKey key() const { return {user_, secret_}; }
  // The message for a key that librados could not read; empty if there was none. An instance of
  // reconnect() that has one uses the known key instead.
  const std::string& unreadable_key() const { return unreadable_key_; }
  // Tells where the client's current OSD map puts a name.
  Place placement(disk::Pool which = disk::Pool::main);

  // Gives the connections that are made from now on an idle timeout that is longer than `wait`,
  // unless the user has chosen one. With zero it is the usual one again.
  void set_idle_timeout_above(Duration wait);

  // Only for the executor.
  LentBuffers& lent_buffers() { return lent_buffers_; }
  // Holds the receiver of notifications, which librados may call until it has shut down.
  std::unique_ptr<librados::WatchCtx2>& listener() { return listener_; }

  // The errors of disk/object/object_store.h for a negative return code of an OSD, or of a monitor.
  Error osd_error(int code, const disk::ObjectName& object);
  Error monitor_error(int code, const std::string& request) const;

 private:
  CephClient(RadosUrl url, CephOptions options)
      : url_(std::move(url)), options_(std::move(options)) {}
  static SharedClient make(RadosUrl url, CephOptions options);
  static Result<SharedClient> connect_with_either_key(const RadosUrl& url,
                                                      const CephOptions& options,
                                                      const KnownAccess& known);

  bool is_data_pool(disk::Pool which) const { return which == disk::Pool::data && has_data_pool_; }
  Status open_pools_of(const CephClient& other);
  void confine(librados::IoCtx& objects, disk::Pool which);
  void adopt(rados_t handle);
  Status read_configuration(const std::string& named_file, const std::string& cluster_name);
  Status apply(const CephOptions& options);
  std::shared_future<void> refresh_monitors();
  // Whether the configuration names a key, or a keyring that can be read, and lets cephx use it.
  bool has_key();
  // The first keyring of the configuration that can be read; empty if there is none.
  std::string readable_keyring();
  std::optional<std::string> read_secret();
  std::string key_source();  // for messages
  // Empty unless the key is intact, but of a type that librados does not know. Blocks.
  std::string explain_unreadable_key();
  void set(const char* name, const std::string& value);
  std::string setting(const char* name);
  Error lacks_capability(const std::string& action) const;

  const RadosUrl url_;
  const CephOptions options_;
  std::string user_, monitors_, address_, unreadable_key_;
  std::string configured_key_;  // the option `key`, as the user has set it
  std::string keyrings_;        // likewise the option `keyring`
  std::optional<std::string> secret_;
  // For why_outdated().
  bool had_own_address_ = false;  // not behind NAT
  Duration clock_offset_max_{};
  std::chrono::steady_clock::time_point monitors_due_;

  std::mutex mutex_;              // guards the next two
  std::string present_monitors_;  // as for mon_host
  std::shared_future<void> monitors_refreshed_;
  // The first two are destroyed after librados has shut down.
  LentBuffers lent_buffers_;
  std::unique_ptr<librados::WatchCtx2> listener_;
  // The same instance twice, for Ceph's C interface and for its C++ interface.
  std::unique_ptr<void, void (*)(rados_t)> handle_{nullptr, rados_shutdown};
  librados::Rados cluster_;
  // The pool's id, if an earlier instance has passed it on.
  std::optional<std::int64_t> known_pool_;
  librados::IoCtx pool_;
  std::atomic<bool> has_data_pool_ = false;  // Once it is set, the next two no longer change.
  DataPool data_pool_;
  librados::IoCtx data_objects_;
  disk::PerPool<librados::IoCtx> forcing_;  // Each is opened with its pool.
};

}  // namespace plumeria::stores
