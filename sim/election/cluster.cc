#include "sim/election/cluster.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "file_system/wal/log.h"
#include "lock_service/clerk/servers/coordinator_list.h"
#include "runtime/base/checksum.h"

namespace plumeria::election_test {
namespace {

lock::MachineId id_of(const std::string& process) {
  return lock::MachineId{checksum(as_bytes(machine_of(process)))};
}

serve::CandidateOptions candidate_options(const std::string& name, Duration lease_duration,
                                          Duration silence_limit) {
  serve::CandidateOptions options{.address = name,
                                  .label = name,
                                  .lease_duration = lease_duration,
                                  .log_size = wal::log_size_min,
                                  .machine = id_of(name)};
  options.silence_limit = silence_limit;
  return options;
}

Task<Status> run_and_exit(Lockd* lockd) {
  const Status ended = co_await lockd->candidate.run();
  lockd->node.simulation().after(1ms, [lockd] {
    if (lockd->node.alive()) lockd->node.crash();
  });
  co_return ended;
}

Task<void> pin_once(clerk::Clerk* clerk, lock::LockName lock) {
  (void)co_await clerk->acquire(lock, lock::Mode::exclusive);
}

}  // namespace

// ---- Processes ----

Process::Process(Cluster& cluster, const std::string& its_name)
    : name(its_name),
      node(cluster.simulation.add_node(name)),
      transport(cluster.network, node),
      disk(node.world(), cluster.disk.open(node, sim::Attachment::outside), cluster.gate, name) {}

Lockd::Lockd(Cluster& cluster, const serve::CandidateOptions& options)
    : Process(cluster, options.address), candidate(node.world(), disk, transport, options) {
  start(scope, run_and_exit(this), ended);
}

Mount::Mount(Cluster& cluster, const std::string& its_name, const MountOptions& options)
    : Process(cluster, its_name) {
  net::PeerId coordinator{};
  if (options.addresses.empty()) {
    serve::FinderOptions finding{.lease_duration = lease_time, .machine = id_of(name)};
    if (options.starts_candidates) {
      finding.label = name + ":/mnt";
      finding.on_vacancy = [this, &cluster](const serve::Vacancy& vacancy) {
        cluster.start_provisional(name, vacancy);
      };
    }
    auto finder = serve::CoordinatorFinder::start(node.world(), disk, transport, finding);
    coordinator = finder->coordinator();
    route = std::move(finder);
  } else {
    std::vector<net::PeerId> peers;
    for (const std::string& address : options.addresses)
      peers.push_back(transport.connect(address));
    auto list = std::make_unique<clerk::CoordinatorList>(transport, peers, id_of(name));
    coordinator = list->coordinator();
    route = std::move(list);
  }
  clerk::ClerkOptions clerk_options{.label = name};
  clerk_options.progress = [this] { return is_discarding ? ++progress : progress; };
  clerk_options.store_silence = [this] { return is_stalled ? lease_time : Duration(); };
  clerk.emplace(node.world(), *route, coordinator, clerk_options);
  clerk->set_handler(this);
  start(scope, clerk->join(1000s), joined);
}

void Mount::want(lock::LockName lock) {
  node.deliver(node.life(), [this, lock] { scope.spawn(pin_once(&*clerk, lock)); });
}

Task<void> Mount::prepare_release(lock::LockName, lock::Mode) {
  while (!can_write_back && !is_lost) co_await sleep_for(node.world(), 100ms);
}

Task<void> Mount::suspended(TimePoint) {
  ++suspensions;
  co_return;
}

// ---- The cluster ----

Cluster::Cluster(std::uint64_t seed) : simulation(seed) {}

Cluster::~Cluster() {
  const auto end = [](Process& process) {
    if (process.node.alive()) process.node.crash();
  };
  std::ranges::for_each(lockds, end);
  std::ranges::for_each(mounts, end);
  std::ranges::for_each(others, end);
}

Lockd& Cluster::start_lockd(const std::string& name, Duration lease_duration) {
  return lockds.emplace_back(*this, candidate_options(name, lease_duration, silence_limit));
}

void Cluster::start_provisional(const std::string& starter, const serve::Vacancy& vacancy) {
  simulation.after(process_start_time, [this, starter, vacancy] {
    auto options =
        candidate_options(absl::StrCat(starter, "-", lockds.size()), lease_time, silence_limit);
    options.is_provisional = true;
    options.stalled_version = vacancy.stalled_version;
    options.challenged_term = vacancy.challenged_term;
    options.on_stuck = [this, name = options.address] {
      sim::Node& node = std::ranges::find(lockds, name, &Lockd::name)->node;
      simulation.after(1ms, [&node] { node.crash(); });
    };
    // It is on the starter's machine, so the same mounts cannot reach it.
    for (const Mount& mount : mounts) {
      if (network.is_cut(mount.name, starter)) network.cut(mount.name, options.address);
      if (network.is_cut(starter, mount.name)) network.cut(options.address, mount.name);
    }
    lockds.emplace_back(*this, options);
  });
}

Mount& Cluster::start_mount(const std::string& name, const MountOptions& options) {
  return mounts.emplace_back(*this, name, options);
}

Process& Cluster::start_process(const std::string& name) {
  return others.emplace_back(*this, name);
}

Lockd& Cluster::add_coordinator(const std::string& name) {
  Lockd& lockd = start_lockd(name);
  EXPECT_TRUE(run_until([&] { return lockd.coordinates(); }, lease_time)) << name;
  return lockd;
}

Lockd& Cluster::add_member(const std::string& name) {
  Lockd& lockd = start_lockd(name);
  EXPECT_TRUE(run_until([&] { return lockd.has_groups(); }, lease_time)) << name;
  return lockd;
}

Mount& Cluster::add_mount(const std::string& name, const MountOptions& options) {
  Mount& mount = start_mount(name, options);
  EXPECT_TRUE(run_until([&] { return mount.is_joined(); }, lease_time)) << name;
  return mount;
}

Duration Cluster::acquire(Mount& mount, lock::LockName lock, Duration limit) {
  const Duration begun = simulation.now();
  mount.want(lock);
  EXPECT_TRUE(run_until([&] { return mount.holds(lock); }, limit))
      << mount.name << " does not get " << to_string(lock);
  return simulation.now() - begun;
}

void Cluster::cut_machines(const std::string& from, const std::string& to) {
  network.cut(from, to);
  for (const Lockd& lockd : lockds) {
    if (machine_of(lockd.name) == from) network.cut(lockd.name, to);
    if (machine_of(lockd.name) == to) network.cut(from, lockd.name);
  }
}

bool Cluster::run_until(const std::function<bool()>& done, Duration limit) {
  return simulation.run_until(
      [&] {
        check_exclusion();
        return done();
      },
      limit);
}

void Cluster::run_for(Duration duration) {
  bool is_over = false;
  simulation.after(duration, [&] { is_over = true; });
  run_until([&] { return is_over; }, 2 * duration);
}

void Cluster::check_exclusion() {
  const auto holders =
      std::ranges::count_if(mounts, [](const Mount& mount) { return mount.holds(contested); });
  if (holders > 1 && !std::exchange(has_two_holders_, true)) {
    ADD_FAILURE() << "two clerks hold the lock under leases that they trust";
  }
}

lock::View Cluster::view() const {
  return lock::decode_view(disk.peek_register(lock::view_register).value().value).value();
}

std::size_t Cluster::calls(Call::Kind kind, const std::string& by) const {
  return static_cast<std::size_t>(std::ranges::count_if(
      gate.begun, [&](const Call& call) { return call.kind == kind && call.by == by; }));
}

std::size_t Cluster::running_candidates() const {
  return static_cast<std::size_t>(
      std::ranges::count_if(lockds, [](const Lockd& lockd) { return lockd.node.alive(); }));
}

}  // namespace plumeria::election_test
