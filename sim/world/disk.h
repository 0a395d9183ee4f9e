// The simulated virtual disk: it gives the guarantees of disk/disk.h and no others.
//
// Operations take time and complete in any order. Large writes become visible in two steps. An
// acknowledged write is visible, but not durable until a flush covers it. At a power cut each
// unflushed write or discard is kept, dropped or torn at 512 bytes, in any order, as the seed
// decides. Registers, snapshots, and the admission and fencing of leases are durable once
// acknowledged.
//
// A SimDisk is the medium, and open() gives a process a handle to it. When a node crashes, each of
// its operations in flight is at once applied, half applied or dropped, and never completes. A
// power cut crashes all nodes that have a handle of Attachment::machine, because they run on the
// machine that lost its power. Operations begun before power_on() never complete.
//
// Ownership  The SimDisk outlives its handles and the simulation's last event.
// Threads    One, like all of sim.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "sim/world/disk_image.h"
#include "sim/world/store_history.h"
#include "sim/world/world.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::sim {

using lock::LeaseNumber;

struct DiskOptions {
  std::uint64_t capacity = 1ull << 40;  // bytes
  std::uint64_t host_inodes = 0;        // how many data segments it can have; 0: any number
  Duration read_time_max = 100us;
  Duration write_time_max = 100us;
  Duration flush_time_min = 50us;
  Duration flush_time_max = 2ms;
  // Random errors per million operations of that kind.
  std::uint32_t read_errors = 0, write_errors = 0, flush_errors = 0;
  Hardware* hardware = nullptr;  // If set, it decides how long operations take.
};

// How much of one lease's changes the disk has seen.
struct LeaseCount {
  std::uint64_t tried = 0;
  std::uint64_t refused = 0;
};

enum class Attachment {
  machine,  // the handle's node is in the disk's machine: a power cut crashes it
  outside,  // it is not (a test that looks on)
};

// What a power cut does to changes that no flush covers.
enum class Unflushed { at_random, kept, dropped };

// What lies where (format/layout.h), as far as it matters when power is cut.
enum class Place { anywhere, log_header, log_ring, metadata, file_data };

enum class DiskOperation { read, write, discard, flush, preallocate, register_update, admit };

class SimDisk {
 public:
  SimDisk(Simulation& simulation, DiskOptions options, std::string name = "disk");
  ~SimDisk();
  SimDisk(const SimDisk&) = delete;
  SimDisk& operator=(const SimDisk&) = delete;

  // A handle for the present life of `node`; to be destroyed with the node's other objects.
  std::unique_ptr<disk::VirtualDisk> open(Node& node, Attachment attachment = Attachment::machine);

  // To be called by each server that starts; returns the number of its incarnation.
  std::uint64_t begin_incarnation() {
    return history_.begin(++last_incarnation_id_, simulation_.now());
  }
  const lock::StoreHistory& history() const { return history_; }

  // Power. A cut decides about everything unflushed at once.
  void power_cut(Unflushed unflushed = Unflushed::at_random);
  void power_on();
  bool power_is_on() const { return power_is_on_; }
  // Lets `changes` more changes in `place` pass, and cuts the power at the next. A change is a
  // write, a discard, a register update, or the creation or deletion of a snapshot.
  void cut_power_after(std::uint64_t changes, Place place = Place::anywhere);
  void never_cut_power() { planned_cut_.reset(); }
  bool power_was_cut() const { return power_cuts_ > 0; }
  std::uint64_t power_cuts() const { return power_cuts_; }

  // Called after each write and discard, when it is applied, in the middle of whatever goes on.
  void on_change(std::function<void(Place)> callback) { on_change_ = std::move(callback); }

