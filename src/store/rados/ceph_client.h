// One client instance of librados, connected to the namespace of a store, and the messages for what
// can go wrong with it.
//
// Ownership  Shared by a store and its requests in flight. The last owner may be any thread: the
//            instance is shut down on a thread of its own, because that blocks.
// Threads    Any. What is marked "Blocks" must not be called on the executor.
#pragma once

#include <memory>
#include <rados/librados.hpp>
#include <string>

#include "base/result.h"
#include "store/rados/group_names.h"
#include "store/rados/lent_buffers.h"
#include "store/rados/rados_store.h"

namespace plumeria::stores {

class CephClient {
 public:
  // Reads the configuration and the key, but contacts nobody. Blocks.
  static Result<std::shared_ptr<CephClient>> configure(RadosUrl url, const CephOptions& options);
  // Authenticates at the monitors. Errc::unavailable: they did not answer, and it may be called
  // again. Blocks.
  Status connect();
  // Makes pool() usable. Blocks.
  Status open_pool();
  // Returns another instance, with its pool open. Blocks, for as long as the monitors are away.
  Result<std::shared_ptr<CephClient>> connect_another();

  librados::Rados& cluster() { return cluster_; }
  librados::IoCtx& pool() { return pool_; }
  const RadosUrl& url() const { return url_; }
  const std::string& user() const { return user_; }          // such as "client.admin"
  const std::string& monitors() const { return monitors_; }  // for messages

  CephKey key() const { return {user_, secret_}; }
  // Tells where the client's current OSD map puts a name.
  Place placement();

  // Only for the executor.
  LentBuffers& lent_buffers() { return lent_buffers_; }
  // Keeps the receiver of notifications, which librados may call until it has shut down.
  void keep(std::unique_ptr<librados::WatchCtx2> listener) { listener_ = std::move(listener); }

  // The errors of disk/object/object_store.h for a negative return code of an OSD, or of a monitor.
  Error osd_error(int code, const std::string& object);
  Error monitor_error(int code, const std::string& request) const;

 private:
  explicit CephClient(RadosUrl url) : url_(std::move(url)) {}
  static std::shared_ptr<CephClient> make(RadosUrl url);

  Status read_configuration(const std::string& named_file);
  void apply(const CephOptions& options);
  // Whether the configuration names a key, or a keyring that can be read, and lets cephx use it.
  bool has_key();
  // The first keyring of the configuration that can be read; empty if there is none.
  std::string readable_keyring();
  std::optional<std::string> read_secret();
  void set(const char* name, const std::string& value);
  std::string setting(const char* name);
  Error lacks_capability(const std::string& action) const;

  const RadosUrl url_;
  std::string user_, monitors_;
  std::optional<std::string> secret_;
  // The first two are destroyed after librados has shut down.
  LentBuffers lent_buffers_;
  std::unique_ptr<librados::WatchCtx2> listener_;
  librados::Rados cluster_;
  librados::IoCtx pool_;
};

}  // namespace plumeria::stores
