#include "sim/cluster/cluster.h"

#include <absl/strings/str_cat.h>

#include "file_system/fsck/scan/check.h"
#include "runtime/base/number.h"
#include "schema/lock/open_locks.h"
#include "schema/lock/view.h"
#include "sim/checkers/lock_order.h"
#include "sim/cluster/backends/pool_backend.h"

namespace plumeria::sim {
namespace {

// What formats the store: a number that no clerk or server ever gets.
constexpr LeaseNumber maker{~0ull};
constexpr Duration start_limit = 300s;

SimulationOptions simulation_options(const ClusterOptions& options) {
  SimulationOptions simulation = options.simulation;
  simulation.seed = options.seed;
  simulation.event_budget = options.event_budget;
  return simulation;
}

KernelOptions kernel_options(const ClusterOptions& options, std::uint64_t life) {
  KernelOptions kernel = options.kernel;
  if (options.has_journal) kernel.requests_before = life << 32;
  kernel.cache_timeout =
      options.embedded ? fuse::for_ever : std::min(fuse::cache_timeout_max, options.lease / 5);
  return kernel;
}

Task<Status> format_disk(disk::VirtualDisk* disk, mount::FormatOptions options) {
  CO_TRY_STATUS(co_await disk->admit(maker));
  CO_TRY_STATUS(co_await mount::format_store(*disk, std::move(options)));
  CO_TRY_STATUS(co_await disk->flush());
  CO_TRY_STATUS(co_await disk->unbind(maker));
  co_return co_await disk->fence(maker);
}

std::unique_ptr<Backend> make_backend(SimNetwork& network, Node& inspector,
                                      const ClusterOptions& options) {
  if (options.store == StoreKind::pool) {
    return std::make_unique<PoolBackend>(network, inspector, options);
  }
  return std::make_unique<DiskBackend>(network, inspector, options);
}

// A rebuild may grant an open lock shared while a mount of a former epoch has it exclusively, but
// only if that mount lacks the inode's lock (docs/design/lock-servers.md, "Proven locks").
bool is_outdated_open_lock(lock::LockName name, const mount::Mount& exclusive,
                           const mount::Mount& shared) {
  return name.lock_class == lock::LockClass::open && shared.may_use(name) == lock::Mode::shared &&
         exclusive.status().clerk.epoch < shared.status().clerk.epoch &&
         exclusive.may_use(lock::inode_lock_of(name)) == lock::Mode::none;
}

}  // namespace

struct Cluster::LockChecker final : clerk::LockObserver {
  LockChecker(Cluster& c, std::size_t m)
      : cluster(c), mount(m), order([this](const std::string& what) {
          cluster.simulation_.violate(absl::StrCat("mount", mount, ": ", what));
        }) {}
  void granted(lock::LockName name, lock::Mode mode) override {
    cluster.check_grant(mount, name, lock::all_bytes, mode);
  }
  void granted_range(lock::LockName name, lock::Range range, lock::Mode mode) override {
    cluster.check_grant(mount, name, range, mode);
  }
  void asked(lock::LockName name, std::source_location by) override { order.asked(name, by); }
  clerk::PinOwner& pinned(clerk::PinOwner& clerk, lock::LockName name, lock::Mode mode,
                          std::source_location by) override {
    return order.pinned(clerk, name, mode, by);
  }
  void changed(lock::LockName name) override { order.changed(name); }
  void releasing(lock::LockName name) override { order.releasing(name); }
  void released(lock::LockName name) override { order.released(name); }

  Cluster& cluster;
  const std::size_t mount;
  LockOrder order;
};

// The members are destroyed from the last one up: tasks first.
struct Cluster::MountProcess {
  MountProcess(std::unique_ptr<StoreLink> to_store, Node& node, KernelOptions options,
               std::uint64_t seed)
      : link(std::move(to_store)), kernel(node, options, seed, applications) {}