  // The next `times` operations of this kind fail with `code` and have happened in part at most.
  void fail_next(DiskOperation kind, Errc code, std::uint32_t times = 1);
  // Lets `operations` more operations of any kind pass, and fails the next with Errc::io. With
  // `done` it takes effect all the same, unless it is a flush or a preallocation.
  void fail_after(std::uint64_t operations, bool done) { planned_failure_ = {operations, done}; }
  // Cancels the failure planned by fail_after(). Returns whether it was still to come.
  bool call_failure_off() { return std::exchange(planned_failure_, {}).has_value(); }
  // Sets the rates of random errors, per million operations. Zero them to let a run heal.
  void set_error_rates(std::uint32_t reads, std::uint32_t writes, std::uint32_t flushes);
  // Fails every write of file data with `code`, while logs and metadata are still written. Data
  // that a log has made durable still find space, as in the ballast of a directory store.
  void refuse_file_data(std::optional<Errc> code) { data_refusal_ = code; }
  void delay_next_flush(Duration by) { flush_delay_ = by; }
  void set_capacity(std::uint64_t bytes) { options_.capacity = bytes; }

  // For tests and checkers: outside of time, without effect on the trace.
  Bytes peek(Address from, std::uint64_t length) const;          // what a read would bring
  Bytes peek_durable(Address from, std::uint64_t length) const;  // what every power cut leaves
  void poke(Address to, ByteView data);                          // damage; durable at once
  void flip(Address at, std::byte bits);  // likewise, by inverting these bits of one byte
  // Makes the block unreadable, as on a host with checksums. The snapshots that share the block
  // cannot read it either. A write of the whole block makes it readable again on the live disk. A
  // write or a discard of a part of it fails, unless the block is in a log and the write covers the
  // block's beginning, because a directory store replaces such a page.
  void decay(Address in_block);
  const DiskImage& image() const { return current_; }
  void set_image(DiskImage image);  // Replaces all blocks durably; registers and leases stay.
  // Holds what `other` holds, durably: blocks, registers, leases. Requires: nothing is under way.
  void become_copy_of(const SimDisk& other);
  // Becomes what a power cut at this moment would leave of `other`, as this disk's seed decides.
  // `other` may have operations in flight.
  void become_copy_after_power_cut(const SimDisk& other,
                                   Unflushed unflushed = Unflushed::at_random);
  std::optional<disk::Register> peek_register(std::string_view name) const;
  bool is_admitted(LeaseNumber lease) const { return admitted_.contains(lease); }
  bool is_fenced(LeaseNumber lease) const { return fenced_.contains(lease); }
  std::vector<Segment> segments() const;
  std::vector<std::uint64_t> blocks(Segment segment) const;  // that were ever written, ascending
  std::uint64_t used_bytes() const;
  std::size_t snapshots() const { return snapshots_.size(); }

  // Counters.
  LeaseCount count(LeaseNumber lease) const;
  const std::map<LeaseNumber, LeaseCount>& counts() const { return counts_; }
  std::uint64_t changes() const { return changes_; }  // applied so far
  // Of calls of read(), from their beginning on. reads() leaves out those of the version table,
  // which go along with others.
  std::uint64_t reads() const { return reads_; }
  std::uint64_t bytes_read() const { return bytes_read_; }
  std::uint64_t flushes() const { return flushes_; }
  std::uint64_t unflushed() const { return pending_.size(); }

 private:
  static constexpr std::uint64_t block_size = DiskImage::block_size;

  struct StoredSnapshot {
    disk::Snapshot about;
    DiskImage image;
    std::map<std::string, disk::Register, std::less<>> registers;
  };

  // One change of the medium that no flush covers yet.
  struct Pending {
    Address at;
    std::uint64_t length = 0;
    SharedBytes data;  // empty: a discard
  };
  // An operation is a list of steps that run one after the other, some time apart. It ends early by
  // finish(). A crash of its node runs some of the steps that are left and forgets the rest.
  using Step = absl::AnyInvocable<void(std::uint64_t operation)>;
  struct InFlight {
    Node* node = nullptr;
    DiskOperation kind{};
    LeaseNumber lease{};         // set once admitted
    std::uint64_t reserved = 0;  // blocks
    std::uint64_t bytes = 0;     // that it reads or writes
    std::deque<Step> steps;
  };
  class Handle;

