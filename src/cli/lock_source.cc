#include "cli/lock_source.h"

#include "access/identity.h"
#include "access/pool/pool_link.h"

namespace plumeria::cli {
namespace {

// Unlike a mount's source it leaves the disk alone, which an unprivileged client may not use.
class ServerLocks final : public LockSource {
 public:
  ServerLocks(Runtime& runtime, const std::string& address)
      : world_(runtime.world()),
        transport_(runtime.executor, runtime.random, secured({.retry_max = reconnect_pause_max})),
        server_(transport_.connect(address)) {}

  Task<Status> start(Duration timeout, const Tell& tell) override {
    return meet(world_, transport_, server_, timeout, tell);
  }
  Task<Status> stop() override { co_return Status(); }
  net::Transport& transport() override { return transport_; }
  net::PeerId lock_server() override { return server_; }

 private:
  const World world_;
  os::AsioTransport transport_;
  const net::PeerId server_;
};

}  // namespace

std::unique_ptr<LockSource> make_lock_source(Runtime& runtime, const Target& target) {
  if (target.kind == Target::Kind::pool) return make_pool_source(runtime, target.text, {});
  return std::make_unique<ServerLocks>(runtime, target.text);
}

}  // namespace plumeria::cli
