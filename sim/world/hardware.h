// A model of networks, disks and CPUs, for simulations that measure speed (docs/design/scaling.md,
// "The simulator's model"). Without one, the simulated network, disk and pool take random times,
// which finds races but says nothing about speed.
//
// Each direction of a machine's link, and each disk, is a queue that serves one request at a time.
// A fixed latency follows, during which the next request is served already. The switch between the
// machines has no limit. Nothing here is random.
//
// Each call that returns a Duration begins its work at the present virtual time, and returns how
// long that work takes.
//
// Ownership  Outlives the network, disk and pool whose options point to it.
#pragma once

#include <cstdint>
#include <map>
#include <vector>

#include "runtime/base/bytes.h"
#include "runtime/base/time.h"
#include "runtime/net/transport.h"
#include "sim/world/world.h"

namespace plumeria::sim {

// The defaults stand for 10 Gbit/s Ethernet and SSDs. Rates are in bytes a second.
struct HardwareModel {
  Duration latency = 50us;  // between any two machines, one way
  double link_rate = 1250e6;

  double disk_rate = 1000e6;
  Duration read_time = 100us;
  Duration durable_time = 700us;  // of a flush, or of a write at an OSD

  std::uint32_t osds = 0;             // each on a machine of its own; 0: there is no pool
  std::uint32_t copies = 3;           // or as many as there are OSDs
  Duration osd_request_time = 100us;  // for which each request keeps an OSD busy, beside its bytes
  Duration blocklist_time = 800ms;    // until the monitors have committed an entry

  Duration message_time = 10us;   // of a process's one thread, for each message that it receives
  Duration lock_item_time = 2us;  // of a lock server, for each item in such a message
  double copy_rate = 2000e6;      // at which a CPU moves data
};

// What one node has received and asked for so far.
struct Traffic {
  std::uint64_t lock_messages = 0, lock_items = 0;  // that it has received as a lock server
  std::uint64_t disk_bytes = 0;                     // read or written
};

class Hardware {
 public:
  // Requires: all rates and `copies` are above zero.
  explicit Hardware(HardwareModel model) : model_(model), osds_(model.osds) {}

  const HardwareModel& model() const { return model_; }
  std::uint32_t placement_groups() const { return groups_per_osd * model_.osds; }
  Duration copy_time(std::uint64_t bytes) const;

  Duration send(const Node& from, const Node& to, std::uint64_t bytes);
  // Keeps the node busy with a message. Requires: a callback of that node is running.
  void receive(Node& node, net::Channel channel, ByteView message);

  // The disk in the node's own machine. A write only goes to the page cache, and so takes no time
  // until a flush waits for it. A read of no bytes is a question that is answered from memory.
  Duration read_disk(const Node& node, std::uint64_t bytes);
  Duration write_disk(const Node& node, std::uint64_t bytes);
  Duration flush_disk(const Node& node);

  // A request to a pool first travels to the primary OSD of its placement group. The other two
  // calls begin at its arrival, and end when the sender has the answer.
  Duration send_to_osd(const Node& from, std::uint32_t placement_group, std::uint64_t bytes);
  Duration read_object(const Node& from, std::uint32_t placement_group, std::uint64_t bytes);
  Duration change_object(const Node& from, std::uint32_t placement_group, std::uint64_t bytes);

  Traffic traffic_of(const Node& node) { return machine_of(node).traffic; }
  Traffic total_traffic() const;                                  // of all nodes
  std::uint64_t disk_requests() const { return disk_requests_; }  // of all nodes, to disks and OSDs
  // The longest that the disk of any OSD has worked since the last call.
  Duration take_time_of_busiest_osd();

 private:
  // With three copies, that gives an OSD about the hundred placement groups that Ceph aims at.
  static constexpr std::uint32_t groups_per_osd = 32;

  class Queue {
   public:
    // Returns the time from `now` until this work, and all before it, is done.
    Duration add(Duration now, Duration work);

   private:
    Duration free_at_{};
  };
  struct Machine {
    Queue out, in, disk;
    Traffic traffic;
    Duration busy{};  // of an OSD
  };

  Machine& machine_of(const Node& node) { return machines_[node.index()]; }
  Machine& osd_of(std::uint32_t placement_group, std::uint32_t copy);
  Duration transfer(Duration now, Machine& from, Machine& to, std::uint64_t bytes) const;
  Duration serve_at_osd(Duration now, Machine& osd, std::uint64_t bytes) const;
  void count_disk_request(const Node& from, std::uint64_t bytes);

  const HardwareModel model_;
  std::map<std::uint64_t, Machine> machines_;  // by Node::index()
  std::vector<Machine> osds_;
  std::uint64_t disk_requests_ = 0;
};

}  // namespace plumeria::sim