  std::unique_ptr<StoreLink> link;
  Kernel kernel;
  std::optional<fs::Journal> journal;
  std::optional<Death> succeeded;
  std::unique_ptr<mount::Mount> mount;  // once the link is open
  bool up = false, ended = false;
  bool is_unmounted = false;  // its kernel serves nothing any more
  std::optional<Error> start_error;
  TaskScope tasks;         // of the process itself
  TaskScope applications;  // that use the mount
};

Cluster::Cluster(ClusterOptions options)
    : options_(options),
      simulation_(simulation_options(options)),
      network_(simulation_, options.network),
      random_(simulation_.stream("cluster")),
      inspector_(simulation_.add_node("inspector")),
      backend_(make_backend(network_, inspector_, options_)),
      mounts_(options.mounts) {
  for (std::size_t i = 0; i < mounts_.size(); ++i) {
    mounts_[i].node = &backend_->mount_node(i);
    mounts_[i].checker = std::make_unique<LockChecker>(*this, i);
    mounts_[i].node->check_each_step([&process = mounts_[i].process] {
      if (process && process->mount) process->mount->check_invariants();
    });
    const std::string& name = mounts_[i].node->name();
    if (is_read_only(i)) network_.set_identity(name, Identity::of(PeerRole::read_only, name));
  }
  format();
}

Cluster::~Cluster() {
  // Nothing may resume what is destroyed.
  for (std::size_t i = 0; i < mounts_.size(); ++i) {
    if (mounts_[i].node->alive()) mounts_[i].node->crash();
    bury_mount(i);
  }
}

DiskBackend& Cluster::disk_backend() const {
  CHECK(options_.store == StoreKind::disk);
  return static_cast<DiskBackend&>(*backend_);
}

PoolBackend& Cluster::pool_backend() const {
  CHECK(options_.store == StoreKind::pool);
  return static_cast<PoolBackend&>(*backend_);
}

void Cluster::format() {
  mount::FormatOptions format;
  format.label = "simulated";
  format.log_size = options_.log_size;
  format.geometry = options_.geometry;
  format.lease_duration = options_.lease;
  format.lease = maker;
  format.now = inspector_.world().clock.wall();
  format.hash_seed = random_.next();
  const Status made = simulation_.run(inspector_, format_disk(&inspection(), format));
  if (!made) simulation_.fail(absl::StrCat("cannot format: ", made.error().message()));
}

bool Cluster::server_is_up() const {
  return options_.embedded ? is_up(0) : disk_backend().server_is_up();
}

void Cluster::start_server() {
  if (options_.embedded) return start_mount(0);
  disk_backend().start_server();
}

// --- Mounts --------------------------------------------------------------------------------------

bool Cluster::is_up(std::size_t mount) const {
  const MountSlot& slot = mounts_[mount];
  return slot.process && slot.process->up && slot.node->alive();
}

std::optional<Error> Cluster::start_error(std::size_t mount) const {
  return mounts_[mount].process ? mounts_[mount].process->start_error : std::nullopt;
}

lock::LeaseNumber Cluster::lease_of(std::size_t mount) const {
  const MountSlot& slot = mounts_[mount];
  if (!slot.process || !slot.process->mount) return lock::LeaseNumber::none;
  return slot.process->mount->status().clerk.join_result.lease;
}

Kernel& Cluster::kernel(std::size_t mount) {
  CHECK(is_up(mount));
  return mounts_[mount].process->kernel;
}

mount::Mount& Cluster::mount(std::size_t mount) {
  CHECK(is_up(mount));
  return *mounts_[mount].process->mount;
}

void Cluster::bury_mount(std::size_t mount) { mounts_[mount].process.reset(); }

void Cluster::crash_mount(std::size_t mount) { mounts_[mount].node->crash(); }

fs::JournalMemory Cluster::journal_memory_of(std::size_t mount) {
  MountSlot& slot = mounts_[mount];
  slot.journal_memory.resize(options_.journal_size / sizeof(std::uint64_t));
  return {std::as_writable_bytes(std::span(slot.journal_memory)), slot.boot,
          [this](std::size_t size) { return size <= options_.journal_memory_max; }};
}

void Cluster::start_mount(std::size_t mount) { start_process(mount, std::nullopt); }

void Cluster::start_successor(std::size_t mount) {
  const MountProcess& dead = *mounts_[mount].process;
  const std::optional<mount::Risks> risks = dead.up ? dead.mount->risks() : std::nullopt;
  if (!risks) return start_mount(mount);
  start_process(mount, Death{*risks, dead.mount->lease_of_file_locks()});
}

void Cluster::start_process(std::size_t mount, std::optional<Death> succeeded) {
  MountSlot& slot = mounts_[mount];
  CHECK(!slot.process || !slot.node->alive());
  bury_mount(mount);
  std::unique_ptr<StoreLink> link = backend_->link(mount);
  const KernelOptions kernel = kernel_options(options_, slot.node->life());
  slot.process =
      std::make_unique<MountProcess>(std::move(link), *slot.node, kernel, random_.next());
  if (options_.has_journal && !is_read_only(mount)) {
    slot.process->journal.emplace(journal_memory_of(mount));
  }
  slot.process->succeeded = std::move(succeeded);
  slot.process->tasks.spawn(run_mount(mount, slot.process.get()));
}

Task<Status> Cluster::bring_up(std::size_t mount, MountProcess* process) {
  StoreLink& link = *process->link;
  CO_TRY_STATUS(co_await link.open());
  mount::MountOptions options;
  options.is_read_only = is_read_only(mount);
  options.label = absl::StrCat("mount", mount);
  if (options_.checks_locks) options.lock_observer = mounts_[mount].checker.get();
  options.cache_size = options_.cache_size;
  options.trim_log_above = options_.trim_log_above;
  options.discards_eagerly = options_.discards_eagerly;
  options.syncs_names = options_.syncs_names;
  options.syncs_close = options_.syncs_close;
  options.fails_after_loss = options_.fails_after_loss;
  if (mount == 0) options.callers = options_.callers;
  if (options_.kernel.has_processes) options.callers = &process->kernel.processes();
  if (process->journal) {
    options.journal = &*process->journal;
    options.unacknowledged = &process->kernel.processes().unacknowledged();
  }
  options.takes_over = process->succeeded.has_value();
  options.lock_holders = &process->kernel.lock_holders();
  options.transfers = mount >= options_.mounts_without_transfer;
  options.join_timeout = 20s;
  options.write_back_interval = options_.write_back_interval;
  options.seen_position = link.seen_position();
  process->mount =
      std::make_unique<mount::Mount>(node(mount).world(), link.disk(), link.transport(),
                                     link.coordinator(), process->kernel, std::move(options));
  process->kernel.set_operations(&process->mount->operations());
  CO_TRY_STATUS(co_await process->mount->start());
  if (const std::optional<Death>& death = process->succeeded) {
    CO_TRY_STATUS(co_await process->mount->inherit({}));
    CO_TRY_STATUS(process->mount->suffer(death->risks, death->lease_of_file_locks));
    co_await process->mount->protect_inherited();
  }
  co_return Status();
}

Task<void> Cluster::run_mount(std::size_t mount, MountProcess* process) {
  const Status started = co_await bring_up(mount, process);
  const std::string& name = mounts_[mount].node->name();
  if (started) {
    simulation_.trace(name, "is up");
    process->up = true;
    co_return;
  }
  simulation_.trace(name, absl::StrCat("cannot start: ", started.error().message()));
  process->start_error = started.error();
  process->ended = true;
}

Status Cluster::stop_mount(std::size_t mount) {
  CHECK(is_up(mount));
  MountProcess& process = *mounts_[mount].process;
  process.up = false;
  process.is_unmounted = true;
  auto stopped = simulation_.try_run(*mounts_[mount].node, process.mount->stop());
  if (stopped && *stopped) stopped = process.link->close();
  if (mounts_[mount].node->alive()) mounts_[mount].node->crash();  // The end of the process.
  bury_mount(mount);
  return stopped ? *stopped : fail(Errc::shut_down, "the mount died while it stopped");
}

void Cluster::pause_mount(std::size_t mount) { mounts_[mount].node->pause(); }
void Cluster::resume_mount(std::size_t mount) {
  mounts_[mount].node->resume();
  mounts_[mount].resumed_at = simulation_.now();
}

void Cluster::spawn(std::size_t mount, Task<void> task) {
  CHECK(is_up(mount));
  mounts_[mount].process->applications.spawn(std::move(task));
}

// --- All of it -----------------------------------------------------------------------------------

bool Cluster::all_up() const {
  if (!backend_->is_up()) return false;
  for (std::size_t i = 0; i < mounts_.size(); ++i) {
    if (!is_up(i) || mounts_[i].node->paused()) return false;
    if (mounts_[i].process->mount->status().rejoining) return false;
  }
  return true;
}

// What has died or could not start gets a new process.
void Cluster::restart_what_is_down() {
  backend_->restart_what_is_down();
  for (std::size_t i = 0; i < mounts_.size(); ++i) {
    MountSlot& slot = mounts_[i];
    const bool down = !slot.process || !slot.node->alive() || slot.process->ended;
    if (down && slot.process && slot.node->alive()) slot.node->crash();
    if (down) start_mount(i);
  }
}

void Cluster::wait_until_all_up(Duration limit) {
  const Duration end = simulation_.now() + limit;
  while (!all_up()) {
    if (simulation_.now() > end) simulation_.fail("the cluster does not come up");
    restart_what_is_down();
    const Duration before = simulation_.now();
    const bool is_up = simulation_.run_until([this] { return all_up(); }, 1s);
    // Only events move the clock there, and the next one may be more than a second away.
    if (!is_up && simulation_.now() == before) simulation_.run_for(1s);
  }
}

void Cluster::start() {
  backend_->start();
  wait_until_all_up(start_limit);
}

std::vector<std::string> Cluster::check() {
  auto report = simulation_.run(inspector_, fsck::run(inspector_.world(), inspection(), {}));
  if (!report) return {absl::StrCat("the check is impossible: ", report.error().message())};
  if (!simulation_.violation().empty()) report->problems.push_back(simulation_.violation());
  return report->problems;
}

std::vector<std::string> Cluster::check_after_imagined_power_cut(std::uint64_t seed) const {
  Simulation elsewhere(seed);
  Node& node = elsewhere.add_node("inspector");
  const std::unique_ptr<StoreCopy> copy = backend_->copy_after_power_cut(node);
  const auto report = elsewhere.run(node, fsck::run(node.world(), copy->disk(), {}));
  if (!report) return {absl::StrCat("the check is impossible: ", report.error().message())};
  return report->problems;
}

void Cluster::check_grant(std::size_t mount, lock::LockName name, lock::Range range,
                          lock::Mode mode) {
  // A mount that was paused past its lease may receive an old grant, which it cannot use.
  if (!lock::covers(mounts_[mount].process->mount->may_use(name, range), mode)) return;
  for (std::size_t other = 0; other < mounts_.size(); ++other) {
    const MountSlot& slot = mounts_[other];
    if (other == mount || !slot.process || !slot.process->mount || !slot.node->alive()) continue;
    const lock::Mode held = slot.process->mount->may_use(name, range);
    const mount::Mount &granted = *mounts_[mount].process->mount, &holder = *slot.process->mount;
    if (!lock::compatible(held, mode) && !is_outdated_open_lock(name, holder, granted) &&
        !is_outdated_open_lock(name, granted, holder)) {
      simulation_.violate(absl::StrCat("mount", mount, " is granted ", lock::mode_name(mode),
                                       " of ", lock::to_string(name), ", but mount", other,
                                       " still has ", lock::mode_name(held)));
    }
    // The kernel of a process that was stopped goes on serving what it has until that runs again.
    const bool was_stopped = slot.node->paused() || (slot.resumed_at > Duration{0} &&
                                                     simulation_.now() < slot.resumed_at + 100ms);
    if (name.lock_class != lock::LockClass::inode || mode != lock::Mode::exclusive || was_stopped) {
      continue;
    }
    if (slot.process->is_unmounted) continue;
    const std::string cached = slot.process->kernel.what_is_cached(InodeNumber{name.number});
    if (!cached.empty()) {
      simulation_.violate(absl::StrCat("mount", mount, " is granted exclusive of ",
                                       lock::to_string(name), ", but the kernel of mount", other,
                                       " still caches its ", cached));
    }
  }
}

}  // namespace plumeria::sim
