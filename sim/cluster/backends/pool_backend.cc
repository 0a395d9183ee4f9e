#include "sim/cluster/backends/pool_backend.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "runtime/base/coro/async.h"
#include "runtime/base/testing/rare.h"

namespace plumeria::sim {
namespace {

constexpr const char* pool_store_name = "rados://pool/store";
// A mount needs another one when its first has been paused, or is a challenger.
constexpr std::size_t provisional_per_mount = 3;

Task<Result<std::unique_ptr<disk::ObjectDisk>>> open_pool_disk(SimPool& pool, Node& node) {
  return disk::ObjectDisk::open(node.world(), pool.open(node), pool_store_name);
}

lock::MachineId machine_of(const Node& node) { return lock::MachineId{node.index()}; }

void end_process(Node* node) {
  node->simulation().after(Duration{0}, [node, life = node->life()] {
    if (node->alive() && node->life() == life) node->crash();
  });
}

class PoolCopy final : public StoreCopy {
 public:
  PoolCopy(Node& node, const SimPool& original, const PoolOptions& options)
      : node_(node), copy_(node.simulation(), options) {
    copy_.become_copy_of(original);
    auto opened = node.simulation().run(node, open_pool_disk(copy_, node));
    if (!opened) node.simulation().fail(opened.error().message());
    disk_ = std::move(*opened);
  }
  ~PoolCopy() override {
    if (node_.alive()) node_.crash();
  }
  disk::VirtualDisk& disk() override { return *disk_; }

 private:
  Node& node_;
  SimPool copy_;
  std::unique_ptr<disk::ObjectDisk> disk_;
};

}  // namespace

class PoolBackend::Link final : public StoreLink {
 public:
  Link(PoolBackend& backend, std::size_t mount)
      : backend_(backend),
        mount_(mount),
        node_(backend.mount_node(mount)),
        transport_(backend.network_, node_) {}

  Task<Status> open() override {
    CO_TRY(disk_, co_await open_pool_disk(backend_.pool_, node_));
    serve::FinderOptions options;
    options.lease_duration = backend_.options_.lease;
    options.machine = machine_of(node_);
    options.label = node_.name();
    options.on_vacancy = [this](const serve::Vacancy& vacancy) {
      backend_.fill_vacancy(mount_, vacancy);
    };
    finder_ = serve::CoordinatorFinder::start(node_.world(), *disk_, transport_, options);
    co_return Status();
  }
  disk::VirtualDisk& disk() override { return *disk_; }
  net::Transport& transport() override { return *finder_; }
  net::PeerId coordinator() const override { return finder_->coordinator(); }
  Status close() override {
    const auto closed = node_.simulation().try_run(node_, stop_and_close());
    return closed ? *closed : fail(Errc::shut_down, "the mount died while it stopped");
  }

 private:
  Task<Status> stop_and_close() {
    co_await finder_->leave();
    co_await finder_->stop();
    co_return co_await disk_->close();
  }

