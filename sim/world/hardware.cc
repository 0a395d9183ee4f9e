#include "sim/world/hardware.h"

#include <algorithm>
#include <utility>

#include "schema/lock/messages.h"

namespace plumeria::sim {
namespace {

// Connections share a link packet by packet, so a message of up to this many bytes does not wait
// for the long messages of other connections.
constexpr std::uint64_t packet_size = 1500;

Duration time_at_rate(std::uint64_t bytes, double rate) {
  return Duration(static_cast<Duration::rep>(static_cast<double>(bytes) * 1e9 / rate));
}

}  // namespace

Duration Hardware::Queue::add(Duration now, Duration work) {
  free_at_ = std::max(free_at_, now) + work;
  return free_at_ - now;
}

Duration Hardware::copy_time(std::uint64_t bytes) const {
  return time_at_rate(bytes, model_.copy_rate);
}

Traffic Hardware::total_traffic() const {
  Traffic total;
  for (const auto& [index, machine] : machines_) {
    total.lock_messages += machine.traffic.lock_messages;
    total.lock_items += machine.traffic.lock_items;
    total.disk_bytes += machine.traffic.disk_bytes;
  }
  return total;
}

void Hardware::count_disk_request(const Node& from, std::uint64_t bytes) {
  ++disk_requests_;
  machine_of(from).traffic.disk_bytes += bytes;
}

// --- The network ---------------------------------------------------------------------------------

// The bytes stream through both links at once, so the one with the longer queue decides.
Duration Hardware::transfer(Duration now, Machine& from, Machine& to, std::uint64_t bytes) const {
  const Duration work = time_at_rate(bytes, model_.link_rate);
  const Duration sent = from.out.add(now, work), received = to.in.add(now, work);
  return (bytes <= packet_size ? work : std::max(sent, received)) + model_.latency;
}

Duration Hardware::send(const Node& from, const Node& to, std::uint64_t bytes) {
  return transfer(from.simulation().now(), machine_of(from), machine_of(to), bytes);
}

void Hardware::receive(Node& node, net::Channel channel, ByteView message) {
  node.spend(model_.message_time + copy_time(message.size()));
  if (channel != net::Channel::lock) return;
  const Result<lock::Message> of_clerk = lock::decode_message(message, lock::Direction::from_clerk);
  if (!of_clerk) return;
  Traffic& traffic = machine_of(node).traffic;
  ++traffic.lock_messages;
  traffic.lock_items += of_clerk->items.size();
  node.spend(model_.lock_item_time * static_cast<Duration::rep>(of_clerk->items.size()));
}

// --- The disk of a server ------------------------------------------------------------------------

Duration Hardware::read_disk(const Node& node, std::uint64_t bytes) {
  count_disk_request(node, bytes);
  if (bytes == 0) return Duration{0};
  const Duration work = time_at_rate(bytes, model_.disk_rate);
  return machine_of(node).disk.add(node.simulation().now(), work) + model_.read_time;
}

Duration Hardware::write_disk(const Node& node, std::uint64_t bytes) {
  count_disk_request(node, bytes);
  machine_of(node).disk.add(node.simulation().now(), time_at_rate(bytes, model_.disk_rate));
  return Duration{0};
}

Duration Hardware::flush_disk(const Node& node) {
  count_disk_request(node, 0);
  return machine_of(node).disk.add(node.simulation().now(), Duration{0}) + model_.durable_time;
}

// --- A pool --------------------------------------------------------------------------------------

// Copy 0 is the primary. The other copies of one OSD's placement groups are spread over the rest.
Hardware::Machine& Hardware::osd_of(std::uint32_t placement_group, std::uint32_t copy) {
  const std::uint32_t osds = model_.osds;
  CHECK(copy < osds);
  const std::uint32_t primary = placement_group % osds;
  if (copy == 0) return osds_[primary];
  return osds_[(primary + 1 + (placement_group / osds + copy) % (osds - 1)) % osds];
}

Duration Hardware::serve_at_osd(Duration now, Machine& osd, std::uint64_t bytes) const {
  const Duration work = model_.osd_request_time + time_at_rate(bytes, model_.disk_rate);
  osd.busy += work;
  return osd.disk.add(now, work);
}

Duration Hardware::take_time_of_busiest_osd() {
  Duration longest{};
  for (Machine& osd : osds_) longest = std::max(longest, std::exchange(osd.busy, {}));
  return longest;
}

Duration Hardware::send_to_osd(const Node& from, std::uint32_t placement_group,
                               std::uint64_t bytes) {
  return transfer(from.simulation().now(), machine_of(from), osd_of(placement_group, 0), bytes);
}

Duration Hardware::read_object(const Node& from, std::uint32_t placement_group,
                               std::uint64_t bytes) {
  count_disk_request(from, bytes);
  const Duration now = from.simulation().now();
  Machine& primary = osd_of(placement_group, 0);
  const Duration read = serve_at_osd(now, primary, bytes) + model_.latency;
  const Duration sent = transfer(now, primary, machine_of(from), bytes);
  return std::max(read, sent) + model_.read_time;
}

// The primary sends the change to the other OSDs, and answers when all copies are durable.
Duration Hardware::change_object(const Node& from, std::uint32_t placement_group,
                                 std::uint64_t bytes) {
  count_disk_request(from, bytes);
  const Duration now = from.simulation().now();
  Machine& primary = osd_of(placement_group, 0);
  Duration slowest = serve_at_osd(now, primary, bytes);
  for (std::uint32_t copy = 1; copy < std::min(model_.copies, model_.osds); ++copy) {
    Machine& replica = osd_of(placement_group, copy);
    const Duration sent = transfer(now, primary, replica, bytes);
    const Duration written = model_.latency + serve_at_osd(now, replica, bytes);
    slowest = std::max(slowest, std::max(sent, written) + model_.latency);
  }
  return slowest + model_.durable_time + model_.latency;
}

}  // namespace plumeria::sim