  std::uint64_t begin(Node& node, DiskOperation kind, std::uint64_t bytes, std::deque<Step> steps);
  void schedule_step(std::uint64_t operation);
  void run_step(std::uint64_t operation);
  void forget(std::uint64_t operation);
  void abandon(std::uint64_t operation);
  void node_crashed(const Node& node);
  Duration latency(DiskOperation kind);
  Duration modelled_latency(const InFlight& operation);

  // Steps of changes: the first returns why the change is refused, if it is. Only a change that
  // takes space has a `durability`.
  Status admission(std::uint64_t operation, LeaseNumber lease, Address at, std::uint64_t length,
                   std::optional<disk::Durability> durability);
  Status by_plan_or_at_random(DiskOperation kind);
  Result<Bytes> read_from(const DiskImage& image, Address from, std::uint64_t length) const;
  Status check_partial_blocks(Address to, std::uint64_t length) const;
  // Applies a change, or cuts the power at it: then it may or may not have been applied.
  void apply_change(LeaseNumber lease, std::optional<Address> at,
                    const std::function<void()>& apply);
  bool is_cut_here(std::optional<Address> at);
  void check_fence(LeaseNumber lease);
  void apply_pending(Pending change);
  void make_durable(std::uint64_t last, const std::vector<Segment>& segments);  // none: all
  void lose_power(Unflushed unflushed);
  void settle_all_pending();
  void settle_whole(const Pending& change);
  void settle_torn(const Pending& change);
  void recount_blocks();

  void write_current(Address at, ByteView data);
  void discard_current(Address at, std::uint64_t length);
  std::uint64_t only_preallocated(Segment segment) const;  // blocks
  bool has_block(Segment segment, std::uint64_t block) const;
  std::uint64_t blocks_missing(Address at, std::uint64_t length) const;
  std::set<Segment> data_segments() const;  // that have data or preallocated space

  Simulation& simulation_;
  DiskOptions options_;
  const std::string name_;
  RandomStream random_;
  DiskImage current_;                         // with all pending changes
  DiskImage durable_;                         // without them
  std::map<std::uint64_t, Pending> pending_;  // by number of the change
  std::uint64_t last_pending_ = 0;
  std::map<Segment, std::set<std::uint64_t>> preallocated_;  // blocks, also those written since
  std::uint64_t used_blocks_ = 0;                            // current or preallocated
  std::uint64_t reserved_blocks_ = 0;                        // by writes in flight
  std::map<std::string, disk::Register, std::less<>> registers_;
  std::map<disk::SnapshotId, StoredSnapshot> snapshots_;
  std::uint64_t last_snapshot_ = 0;
  SimHistory history_;
  std::uint64_t last_incarnation_id_ = 0;  // Stands for a random number, so it is not copied.
  std::set<LeaseNumber> admitted_, fenced_;
  std::set<LeaseNumber> fence_has_returned_;  // for check_fence() alone
  std::map<std::uint64_t, InFlight> in_flight_;
  std::uint64_t last_operation_ = 0;
  std::map<LeaseNumber, std::uint64_t> admitted_in_flight_;
  std::map<LeaseNumber, std::vector<Callback>> waiting_fences_;
  std::map<DiskOperation, std::pair<Errc, std::uint32_t>> planned_errors_;
  std::optional<Errc> data_refusal_;
  std::optional<Duration> flush_delay_;
  std::map<LeaseNumber, LeaseCount> counts_;
  std::vector<Node*> machine_nodes_, known_nodes_;  // in the order of their first open()
  struct PlannedCut {
    std::uint64_t changes = 0;  // that still come before it
    Place place{};
  };
  std::optional<PlannedCut> planned_cut_;
  struct PlannedFailure {
    std::uint64_t operations = 0;  // that still come before it
    bool done = false;
  };
  std::optional<PlannedFailure> planned_failure_;
  std::function<void(Place)> on_change_;
  bool power_is_on_ = true;
  std::uint64_t power_cuts_ = 0;
  std::uint64_t changes_ = 0, flushes_ = 0, reads_ = 0, bytes_read_ = 0;
};

}  // namespace plumeria::sim