  PoolBackend& backend_;
  const std::size_t mount_;
  Node& node_;
  SimTransport transport_;
  std::unique_ptr<disk::ObjectDisk> disk_;
  std::unique_ptr<serve::CoordinatorFinder> finder_;
};

// The members are destroyed from the last one up: tasks first.
struct PoolBackend::CandidateProcess {
  std::unique_ptr<disk::ObjectDisk> disk;
  std::unique_ptr<SimTransport> transport;
  std::unique_ptr<serve::Candidate> candidate;
  TaskScope tasks;
};

bool PoolBackend::CandidateSlot::coordinates() const {
  return runs() && process->candidate &&
         process->candidate->role() == serve::Candidate::Role::coordinator;
}

PoolBackend::PoolBackend(SimNetwork& network, Node& inspector, const ClusterOptions& options)
    : options_(options),
      simulation_(inspector.simulation()),
      network_(network),
      inspector_(inspector),
      random_(simulation_.stream("candidates")),
      pool_(simulation_, options.pool),
      writers_(simulation_, pool_) {
  CHECK(!options.embedded);
  for (std::size_t i = 0; i < options.lock_servers; ++i) {
    candidates_.emplace_back().node = &simulation_.add_node(absl::StrCat("lockd", i));
  }
  for (std::size_t mount = 0; mount < options.mounts; ++mount) {
    mount_nodes_.push_back(&simulation_.add_node(absl::StrCat("mount", mount)));
    for (std::size_t i = 0; i < provisional_per_mount; ++i) {
      CandidateSlot& slot = candidates_.emplace_back();
      slot.node = &simulation_.add_node(absl::StrCat("provisional", mount, ".", i));
      slot.node->crash();
      slot.starter = mount;
    }
  }
  auto created = simulation_.run(
      inspector,
      disk::ObjectDisk::create(inspector.world(), pool_.open_for_mkfs(inspector), pool_store_name));
  if (!created) simulation_.fail(absl::StrCat("cannot create: ", created.error().message()));
  inspection_ = std::move(*created);
  pool_.on_change([this](const AppliedChange& change) { changed(change); });
}

PoolBackend::~PoolBackend() {
  // Nothing may resume what is destroyed.
  for (CandidateSlot& slot : candidates_) {
    if (slot.node->alive()) slot.node->crash();
  }
  inspector_.crash();
}

std::unique_ptr<StoreLink> PoolBackend::link(std::size_t mount) {
  if (!mount_nodes_[mount]->alive()) mount_nodes_[mount]->start();
  return std::make_unique<Link>(*this, mount);
}

bool PoolBackend::is_up() const {
  return std::ranges::all_of(candidates_, [](const CandidateSlot& slot) {
    return slot.starter || (slot.runs() && !slot.node->paused());
  });
}

void PoolBackend::restart_what_is_down() {
  for (CandidateSlot& slot : candidates_) {
    if (!slot.starter && !slot.runs()) start_candidate(slot, {});
  }
}

Status PoolBackend::finish() {
  const Duration limit = 10 * options_.lease;
  for (const bool is_provisional : {true, false}) {
    for (CandidateSlot& slot : candidates_) {
      if (slot.starter.has_value() != is_provisional || !slot.runs()) continue;
      if (!is_provisional) {
        CandidateProcess* process = slot.process.get();
        simulation_.run_until([process] { return process->candidate != nullptr; }, limit);
        slot.node->deliver(slot.node->life(), [process] { process->candidate->stop(); });
      }
      if (simulation_.run_until([&slot] { return !slot.runs(); }, limit)) continue;
      return fail(Errc::in_use, absl::StrCat(slot.node->name(), " does not end"));
    }
  }
  return {};
}

// --- Candidates ----------------------------------------------------------------------------------

std::vector<Node*> PoolBackend::candidate_nodes() const {
  std::vector<Node*> nodes;
  for (const CandidateSlot& slot : candidates_) nodes.push_back(slot.node);
  return nodes;
}

std::vector<std::vector<Node*>> PoolBackend::machines() const {
  std::vector<std::vector<Node*>> all;
  for (Node* node : mount_nodes_) all.push_back({node});
  for (const CandidateSlot& slot : candidates_) {
    (slot.starter ? all[*slot.starter] : all.emplace_back()).push_back(slot.node);
  }
  return all;
}

Node* PoolBackend::coordinator() const {
  Node* newest = nullptr;
  std::uint64_t newest_epoch = 0;
  for (const CandidateSlot& slot : candidates_) {
    if (!slot.coordinates()) continue;
    const std::uint64_t epoch = slot.process->candidate->status().locks.epoch;
    if (epoch <= newest_epoch) continue;
    newest = slot.node;
    newest_epoch = epoch;
  }
  return newest;
}

std::optional<lockd::LockServerStatus> PoolBackend::coordinator_status() const {
  const auto slot = std::ranges::find(candidates_, coordinator(), &CandidateSlot::node);
  if (slot == candidates_.end()) return std::nullopt;
  return slot->process->candidate->status().locks;
}

void PoolBackend::fill_vacancy(std::size_t mount, const serve::Vacancy& vacancy) {
  const auto slot = std::ranges::find_if(
      candidates_, [mount](const auto& one) { return one.starter == mount && !one.runs(); });
  if (slot == candidates_.end()) return;
  rarely<"world: a mount starts a provisional candidate">();
  ++provisional_starts_;
  start_candidate(*slot, vacancy);
}

void PoolBackend::start_candidate(CandidateSlot& slot, const serve::Vacancy& vacancy) {
  CHECK(!slot.runs());
  slot.process.reset();
  if (!slot.node->alive()) slot.node->start();
  slot.process = std::make_unique<CandidateProcess>();
  slot.node->deliver(slot.node->life(), [this, &slot, vacancy] {
    slot.process->tasks.spawn(run_candidate(&slot, vacancy));
  });
}

Task<Status> PoolBackend::stand(CandidateSlot* slot, serve::Vacancy vacancy) {
  Node& node = *slot->node;
  CandidateProcess& process = *slot->process;
  const Duration start_time = random_.between(Duration{0}, options_.lease / 40);
  co_await sleep_for(node.world(), start_time);
  CO_TRY(process.disk, co_await open_pool_disk(pool_, node));
  serve::CandidateOptions options;
  options.address = options.label = node.name();
  options.lease_duration = options_.lease;
  options.silence_limit = options_.silence_limit;
  options.log_size = options_.log_size;
  options.geometry = options_.geometry;
  options.is_provisional = slot->starter.has_value();
  options.stalled_version = vacancy.stalled_version;
  options.challenged_term = vacancy.challenged_term;
  options.machine = machine_of(slot->starter ? mount_node(*slot->starter) : node);
  options.on_stuck = [&node] { end_process(&node); };
  process.transport = std::make_unique<SimTransport>(network_, node);
  process.candidate = std::make_unique<serve::Candidate>(node.world(), *process.disk,
                                                         *process.transport, std::move(options));
  CO_TRY_STATUS(co_await process.candidate->run());
  co_return co_await process.disk->close();
}

Task<void> PoolBackend::run_candidate(CandidateSlot* slot, serve::Vacancy vacancy) {
  const Status ended = co_await stand(slot, vacancy);
  Node* node = slot->node;
  if (!ended) simulation_.violate(absl::StrCat(node->name(), " fails: ", ended.error().message()));
  simulation_.trace(node->name(), "ends");
  end_process(node);
}

// --- Looking on ----------------------------------------------------------------------------------

std::unique_ptr<StoreCopy> PoolBackend::copy_after_power_cut(Node& elsewhere) const {
  return std::make_unique<PoolCopy>(elsewhere, pool_, options_.pool);
}

void PoolBackend::changed(const AppliedChange& change) {
  const PoolWriters::Kind kind = writers_.changed(change);
  if (gaps_) gaps_->changed(change);
  // A change of a pool is never torn, so the place makes no difference.
  if (kind == PoolWriters::Kind::segment_or_index && on_change_) on_change_(Place::anywhere);
  if (kind != PoolWriters::Kind::new_writer || !at_next_replay_) return;
  // A candidate changes segments only in a replay.
  const auto sender = std::ranges::find(candidates_, &change.node, &CandidateSlot::node);
  if (sender != candidates_.end()) std::exchange(at_next_replay_, {})(*sender->node);
}

void PoolBackend::add_marks(Marks& marks) {
  marks["world: write refused by a fence"] += pool_.counts().refused;
  marks["pool: blocklist entry"] += pool_.blocklist_entries();
  marks["pool: late write misses the blocklist"] += pool_.counts().missed;
  marks["pool: request"] += pool_.counts().requests();
}

}  // namespace plumeria::sim
