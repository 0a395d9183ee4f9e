#include "node/serve/server.h"

#include <absl/strings/str_cat.h>

#include <optional>
#include <utility>
#include <vector>

#include "file_system/recovery/stored_alloc_groups.h"
#include "node/serve/replayer.h"
#include "runtime/base/bytes.h"
#include "runtime/base/log/log.h"
#include "schema/lock/server_end.h"
#include "virtual_disk/disk/restore_mark.h"
#include "virtual_disk/diskd/server.h"

namespace plumeria::serve {
namespace {

using lock::ServerEnd;

Result<ServerEnd> decode_end(const disk::Register& record) {
  if (record.version == 0) return ServerEnd::closed;  // A new store.
  return lock::decode_server_end(record.value);
}

}  // namespace

struct Server::State : lockd::Recoverer {
  State(World w, disk::VirtualDisk& d, net::Transport& t, ServerOptions o)
      : world(w),
        disk(d),
        transport(t),
        options(o),
        replayer(w, d, o.log_size, o.geometry),
        lock_server(w, t, d, *this,
                    {.lease_duration = o.lease_duration,
                     .silence_limit = o.silence_limit,
                     .program_deadline = o.program_deadline,
                     .in_process = o.in_process,
                     .of_snapshot = o.of_snapshot,
                     .history = o.history,
                     .read_inode_counts = &recovery::read_inode_counts}) {}

  Task<Status> start();
  Task<Status> stop();
  Task<Result<recovery::ReplayReport>> replay_at_start();
  Task<Status> mark(ServerEnd end);
  Task<Status> recover(lock::LeaseNumber dead, std::uint32_t slot) override;

  World world;
  disk::VirtualDisk& disk;
  net::Transport& transport;
  const ServerOptions options;
  Replayer replayer;
  lockd::LockServer lock_server;
  std::optional<diskd::DiskServer> disk_server;
  std::uint64_t end_version = 0;
  bool was_clean = false;
  recovery::ReplayReport first_replay;
};

Task<Status> Server::State::mark(ServerEnd end) {
  Bytes value = lock::encode_server_end(end);
  CO_TRY(end_version, co_await disk.write_register(lock::server_end_register, end_version,
                                                   std::move(value), lock_server.own_lease()));
  co_return Status{};
}

Task<Result<recovery::ReplayReport>> Server::State::replay_at_start() {
  recovery::ReplayOptions replay{
      .log_size = options.log_size, .geometry = options.geometry, .lease = lock_server.own_lease()};
  replay.trim = lock_server.slots_of_the_dead();
  replay.searches_whole_logs = options.searches_whole_logs;
  replay.part_size = options.log_size;
  // Even a clean stop does not wait for a replay in progress, whose writes may have been torn
  // since.
  replay.all_logs = !was_clean || !replay.trim.empty();
  std::vector<std::uint32_t> slots = replay.trim;
  if (replay.all_logs) slots = lock_server.slots_in_use();
  if (slots.empty()) co_return recovery::ReplayReport{};
  const char* why =
      was_clean ? "the last server stopped cleanly" : "the last server did not stop cleanly";
  if (options.of_snapshot) why = "the snapshot is of a store that was in use";
  log_info(absl::StrCat(why, "; replaying ", slots.size(), " logs"));
  co_return co_await recovery::replay(world, disk, std::move(slots), std::move(replay));
}

Task<Status> Server::State::start() {
  CO_TRY(const std::uint64_t restore_version, co_await disk::check_not_half_restored(disk));
  CO_TRY_STATUS(co_await lock_server.prepare());
  if (restore_version > 0) {  // A restore may have been killed while it had no mark.
    CO_TRY_STATUS(co_await disk::drop_restore_reserve(disk, lock_server.own_lease()));
  }
  CO_TRY(const disk::Register record, co_await disk.read_register(lock::server_end_register));
  CO_TRY(const ServerEnd last_end, decode_end(record));
  was_clean = last_end == ServerEnd::closed;
  end_version = record.version;
  CO_TRY_STATUS(co_await mark(ServerEnd::open));

  std::vector<std::uint32_t> dead = lock_server.slots_of_the_dead();
  CO_TRY(first_replay, co_await replay_at_start());
  if (first_replay.logs > 0) log_info(summary(first_replay));
  if (!dead.empty()) CO_TRY_STATUS(co_await lock_server.mark_recovered(std::move(dead)));

  if (!options.in_process) {
    disk_server.emplace(world, transport, disk, options.incarnation,
                        diskd::DiskServerOptions{.history = options.history});
  }
  lock_server.serve();
  co_return Status{};
}

Task<Status> Server::State::stop() {
  // The order matters. Once the disk server has stopped, nothing new is acknowledged. The flush
  // then covers all that was, and only after it may the end be marked as clean.
  if (disk_server) co_await disk_server->stop();
  CO_TRY_STATUS(co_await disk.flush());
  CO_TRY_STATUS(co_await mark(ServerEnd::closed));
  co_return co_await lock_server.stop();
}

Task<Status> Server::State::recover(lock::LeaseNumber dead, std::uint32_t slot) {
  return replayer.recover(dead, slot, lock_server.own_lease(), /*was_alone=*/options.in_process);
}

Server::Server(World world, disk::VirtualDisk& disk, net::Transport& transport,
               ServerOptions options)
    : state_(std::make_unique<State>(world, disk, transport, options)) {}
Server::~Server() = default;

Task<Status> Server::start() { return state_->start(); }
Task<Status> Server::stop() { return state_->stop(); }

ServerStatus Server::status() const {
  ServerStatus status = state_->replayer.counters();
  status.was_clean = state_->was_clean;
  status.first = state_->first_replay;
  status.locks = state_->lock_server.status();
  if (state_->disk_server) status.disk = state_->disk_server->status();
  return status;
}

lockd::LockServer& Server::locks() { return state_->lock_server; }

}  // namespace plumeria::serve
