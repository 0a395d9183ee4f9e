#include "sim/world/disk.h"

#include <absl/strings/str_cat.h>

#include <algorithm>

#include "runtime/base/number.h"
#include "schema/format/layout.h"
#include "schema/format/log_chunk.h"
#include "sim/world/hardware.h"

namespace plumeria::sim {
namespace {

// Fisher and Yates.
template <class T>
void shuffle(std::vector<T>& items, RandomStream& random) {
  for (std::size_t i = items.size(); i > 1; --i) {
    std::swap(items[i - 1], items[random.below(i)]);
  }
}

constexpr std::uint64_t million = 1'000'000;

Place place_of(Address at) {
  const auto segment = static_cast<std::uint64_t>(at.segment);
  if (format::is_data_segment(segment) || segment == format::small_segment) return Place::file_data;
  const bool in_log = segment >= format::log_segment_base && segment < format::orphan_segment_base;
  if (!in_log) return Place::metadata;
  return at.offset < format::log_ring_start ? Place::log_header : Place::log_ring;
}

}  // namespace

SimDisk::SimDisk(Simulation& simulation, DiskOptions options, std::string name)
    : simulation_(simulation),
      options_(options),
      name_(std::move(name)),
      random_(simulation.stream(name_)) {}
SimDisk::~SimDisk() = default;

// --- Operations in flight ------------------------------------------------------------------------

std::uint64_t SimDisk::begin(Node& node, DiskOperation kind, std::uint64_t bytes,
                             std::deque<Step> steps) {
  const std::uint64_t operation = ++last_operation_;
  if (!power_is_on_ || !node.alive()) return operation;  // It never completes.
  InFlight& started = in_flight_[operation];
  started.node = &node;
  started.kind = kind;
  started.bytes = bytes;
  started.steps = std::move(steps);
  schedule_step(operation);
  return operation;
}

void SimDisk::schedule_step(std::uint64_t operation) {
  const InFlight& next = in_flight_.at(operation);
  const Duration delay = options_.hardware != nullptr ? modelled_latency(next) : latency(next.kind);
  simulation_.after(delay, [this, operation] {
    if (!in_flight_.contains(operation)) return;
    run_step(operation);
    if (in_flight_.contains(operation)) schedule_step(operation);
  });
}

// Runs the next step; the operation is over after its last one.
void SimDisk::run_step(std::uint64_t operation) {
  InFlight& running = in_flight_.at(operation);
  simulation_.mix(operation);
  Step step = std::move(running.steps.front());
  running.steps.pop_front();
  step(operation);
  const auto found = in_flight_.find(operation);
  if (found != in_flight_.end() && found->second.steps.empty()) forget(operation);
}

void SimDisk::forget(std::uint64_t operation) {
  const auto found = in_flight_.find(operation);
  if (found == in_flight_.end()) return;
  const LeaseNumber lease = found->second.lease;
  reserved_blocks_ -= found->second.reserved;
  in_flight_.erase(found);
  if (lease == LeaseNumber::none || --admitted_in_flight_[lease] > 0) return;
  admitted_in_flight_.erase(lease);
  const auto waiting = waiting_fences_.find(lease);
  if (waiting == waiting_fences_.end()) return;
  std::vector<Callback> fences = std::move(waiting->second);
  waiting_fences_.erase(waiting);
  for (Callback& fence : fences) fence();
}

// Its process or the power is gone: some of the steps that are left still happen.
void SimDisk::abandon(std::uint64_t operation) {
  std::uint64_t steps = random_.below(in_flight_.at(operation).steps.size() + 1);
  for (; steps > 0 && in_flight_.contains(operation); --steps) run_step(operation);
  forget(operation);
}

void SimDisk::node_crashed(const Node& node) {
  std::vector<std::uint64_t> abandoned;
  for (const auto& [operation, state] : in_flight_) {
    if (state.node == &node) abandoned.push_back(operation);
  }
  shuffle(abandoned, random_);
  for (const std::uint64_t operation : abandoned) {
    if (in_flight_.contains(operation)) abandon(operation);
  }
}

Duration SimDisk::latency(DiskOperation kind) {
  Duration longest = options_.write_time_max, shortest{0};
  if (kind == DiskOperation::read) longest = options_.read_time_max;
  if (kind == DiskOperation::flush) {
    if (flush_delay_) return *std::exchange(flush_delay_, {});
    longest = options_.flush_time_max;
    shortest = options_.flush_time_min;
  }
  const Duration time = random_.between(shortest, longest);
  return random_.with_probability(1, 100) ? time * 30 : time;  // Now and then one lags far behind.
}

// An operation takes all its time before the last step, which answers.
Duration SimDisk::modelled_latency(const InFlight& operation) {
  if (operation.steps.size() > 1) return Duration{0};
  switch (operation.kind) {
    case DiskOperation::read:
      return options_.hardware->read_disk(*operation.node, operation.bytes);
    case DiskOperation::write:
    case DiskOperation::discard:
    case DiskOperation::preallocate:
      return options_.hardware->write_disk(*operation.node, operation.bytes);
    case DiskOperation::flush:
    case DiskOperation::register_update:
    case DiskOperation::admit:
      break;
  }
  return options_.hardware->flush_disk(*operation.node);
}

Status SimDisk::admission(std::uint64_t operation, LeaseNumber lease, Address at,
                          std::uint64_t length, std::optional<disk::Durability> durability) {
  LeaseCount& count = counts_[lease];
  ++count.tried;
  if (!admitted_.contains(lease)) {
    ++count.refused;
    simulation_.trace(name_,
                      absl::StrCat("refuses lease ", raw(lease), " at ", disk::to_string(at)));
    return fail(Errc::fenced, absl::StrCat(name_, " ", disk::to_string(at), ": lease ", raw(lease),
                                           " is not admitted"));
  }
  InFlight& state = in_flight_.at(operation);
  if (durability) {
    const bool is_data = place_of(at) == Place::file_data;
    const bool has_ballast = is_data && durability == disk::Durability::logged;
    if (is_data && data_refusal_ && !(has_ballast && data_refusal_ == Errc::no_space)) {
      return fail(*data_refusal_, name_);
    }
    if (options_.host_inodes != 0 && format::is_data_segment(raw(at.segment)) &&
        current_.block_count(at.segment) == 0 && !preallocated_.contains(at.segment) &&
        data_segments().size() >= options_.host_inodes) {
      return fail(Errc::no_space, absl::StrCat(name_, " has no free inodes"));
    }
    const std::uint64_t missing = blocks_missing(at, length);
    const std::uint64_t blocks = (options_.capacity + (has_ballast ? 16u << 20 : 0)) / block_size;
    if (missing > 0 && used_blocks_ + reserved_blocks_ + missing > blocks) {
      return fail(Errc::no_space, absl::StrCat(name_, " is full"));
    }
    state.reserved = missing;
    reserved_blocks_ += missing;
  }
  state.lease = lease;
  ++admitted_in_flight_[lease];
  simulation_.mix(raw(at.segment) ^ (at.offset << 8) ^ length);
  return {};
}

Status SimDisk::by_plan_or_at_random(DiskOperation kind) {
  const auto planned = planned_errors_.find(kind);
  if (planned != planned_errors_.end() && planned->second.second > 0) {
    --planned->second.second;
    return fail(planned->second.first, absl::StrCat(name_, ": planned error"));
  }
  std::uint32_t rate = 0;
  if (kind == DiskOperation::read) rate = options_.read_errors;
  if (kind == DiskOperation::write) rate = options_.write_errors;
  if (kind == DiskOperation::flush) rate = options_.flush_errors;
  if (rate == 0 || !random_.with_probability(rate, million)) return {};
  return fail(Errc::io, absl::StrCat(name_, ": random error"));
}

void SimDisk::fail_next(DiskOperation kind, Errc code, std::uint32_t times) {
  CHECK(kind == DiskOperation::read || kind == DiskOperation::write ||
        kind == DiskOperation::discard || kind == DiskOperation::flush ||
        kind == DiskOperation::admit);
  planned_errors_[kind] = {code, times};
}

void SimDisk::set_error_rates(std::uint32_t reads, std::uint32_t writes, std::uint32_t flushes) {
  options_.read_errors = reads;
  options_.write_errors = writes;
  options_.flush_errors = flushes;
}

// --- Power ---------------------------------------------------------------------------------------

void SimDisk::cut_power_after(std::uint64_t changes, Place place) {
  planned_cut_ = PlannedCut{changes, place};
}

bool SimDisk::is_cut_here(std::optional<Address> at) {
  if (!power_is_on_ || !planned_cut_) return false;
  const bool counts =
      planned_cut_->place == Place::anywhere || (at && place_of(*at) == planned_cut_->place);
  return counts && planned_cut_->changes-- == 0;
}

// Stands outside of admission: whoever lets such a change through is found here.
void SimDisk::check_fence(LeaseNumber lease) {
  if (!fence_has_returned_.contains(lease)) return;
  simulation_.violate(absl::StrCat(name_, ": a change of lease ", raw(lease),
                                   " is made after its fence has returned"));
}

void SimDisk::apply_change(LeaseNumber lease, std::optional<Address> at,
                           const std::function<void()>& apply) {
  check_fence(lease);
  const bool cut = is_cut_here(at);
  if (!cut || random_.with_probability(1, 2)) apply();
  ++changes_;
  if (!at) history_.advance(simulation_.now());  // Registers and snapshots are durable at once.
  if (on_change_ && at) on_change_(place_of(*at));
  if (!cut) return;
  planned_cut_.reset();
  power_cut();
}

void SimDisk::power_cut(Unflushed unflushed) {
  CHECK(power_is_on_);
  simulation_.trace(name_, "power cut");
  power_is_on_ = false;
  ++power_cuts_;
  for (Node* node : machine_nodes_) {
    if (node->alive()) node->crash();
  }
  for (Node* node : known_nodes_) node_crashed(*node);  // What others have in flight here.
  lose_power(unflushed);
  waiting_fences_.clear();
}

void SimDisk::power_on() {
  CHECK(!power_is_on_);
  CHECK(in_flight_.empty());
  simulation_.trace(name_, "power on");
  power_is_on_ = true;
}

void SimDisk::lose_power(Unflushed unflushed) {
  if (unflushed != Unflushed::kept) history_.power_cut();
  if (unflushed == Unflushed::kept) durable_ = current_;
  if (unflushed != Unflushed::at_random) pending_.clear();
  settle_all_pending();
  current_ = durable_;
  recount_blocks();
}

void SimDisk::settle_all_pending() {
  std::vector<std::uint64_t> order;
  for (const auto& [number, change] : pending_) order.push_back(number);
  shuffle(order, random_);
  // One cut favours keeping or dropping, so that long runs of either happen too.
  const std::uint64_t keep_percent = random_.below(101);
  for (const std::uint64_t number : order) {
    const Pending& change = pending_.at(number);
    if (random_.with_probability(1, 4)) {
      settle_torn(change);
    } else if (random_.with_probability(keep_percent, 100)) {
      settle_whole(change);
    }
  }
  pending_.clear();
}

void SimDisk::settle_whole(const Pending& change) {
  if (change.data.empty()) {
    durable_.clear(change.at, change.length);
  } else {
    durable_.write(change.at, change.data.view());
  }
}

// Each sector of a write, each block of a discard by itself.
void SimDisk::settle_torn(const Pending& change) {
  const std::uint64_t end = end_of_range(change.at.offset, change.length);
  if (change.data.empty()) {
    for (const std::uint64_t block : durable_.blocks(change.at, change.length)) {
      if (random_.with_probability(1, 2)) continue;
      const std::uint64_t from = std::max(change.at.offset, block * block_size);
      const std::uint64_t to = std::min(end, block * block_size + block_size);
      durable_.clear(Address{change.at.segment, from}, to - from);
    }
    return;
  }
  for (std::uint64_t from = change.at.offset; from < end;) {
    const std::uint64_t to = std::min(end, (from / disk::sector + 1) * disk::sector);
    if (random_.with_probability(1, 2)) {
      durable_.write(Address{change.at.segment, from},
                     change.data.view().subspan(from - change.at.offset, to - from));
    }
    from = to;
  }
}

void SimDisk::make_durable(std::uint64_t last, const std::vector<Segment>& segments) {
  const auto is_meant = [&](Segment segment) {
    return segments.empty() || std::ranges::contains(segments, segment);
  };
  for (auto at = pending_.begin(); at != pending_.end() && at->first <= last;) {
    const Pending& change = at->second;
    if (!is_meant(change.at.segment)) {
      ++at;
      continue;
    }
    settle_whole(change);
    at = pending_.erase(at);
  }
}

void SimDisk::apply_pending(Pending change) {
  if (change.data.empty()) {
    discard_current(change.at, change.length);
  } else {
    write_current(change.at, change.data.view());
  }
  pending_.emplace(++last_pending_, std::move(change));
}

// --- Space ---------------------------------------------------------------------------------------

std::set<Segment> SimDisk::data_segments() const {
  const Segment first{format::data_segment_bit};
  const std::vector<Segment> written = current_.list_segments(first, SIZE_MAX);
  std::set<Segment> all(written.begin(), written.end());
  for (auto one = preallocated_.lower_bound(first); one != preallocated_.end(); ++one) {
    all.insert(one->first);
  }
  return all;
}

std::uint64_t SimDisk::only_preallocated(Segment segment) const {
  const auto reserved = preallocated_.find(segment);
  if (reserved == preallocated_.end()) return 0;
  return static_cast<std::uint64_t>(std::ranges::count_if(
      reserved->second, [&](std::uint64_t block) { return !current_.has_block(segment, block); }));
}

bool SimDisk::has_block(Segment segment, std::uint64_t block) const {
  if (current_.has_block(segment, block)) return true;
  const auto preallocated = preallocated_.find(segment);
  return preallocated != preallocated_.end() && preallocated->second.contains(block);
}

std::uint64_t SimDisk::blocks_missing(Address at, std::uint64_t length) const {
  if (length == 0) return 0;
  std::uint64_t missing = 0;
  const std::uint64_t last = (end_of_range(at.offset, length) - 1) / block_size;
  for (std::uint64_t block = at.offset / block_size; block <= last; ++block) {
    if (!has_block(at.segment, block)) ++missing;
  }
  return missing;
}

void SimDisk::write_current(Address at, ByteView data) {
  used_blocks_ += blocks_missing(at, data.size());
  current_.write(at, data);
}

void SimDisk::discard_current(Address at, std::uint64_t length) {
  current_.clear(at, length);
  // Only whole blocks lose their room.
  const auto preallocated = preallocated_.find(at.segment);
  if (preallocated != preallocated_.end()) {
    const std::uint64_t end = end_of_range(at.offset, length);
    auto& blocks = preallocated->second;
    const std::uint64_t first = at.offset / block_size + (at.offset % block_size != 0 ? 1 : 0);
    blocks.erase(blocks.lower_bound(first), blocks.lower_bound(end / block_size));
    if (blocks.empty()) preallocated_.erase(preallocated);
  }
  recount_blocks();
}

void SimDisk::recount_blocks() {
  used_blocks_ = current_.block_count();
  for (const auto& [segment, blocks] : preallocated_) used_blocks_ += only_preallocated(segment);
}

// --- For tests and checkers ----------------------------------------------------------------------

Bytes SimDisk::peek(Address from, std::uint64_t length) const {
  return current_.read(from, length);
}
Bytes SimDisk::peek_durable(Address from, std::uint64_t length) const {
  return durable_.read(from, length);
}
void SimDisk::decay(Address in_block) {
  for (auto& [id, snapshot] : snapshots_) {
    if (snapshot.image.shares_block(current_, in_block)) snapshot.image.decay(in_block);
  }
  current_.decay(in_block);
  durable_.decay(in_block);
  recount_blocks();
}

Result<Bytes> SimDisk::read_from(const DiskImage& image, Address from, std::uint64_t length) const {
  if (!image.has_decayed(from, length)) return image.read(from, length);
  return fail(Errc::io, absl::StrCat(name_, ": a decayed block at or after ", to_string(from)));
}

Status SimDisk::check_partial_blocks(Address to, std::uint64_t length) const {
  const Address end{to.segment, to.offset + length};
  const bool is_log = format::is_log_segment(static_cast<std::uint64_t>(to.segment));
  if (to.offset % block_size != 0) TRY_STATUS(read_from(current_, to, 1));
  if (end.offset % block_size != 0 && !is_log) TRY_STATUS(read_from(current_, end, 1));
  return {};
}

void SimDisk::poke(Address to, ByteView data) {
  current_.write(to, data);
  durable_.write(to, data);
  recount_blocks();
}

void SimDisk::flip(Address at, std::byte bits) { poke(at, Bytes{peek(at, 1)[0] ^ bits}); }

void SimDisk::set_image(DiskImage image) {
  current_ = durable_ = std::move(image);
  pending_.clear();
  recount_blocks();
}

void SimDisk::become_copy_of(const SimDisk& other) {
  CHECK(in_flight_.empty() && other.in_flight_.empty());
  current_ = durable_ = other.current_;
  pending_.clear();
  preallocated_ = other.preallocated_;
  registers_ = other.registers_;
  snapshots_ = other.snapshots_;
  last_snapshot_ = other.last_snapshot_;
  admitted_ = other.admitted_;
  fenced_ = other.fenced_;
  history_ = other.history_;
  recount_blocks();
}

void SimDisk::become_copy_after_power_cut(const SimDisk& other, Unflushed unflushed) {
  CHECK(in_flight_.empty());
  if (unflushed == Unflushed::kept) current_ = other.current_;
  durable_ = other.durable_;
  pending_ = other.pending_;
  preallocated_ = other.preallocated_;
  registers_ = other.registers_;
  admitted_ = other.admitted_;
  fenced_ = other.fenced_;
  snapshots_ = other.snapshots_;
  last_snapshot_ = other.last_snapshot_;
  std::erase_if(fence_has_returned_, [this](LeaseNumber one) { return !fenced_.contains(one); });
  history_ = other.history_;
  lose_power(unflushed);
}

std::optional<disk::Register> SimDisk::peek_register(std::string_view name) const {
  const auto found = registers_.find(name);
  if (found == registers_.end()) return std::nullopt;
  return found->second;
}

std::vector<Segment> SimDisk::segments() const { return current_.list_segments(Segment{}, ~0ull); }

std::vector<std::uint64_t> SimDisk::blocks(Segment segment) const {
  return current_.blocks({segment, 0}, ~0ull);
}

std::uint64_t SimDisk::used_bytes() const { return used_blocks_ * block_size; }

LeaseCount SimDisk::count(LeaseNumber lease) const {
  const auto found = counts_.find(lease);
  return found == counts_.end() ? LeaseCount{} : found->second;
}

}  // namespace plumeria::sim
