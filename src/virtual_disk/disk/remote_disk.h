// The client of a virtual disk that another process serves (diskd/server.h). The network may lose,
// duplicate, delay and reorder messages (docs/design/disk.md, "Disk sessions").
//
// Retries     Requests are numbered within a session. The server executes each at most once, and
//             refuses those of unknown sessions, so a late duplicate of an old write never
//             overwrites a newer one. An unanswered request is resent after a timeout, and at once
//             on a new connection.
// Silence     While calls wait, a server that says nothing is probed, and after `silence_max` the
//             connection is replaced. That limit doubles until all calls are answered, so a link or
//             a server that is merely slow gets its time.
// Restarts    Every reply carries the store's incarnation. Acknowledged discards, preallocations
//             and writes of Durability::retain are kept until a later flush succeeds in the same
//             incarnation. A new incarnation receives them again first, in their original order,
//             and then the unanswered requests. So a caller must hold its lock until it has
//             flushed. Acknowledged writes of Durability::logged are the exception: they are not
//             resent, because their lock may have moved. The server's log replay restores them.
// Data loss   If the server refuses a resent change, acknowledged data are lost. Every later flush
//             fails with that error, until forget() is called for the lease.
// Rollback    A server whose store lacks a durable change that this client has seen refuses the
//             session (lock/store_history.h). From then on nothing is sent, and calls fail with
//             Errc::io.
// Revocation  While the server refuses this side's certificate as revoked, calls fail with
//             Errc::io.
// Waiting     By default calls wait for the server without a timeout, so a mount pauses while the
//             server is down. The bytes in flight and the bytes kept are bounded: at the bound
//             callers wait, and the client flushes on its own.
// Ownership   Borrows the world and the transport, and sets the handlers of Channel::disk. Before
//             it is destroyed, stop() must have returned or the executor must have stopped.
// Threads     Every call comes from the executor's thread.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "runtime/base/world.h"
#include "runtime/net/transport.h"
#include "schema/lock/store_history.h"
#include "virtual_disk/disk/disk.h"
#include "virtual_disk/disk/write_and_flush.h"

namespace plumeria::disk {

class RemoteDisk final : public VirtualDisk, public FlushesWrites {
 public:
  struct Options {
    std::size_t window = 64u << 20;         // bytes of requests in flight
    std::size_t retained_soft = 32u << 20;  // bytes kept that trigger a flush
    std::size_t retained_max = 128u << 20;  // bytes kept that make writes wait
    Duration resend_min = 1s;               // first timeout; doubles with each retry
    Duration resend_max = 16s;              // longest timeout
    // Calls fail with Errc::unavailable after this time without an answer. 0: never.
    Duration timeout = 0s;
    Duration silence_max = 2500ms;
    // Whether data are flowing (os::TransferMeter), which counts as an answer. May be empty.
    std::function<bool(TimePoint now)> is_transferring;
  };
  struct Counters {
    // Totals since construction. `resent` counts repetitions of unanswered requests, `restarts` new
    // incarnations of the server, and `replayed` the kept changes that were sent to those.
    std::uint64_t requests = 0, resent = 0, sessions = 0, restarts = 0, replayed = 0;
    // At present: the bytes kept, the bytes of `window` in use, and the requests without a reply.
    std::size_t retained_bytes = 0, window_bytes = 0, unanswered = 0;
    std::uint64_t incarnation = 0;  // 0 until the first session is open
    bool connected = false;
  };

  RemoteDisk(World world, net::Transport& transport, std::string address, Options options);
  ~RemoteDisk() override;

  // Waits until a session is open; a mount calls this when it starts. After `timeout` it returns
  // Errc::unavailable, with the reason why the last attempt failed.
  Task<Status> wait_until_connected(Duration timeout);
  // Waits for all calls and background flushes. If no further call is made, the disk may then be
  // destroyed.
  Task<void> stop();
  // Abandons the changes made under `lease`: they are no longer resent, and their loss no longer
  // makes flushes fail.
  void forget(LeaseNumber lease) override;
  void set_silence_max(Duration limit) override;
  Counters counters() const;
  net::PeerId server() const;
  // The newest store position seen, to be shared with the clerk that uses the same server. The
  // reference is valid as long as this disk.
  lock::SeenPosition& seen_position();

  Task<Result<Bytes>> read(Address from, std::uint64_t length) override;
  Task<Result<Bytes>> read_stored(SnapshotId id, Address from, std::uint64_t length) override;
  Task<Status> write(Address to, SharedBytes data, LeaseNumber lease,
                     Durability durability) override;
  Task<Status> discard(Address from, std::uint64_t length, LeaseNumber lease) override;
  Task<Status> flush() override;
  Task<Status> flush_segments(std::vector<Segment> segments) override;
  Task<Result<std::uint64_t>> write_batch(Batch batch, LeaseNumber lease) override;
  bool orders_writes() const override;
  // Errc::not_supported: the server has refused a resent change. That can come about while the call
  // waits, so an earlier server may have executed the batch all the same.
  Task<Status> write_in_order(OrderedBatch batch, LeaseNumber lease) override;
  Task<Status> preallocate(Address from, std::uint64_t length, LeaseNumber lease) override;
  Task<Result<std::uint64_t>> allocated(Segment segment) override;
  Task<Result<std::optional<Extent>>> next_extent(Segment segment, std::uint64_t from) override;
  Task<Result<std::vector<Segment>>> list_segments(Segment first, std::size_t limit) override;
  Task<Result<Usage>> usage() override;
  Task<Result<Register>> read_register(std::string_view name) override;
  Task<Result<std::uint64_t>> write_register(std::string_view name, std::uint64_t expected,
                                             Bytes value, LeaseNumber lease) override;
  Task<Result<SnapshotId>> create_snapshot(std::string name, WallTime created,
                                           LeaseNumber lease) override;
  Task<Status> delete_snapshot(SnapshotId id, LeaseNumber lease) override;
  Task<Result<std::vector<Snapshot>>> list_snapshots() override;
  Task<Result<Bytes>> read_snapshot(SnapshotId id, Address from, std::uint64_t length) override;
  Task<Result<std::optional<Extent>>> next_snapshot_extent(SnapshotId id, Segment segment,
                                                           std::uint64_t from) override;
  Task<Result<std::vector<Segment>>> list_snapshot_segments(SnapshotId id, Segment first,
                                                            std::size_t limit) override;
  Task<Result<Register>> read_snapshot_register(SnapshotId id, std::string name) override;
  Task<Result<std::vector<SegmentRange>>> list_changes(SnapshotId older, SnapshotId newer,
                                                       Address from, std::size_t limit) override;
  Task<Status> admit(LeaseNumber lease) override;
  Task<Status> fence(LeaseNumber lease) override;
  // Returns when anything comes from the server, however busy its disk is.
  Task<Status> probe() override;

 private:
  struct State;
  std::unique_ptr<State> state_;
};

}  // namespace plumeria::disk
