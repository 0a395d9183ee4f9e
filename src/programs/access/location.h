// Where a store is, from the text that a user has given.
//
// rados://POOL/NAME is a store on a pool, and an existing directory is a directory store. Any other
// text with a slash, except unix:PATH, is an error. The rest is the address of a server.
//
// Threads  All calls block. They start no thread, so the caller may still become a daemon.
#pragma once

#include <string>

#include "programs/access/context.h"
#include "runtime/base/result.h"

namespace plumeria::access {

struct Location {
  enum class Kind {
    directory,  // that this process opens itself
    mounted,    // a directory that an embedded mount holds
    served,
    pool,
  };

  Kind kind{};
  std::string name;     // for messages: a path, HOST:PORT, or rados://POOL/NAME
  std::string address;  // of the daemon, if it is mounted or served
  // Whether the user has named the store by something that shows only a part of it: a path below a
  // mount point, or a mount of a subdirectory.
  bool is_named_by_part = false;
};

// What a command accepts.
enum class Naming {
  unchecked,  // a pool, or any path as it is given
  store,      // a pool, or a directory that exists
  server,     // also an address
  // Also any path in a mount, which stands for its store. A directory that a daemon of this user
  // holds is reached through that daemon.
  mount,
  // Like `mount`, but only if others can take locks there. An empty text means PLUMERIA_STORE.
  lock_service,
};

// If the text leads through a mount, `context` adopts that mount's certificate or its way to Ceph.
Result<Location> locate(const std::string& text, Naming naming, Context& context);

// Whether the text can be a path at all, and can be a label (access/served/discovery.h).
bool may_be_path(const std::string& text);
bool may_be_label(const std::string& text);
// Whether the text is HOST:PORT or unix:PATH by its looks, whatever files there are.
bool looks_like_address(const std::string& text);
// For a path at which a command is to make a directory. Errc::invalid, with `advice` in the
// message, if there is none yet and the text is plainly meant for an address: HOST:PORT,
// HOST:/PATH, an IP address, unix:PATH or a URL.
Status check_new_directory(const std::string& path, const std::string& advice);
// Like directory_path(), for a store that this process is to open. Its error tells a user who has
// given an address that a directory is needed.
Result<std::string> store_directory_path(const std::string& path);

// The absolute path of a directory, without symbolic links. Does not touch a Plumeria mount point,
// whose daemon may not answer. Errors: those of os::real_directory().
Result<std::string> directory_path(const std::string& path);
// Errc::access if this user may not read the store in this directory, and so cannot ask its daemon.
Status check_may_use(const std::string& directory);
// Adds "there is no directory of this name" to the error about an unreachable address without a
// port, because the user may have meant a directory.
Error with_hint(Error error, const Location& location);
// Whether `path`, which was given as the directory of a store, is a mount point instead.
bool is_mount_for_store(const std::string& path);

}  // namespace plumeria::access
