#include "sim/world/objects.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "runtime/base/checksum.h"
#include "sim/world/hardware.h"

namespace plumeria::sim {

SimPool::SimPool(Simulation& simulation, PoolOptions options, std::string name)
    : simulation_(simulation),
      options_(options),
      name_(std::move(name)),
      random_(simulation.stream(name_)),
      placement_groups_(placement_groups()) {}
SimPool::~SimPool() = default;

std::uint32_t SimPool::placement_group_of(std::string_view object, std::string_view space) const {
  const std::uint64_t hash = checksum(as_bytes(object), checksum(as_bytes(space)));
  const std::uint32_t first = space.ends_with(in_data_pool("")) ? options_.placement_groups : 0;
  return first + static_cast<std::uint32_t>(hash % options_.placement_groups);
}

// --- Faults --------------------------------------------------------------------------------------

void SimPool::set_stalled(std::uint32_t placement_group, bool is_stalled) {
  PlacementGroup& group = placement_groups_.at(placement_group);
  if (std::exchange(group.is_stalled, is_stalled) == is_stalled) return;
  simulation_.trace(name_, absl::StrCat("placement group ", placement_group,
                                        is_stalled ? " stalls" : " is back"));
  for (Callback& arrive : std::exchange(group.waiting, {})) {
    simulation_.after(random_.between(Duration{0}, options_.trip_time_max), std::move(arrive));
  }
}

void SimPool::set_monitors_away(bool are_away) {
  if (are_away == waiting_for_monitors_.has_value()) return;
  simulation_.trace(name_, are_away ? "the monitors are away" : "the monitors are back");
  if (are_away) {
    waiting_for_monitors_.emplace();
    return;
  }
  for (Callback& arrive : *waiting_for_monitors_) {
    simulation_.after(random_.between(Duration{0}, options_.monitor_time_max), std::move(arrive));
  }
  waiting_for_monitors_.reset();
}

void SimPool::set_cut_off(const Node& node, bool is_cut_off) {
  if (is_cut_off == cut_off_.contains(node.index())) return;
  simulation_.trace(name_, absl::StrCat(node.name(), is_cut_off ? " is cut off" : " is back"));
  if (is_cut_off) {
    cut_off_[node.index()].node = &node;
    return;
  }
  auto cut = cut_off_.extract(node.index());
  for (Callback& arrive : cut.mapped().waiting) travel(node, std::move(arrive));
}

void SimPool::cut_from(const Node& node, std::uint32_t part) {
  simulation_.trace(name_, absl::StrCat(node.name(), " is cut off from ",
                                        part == monitors ? "the monitors"
                                                         : absl::StrCat("placement group ", part)));
  cut_from_[{node.index(), part}].node = &node;
}

void SimPool::heal() {
  for (auto& [link, cut] : std::exchange(cut_from_, {})) {
    for (Callback& arrive : cut.waiting) travel(*cut.node, std::move(arrive));
  }
  for (std::uint32_t group = 0; group < placement_groups(); ++group) set_stalled(group, false);
  set_monitors_away(false);
  while (!cut_off_.empty()) set_cut_off(*cut_off_.begin()->second.node, false);
}

void SimPool::after_requests(const Node& node, std::uint64_t requests,
                             std::function<void()> action) {
  plan_ = Plan{&node, requests, std::move(action)};
}

std::vector<Status> SimPool::deliver_strays() {
  std::vector<Status> outcomes;
  for (const Stray& stray : std::exchange(strays_, {})) {
    outcomes.push_back(apply(stray.from, stray.object, stray.change));
  }
  return outcomes;
}

bool SimPool::call_plan_off() { return std::exchange(plan_, std::nullopt).has_value(); }

// --- The ways of a request -----------------------------------------------------------------------

Duration SimPool::trip_time() {
  if (options_.hardware != nullptr) return options_.hardware->model().latency;
  const bool straggles = random_.with_probability(options_.stragglers, 1'000'000);
  const Duration longest = straggles ? options_.straggler_time_max : options_.trip_time_max;
  return random_.between(options_.trip_time_min.value_or(options_.trip_time_max / 10), longest);
}

void SimPool::travel(const Node& node, Callback arrive, std::optional<Duration> takes) {
  simulation_.after(takes ? *takes : trip_time(),
                    [this, &node, arrive = std::move(arrive)]() mutable {
                      const auto cut = cut_off_.find(node.index());
                      if (cut == cut_off_.end()) return arrive();
                      cut->second.waiting.push_back(std::move(arrive));
                    });
}

Callback SimPool::unless_cut(const Node& node, std::uint32_t part, Callback arrive) {
  if (cut_from_.empty()) return arrive;
  return [this, &node, part, arrive = std::move(arrive)]() mutable {
    const auto cut = cut_from_.find({node.index(), part});
    if (cut == cut_from_.end()) return arrive();
    cut->second.waiting.push_back(std::move(arrive));
  };
}

void SimPool::to_placement_group(const Client& from, std::uint32_t placement_group,
                                 std::uint64_t bytes, Callback arrive) {
  PlacementGroup& group = placement_groups_[placement_group];
  // An OSD fetches the sender's map before it serves a request.
  Callback serve = [&group, epoch = from.epoch, arrive = std::move(arrive)]() mutable {
    group.epoch = std::max(group.epoch, epoch);
    arrive();
  };
  Callback serve_or_wait = [&group, serve = std::move(serve)]() mutable {
    if (!group.is_stalled) return serve();
    group.waiting.push_back(std::move(serve));
  };
  std::optional<Duration> takes;
  if (options_.hardware != nullptr) {
    takes = options_.hardware->send_to_osd(from.node, placement_group, bytes);
  }
  travel(from.node, unless_cut(from.node, placement_group, std::move(serve_or_wait)), takes);
}

void SimPool::to_monitors(const Client& from, Callback arrive) {
  arrive = unless_cut(from.node, monitors, std::move(arrive));
  travel(from.node, [this, arrive = std::move(arrive)]() mutable {
    if (waiting_for_monitors_) return waiting_for_monitors_->push_back(std::move(arrive));
    simulation_.after(random_.between(Duration{0}, options_.monitor_time_max), std::move(arrive));
  });
}

void SimPool::to_instance(std::shared_ptr<Client> to, Callback arrive,
                          std::optional<Duration> takes) {
  Callback deliver = [to, arrive = std::move(arrive)]() mutable {
    to->node.deliver(to->life, std::move(arrive));
  };
  travel(to->node, std::move(deliver), takes);
}

void SimPool::count(const Client& from, std::uint64_t& counter) {
  ++counter;
  if (!plan_ || plan_->node != &from.node || plan_->requests-- > 0) return;
  simulation_.after(Duration{0}, std::move(plan_->action));
  plan_.reset();
}

// --- What the cluster does -----------------------------------------------------------------------

Status SimPool::check_blocklist(const Client& from, std::uint32_t placement_group) {
  const auto entry = blocklist_.find(from.address);
  if (entry == blocklist_.end() || entry->second > placement_groups_[placement_group].epoch) {
    return {};
  }
  ++counts_.refused;
  return fail(Errc::fenced, absl::StrCat(from.address, " is blocklisted"));
}

void SimPool::add_to_blocklist(Client& from, const std::string& address) {
  simulation_.trace(name_, absl::StrCat(from.address, " blocklists ", address));
  blocklist_.emplace(address, ++epoch_);
  from.epoch = epoch_;
  watches_.erase(address);
  for (PlacementGroup& group : placement_groups_) {
    simulation_.after(random_.between(Duration{0}, options_.map_delay_max),
                      [&group, epoch = epoch_] { group.epoch = std::max(group.epoch, epoch); });
  }
}

const ObjectState* SimPool::find(const Client& from, const disk::ObjectName& object,
                                 disk::PoolSnapshot snapshot) {
  const auto found = objects_.find({from.space_in(object.pool), object.name});
  if (found == objects_.end()) return nullptr;
  if (snapshot == disk::PoolSnapshot::head || snapshots_.contains(snapshot)) {
    return found->second.at(snapshot);
  }
  return random_.with_probability(1, 2) ? found->second.head() : nullptr;
}

Status SimPool::apply(const Client& from, const disk::ObjectName& target,
                      const disk::ObjectChange& change) {
  const std::string& object = target.name;
  const disk::Pool which = from.resolve(target.pool);
  CHECK(belongs_to(which, change.context.sequence));
  const AppliedChange described{from.node, from.address, object, change.steps};
  if (is_missed_by_blocklist_ && blocklist_.contains(from.address) &&
      is_missed_by_blocklist_(described)) {
    ++counts_.missed;
  } else {
    TRY_STATUS(check_blocklist(from, placement_group_of(object, from.space_in(which))));
  }
  const auto entry = objects_.try_emplace({from.space_in(which), object}).first;
  StoredObject& stored = entry->second;
  const std::uint64_t used_before = stored.used_bytes();
  const Status done = stored.apply(change, is_full_[which] || used_bytes_ >= options_.quota);
  CHECK(which == disk::Pool::main || stored.head() == nullptr || stored.head()->keys.empty());
  used_bytes_ += stored.used_bytes() - used_before;
  if (stored.is_gone()) objects_.erase(entry);
  simulation_.mix(checksum(as_bytes(object), done.has_value()));
  if (simulation_.tracing()) {
    simulation_.trace(name_, absl::StrCat(from.address, " changes ", object, ": ",
                                          done ? "done" : done.error().message()));
  }
  if (!done) return fail(done.error().code, absl::StrCat("object ", object));
  if (on_change_) on_change_(described);
  return {};
}

void SimPool::remove_snapshot(disk::PoolSnapshot id) {
  if (snapshots_.erase(id) == 0) return;
  simulation_.after(random_.between(Duration{0}, options_.map_delay_max), [this, id] {
    for (auto& [name, stored] : objects_) stored.trim(id);
    std::erase_if(objects_, [](const auto& entry) { return entry.second.is_gone(); });
  });
}

// --- For tests and checkers ----------------------------------------------------------------------

std::vector<std::string> SimPool::objects(std::string_view space) const {
  std::vector<std::string> names;
  for (const auto& [name, stored] : objects_) {
    if (name.first == space && stored.at(disk::PoolSnapshot::head)) names.push_back(name.second);
  }
  return names;
}

ObjectState* SimPool::peek(std::string_view object, std::string_view space) {
  auto found = objects_.find({std::string(space), std::string(object)});
  if (found == objects_.end()) found = objects_.find({in_data_pool(space), std::string(object)});
  return found == objects_.end() ? nullptr : found->second.head();
}

void SimPool::lose(std::string_view object, std::string_view space) {
  for (const std::string& in : {std::string(space), in_data_pool(space)}) {
    const auto lost = objects_.extract({in, std::string(object)});
    if (lost) used_bytes_ -= lost.mapped().used_bytes();
  }
}

void SimPool::become_copy_of(const SimPool& other) {
  objects_ = other.objects_;
  used_bytes_ = other.used_bytes_;
  snapshots_ = other.snapshots_;
  last_snapshot_ = other.last_snapshot_;
  last_instance_ = std::max(last_instance_, other.last_instance_);  // Objects may hold addresses.
}

std::size_t SimPool::clones() const {
  std::size_t all = 0;
  for (const auto& [name, stored] : objects_) all += stored.clones();
  return all;
}

}  // namespace plumeria::sim
