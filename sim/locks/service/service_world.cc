#include "sim/locks/service/service_world.h"

#include <absl/strings/str_cat.h>

#include <algorithm>

#include "runtime/base/coro/async.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/fault.h"
#include "schema/lock/view.h"

namespace plumeria::lock_test {
namespace {

constexpr disk::Segment guarded{1};

sim::SimulationOptions simulation_options(const ServiceOptions& options) {
  sim::SimulationOptions simulation{.seed = options.seed};
  if (options.wild_clocks) simulation.drift_ppm_max = 400'000;
  return simulation;
}

}  // namespace

ServiceWorld::ServiceWorld(ServiceOptions options)
    : options_(options),
      simulation_(simulation_options(options)),
      network_(simulation_, options.network),
      disk_(simulation_, {}),
      server_node_(simulation_.add_node("server")),
      random_(simulation_.stream("workload")),
      fences_on_disk_(options.locks) {
  disk_.on_change([this](auto) { check_disk(); });
  for (int i = 0; i < options_.members; ++i) {
    others_.emplace_back().node = &simulation_.add_node(absl::StrCat("member", i));
  }
  for (int i = 0; i < options_.clients; ++i) {
    machines_.push_back(std::make_unique<Machine>(*this, i));
  }
}

ServiceWorld::~ServiceWorld() {
  for (auto& machine : machines_) {
    if (machine->clerk_) machine->crash();
  }
  for (int i = 0; i < members(); ++i) {
    if (member_is_up(i)) crash_member(i);
  }
  if (server_) crash_server();
}

// ---- The server ----

// As `serve` does it: take over, replay what has surely no living owner, serve.
Task<void> ServiceWorld::bring_up(ServiceWorld* self, bool* up) {
  Task<Status> preparing = self->server_->prepare();
  Status status = co_await preparing;
  if (!status) self->simulation_.fail(status.error().message());
  std::vector<std::uint32_t> dead = self->server_->slots_of_the_dead();
  auto view = lock::decode_view(self->disk_.peek_register(lock::view_register)->value);
  for (const lock::LeaseRecord& record : view->leases) {
    if (!std::ranges::contains(dead, record.slot)) continue;
    if (self->lacks_fence(record.lease)) self->simulation_.fail("replayed before the fence");
    self->frozen_.erase(record.lease);
    self->recovered_.insert(record.lease);
  }
  Task<Status> marking = self->server_->mark_recovered(dead);
  status = co_await marking;
  if (!status) self->simulation_.fail(status.error().message());
  self->server_->serve();
  *up = true;
}

void ServiceWorld::start_server() {
  if (!server_node_.alive()) server_node_.start();
  server_transport_ = std::make_unique<sim::SimTransport>(network_, server_node_);
  server_disk_ = disk_.open(server_node_, sim::Attachment::outside);
  lockd::LockServerOptions options;
  options.lease_duration = options_.lease;
  options.silence_limit = options_.silence_limit;
  options.program_deadline = options_.program_deadline;
  options.in_process = options_.in_process;
  server_ = std::make_unique<lockd::LockServer>(server_node_.world(), *server_transport_,
                                                *server_disk_, *this, options);
  bool up = false;
  simulation_.run(server_node_, bring_up(this, &up));
}

void ServiceWorld::crash_server() {
  server_node_.crash();
  server_.reset();
  server_transport_.reset();
  server_disk_.reset();
}

Task<Status> ServiceWorld::recover(LeaseNumber dead, std::uint32_t slot) {
  if (lacks_fence(dead)) simulation_.fail("a log is replayed before its lease is fenced");
  const auto found = disk_.peek_register(lock::view_register);
  auto view = lock::decode_view(found->value);
  const lock::LeaseRecord* record = view->find(dead);
  if (record == nullptr || record->state != lock::LeaseState::recovering || record->slot != slot) {
    simulation_.fail("a log is replayed that the view does not give to anybody");
  }
  Task<void> replaying = sleep_for(server_node_.world(), random_.between(1ms, 300ms));
  co_await replaying;
  if (recovery_fails_ || random_.with_probability(recovery_failures_, 100)) {
    co_return fail(Errc::io, "the log cannot be read");
  }
  frozen_.erase(dead);
  recovered_.insert(dead);
  ++recoveries_;
  co_return Status{};
}

bool ServiceWorld::is_gone(LeaseNumber lease) const {
  return recovered_.contains(lease) && (!server_ || server_->view().find(lease) == nullptr);
}

// ---- The other lock servers ----

void ServiceWorld::start_member(int index) {
  OtherServer& it = other(index);
  if (!it.node->alive()) it.node->start();
  it.transport = std::make_unique<sim::SimTransport>(network_, *it.node);
  const net::PeerId coordinator = it.transport->connect("server");
  it.member = std::make_unique<lockd::Member>(it.node->world(), *it.transport, coordinator,
                                              lockd::MemberOptions{.address = it.node->name()});
  it.node->deliver(it.node->life(), [&it] { it.member->start(); });
}

void ServiceWorld::crash_member(int index) {
  OtherServer& it = other(index);
  it.node->crash();
  it.member.reset();
  it.transport.reset();
}

Status ServiceWorld::leave_member(int index) {
  Status left = simulation_.run(*other(index).node, other(index).member->leave());
  crash_member(index);
  return left;
}

bool ServiceWorld::all_take_part() const {
  for (const OtherServer& it : others_) {
    if (!it.member) continue;
    const lockd::MemberStatus status = it.member->status();
    if (status.groups == 0 || status.rebuilding) return false;
  }
  return true;
}

// ---- The clients ----

void ServiceWorld::crash_client(int index) { client(index).crash(); }
void ServiceWorld::start_client(int index) { client(index).start(); }

void ServiceWorld::start_workers() { working_ = true; }

std::uint64_t ServiceWorld::operations(int index) const {
  return machines_.at(static_cast<std::size_t>(index))->operations_;
}

void ServiceWorld::demand_progress(std::uint64_t more, Duration within) {
  std::vector<std::uint64_t> goals;
  for (int i = 0; i < clients(); ++i) goals.push_back(operations(i) + more);
  auto done = [&] {
    for (int i = 0; i < clients(); ++i) {
      if (operations(i) < goals[static_cast<std::size_t>(i)]) return false;
    }
    return true;
  };
  if (!simulation_.run_until(done, within)) {
    for (int i = 0; i < clients(); ++i) {
      const auto status = client(i).clerk().status();
      std::fprintf(stderr, "client %d: joined %d lost %d suspended %d, %llu of %llu\n", i,
                   client(i).joined(), status.lost, status.suspended,
                   static_cast<unsigned long long>(operations(i)),
                   static_cast<unsigned long long>(goals[static_cast<std::size_t>(i)]));
    }
    simulation_.fail("not everybody makes progress although the faults have ended");
  }
}

void ServiceWorld::demand_answers(Duration within) {
  stop_workers();
  const auto is_idle = [](const auto& machine) { return machine->operating_ == 0; };
  if (!simulation_.run_until([&] { return std::ranges::all_of(machines_, is_idle); }, within)) {
    simulation_.fail("a request is never answered although the faults have ended");
  }
}

// Where the fence is left out on purpose, check_disk() is to find that by what comes of it.
bool ServiceWorld::lacks_fence(LeaseNumber lease) const {
  return !disk_.is_fenced(lease) && !planted(Fault::no_fence);
}

void ServiceWorld::check_disk() {
  const Bytes bytes = disk_.peek({guarded, 0}, 8 * options_.locks);
  for (std::uint64_t i = 0; i < options_.locks; ++i) {
    const auto fence = load<std::uint64_t>(bytes.data() + 8 * i);
    if (fence < std::exchange(fences_on_disk_[i], fence)) {
      simulation_.fail("a write of a former holder has landed on that of a later one");
    }
  }
}

void ServiceWorld::check_program_pin(const Machine& machine, const ProgramPin& pin) {
  if (options_.wild_clocks || !machine.clerk_->usable()) return;
  for (const auto& other : machines_) {
    for (const ProgramPin& held : other->program_pins_) {
      if (&held == &pin || held.name != pin.name || !held.range.overlaps(pin.range)) continue;
      if (lock::compatible(held.mode, pin.mode) || !other->clerk_->usable()) continue;
      simulation_.fail(absl::StrCat("clients ", machine.index_, " and ", other->index_,
                                    " both hold bytes of ", to_string(pin.range)));
    }
  }
}

// Its number is above that of every earlier pin in conflict with it, unless one grant served both.
void ServiceWorld::check_program_fence(const ProgramPin& pin) {
  std::vector<ProgramPin>& past = past_pins_[pin.name];
  for (const ProgramPin& one : past) {
    if (!one.range.overlaps(pin.range) || lock::compatible(one.mode, pin.mode)) continue;
    if (one.fence < pin.fence || (one.fence == pin.fence && one.lease == pin.lease)) continue;
    simulation_.fail(absl::StrCat("the fence of bytes ", to_string(pin.range), " has not grown"));
  }
  if (pin.mode == Mode::exclusive) {
    std::erase_if(past, [&pin](const ProgramPin& one) { return pin.range.contains(one.range); });
  }
  past.push_back(pin);
}

void ServiceWorld::count_overtakers(const ProgramPin& pin, std::size_t grants_before,
                                    std::uint64_t requests) {
  std::vector<lock::Range>& granted = ranges_granted_[pin.name];
  std::uint64_t count = 0;
  for (std::size_t i = grants_before; i < granted.size(); ++i)
    count += granted[i].overlaps(pin.range);
  most_overtaken_ = std::max(most_overtaken_, (count + requests - 1) / requests);
  if (grants_used_[pin.name].insert(pin.fence).second) granted.push_back(pin.range);
}

// No other client that may believe in it has a conflicting pin, and no dead one's lock is touched
// before its log was replayed.
void ServiceWorld::check_pin(const Machine& machine, LockName name, Mode mode) {
  if (options_.wild_clocks || !machine.clerk_->usable()) return;
  for (const auto& other : machines_) {
    if (other.get() == &machine || !other->clerk_ || !other->joined_) continue;
    auto pins = other->pins_.find(name);
    if (pins == other->pins_.end()) continue;
    for (Mode held : pins->second) {
      if (lock::compatible(held, mode)) continue;
      if (other->node_.paused() || !other->clerk_->usable()) continue;
      simulation_.fail(absl::StrCat("clients ", machine.index_, " and ", other->index_,
                                    " both hold ", to_string(name)));
    }
  }
  for (const auto& [lease, locks] : frozen_) {
    auto found = locks.find(name);
    if (found == locks.end() || lock::compatible(found->second, mode)) continue;
    if (lease == machine.clerk_->join_result().lease) continue;
    simulation_.fail(absl::StrCat("client ", machine.index_, " holds ", to_string(name),
                                  " of lease ", raw(lease), " before its log was replayed"));
  }
}

Machine::Machine(ServiceWorld& world, int index)
    : world_(world),
      index_(index),
      node_(world.simulation_.add_node(absl::StrCat("client", index))) {}

Machine::~Machine() = default;

void Machine::start() {
  if (!node_.alive()) node_.start();
  transport_ = std::make_unique<sim::SimTransport>(world_.network_, node_);
  coordinator_ = transport_->connect("server");
  clerk::ClerkOptions options;
  options.label = node_.name();
  options.has_log = !world_.options_.programs;
  clerk_ = std::make_unique<clerk::Clerk>(node_.world(), *transport_, coordinator_, options);
  clerk_->set_handler(this);
  disk_ = world_.disk_.open(node_, sim::Attachment::outside);
  scope_ = std::make_unique<TaskScope>();
  node_.deliver(node_.life(), [this] {
    scope_->spawn(join(this));
    for (int i = 0; i < world_.options_.workers; ++i) scope_->spawn(work(this));
  });
}

void Machine::crash() {
  // Unless its log has been replayed already, and it does not know that it is over.
  if (joined_ && !world_.recovered_.contains(clerk_->join_result().lease)) {
    auto& frozen = world_.frozen_[clerk_->join_result().lease];
    for (std::uint64_t i = 0; i < world_.options_.locks; ++i) {
      for (auto lock_class : {lock::LockClass::inode, lock::LockClass::open}) {
        const LockName name{lock_class, i};
        if (clerk_->held(name) != Mode::none) frozen[name] = clerk_->held(name);
      }
    }
  }
  node_.crash();
  pins_.clear();  // The frames that go now drop theirs.
  scope_.reset();
  program_pins_.clear();
  waiting_for_whole_.clear();
  operating_ = 0;
  disk_.reset();
  clerk_.reset();
  transport_.reset();
  leaving_.clear();
  releasing_.clear();
  joined_ = lost_ = false;
}

void Machine::abandon() {
  lock::Outbox outbox;
  if (joined_) outbox.add(lock::Abandon{"it cannot write"});
  for (Bytes& bytes : outbox.take({.lease = clerk_->join_result().lease})) {
    transport_->send(coordinator_, net::Channel::lock, std::move(bytes), {});
  }
  crash();
}

Task<void> Machine::join(Machine* self) {
  while (!self->joined_) {
    Task<Result<clerk::JoinResult>> joining = self->clerk_->join(3s);
    Result<clerk::JoinResult> join_result = co_await joining;
    self->joined_ = join_result.has_value();
  }
}

Task<void> Machine::work(Machine* self) {
  sim::RandomStream& random = self->world_.random_;
  for (;;) {
    Task<void> pause = sleep_for(self->node_.world(), random.between(10us, 30ms));
    co_await pause;
    if (!self->world_.working_ || !self->joined_ || self->lost_) continue;
    const std::uint64_t locks = self->world_.options_.locks;
    LockName first{lock::LockClass::inode, random.below(locks)};
    LockName second{lock::LockClass::inode, random.below(locks)};
    if (second < first) std::swap(first, second);
    const Mode mode = random.with_probability(1, 2) ? Mode::shared : Mode::exclusive;
    Task<void> operation = self->world_.options_.file_locks ? operate_on_file_locks(self)
                           : self->world_.options_.programs
                               ? operate_as_program(self, first.number, mode)
                               : operate(self, first, second, mode);
    ++self->operating_;
    co_await operation;
    --self->operating_;
  }
}

Task<void> Machine::operate_on_file_locks(Machine* self) {
  co_await self->world_.file_locks_.transact(self->index_);
  ++self->operations_;
}

// Some operations only try, and some cancel their wait.
Task<Result<clerk::ProgramPin>> Machine::wait_as_program(Machine* self, clerk::ProgramWish wish) {
  sim::RandomStream& random = self->world_.random_;
  const World world = self->node_.world();
  const bool is_try = random.with_probability(1, 10), cancels = random.with_probability(1, 10);
  const std::uint64_t request = ++self->last_request_;
  if (cancels) {
    world.executor.at(world.clock.now() + random.between(1us, 3ms),
                      [self, request] { self->clerk_->cancel(request); });
  }
  self->waiting_for_whole_[wish.name] += !wish.range;
  auto taking = clerk::pin_for_program(*self->clerk_, wish, is_try, request);
  Result<clerk::ProgramPin> pin = co_await taking;
  self->waiting_for_whole_[wish.name] -= !wish.range;
  if (pin) co_return pin;
  const Errc code = pin.error().code;
  const bool is_expected = code == Errc::lost || (code == Errc::again && is_try) ||
                           (code == Errc::interrupted && cancels);
  if (!is_expected) self->world_.simulation_.fail(pin.error().message());
  co_return pin;
}

// Takes a lock of programs or some of its bytes, holds that a while, drops it.
Task<void> Machine::operate_as_program(Machine* self, std::uint64_t number, Mode mode) {
  ServiceWorld& world = self->world_;
  sim::RandomStream& random = world.random_;
  clerk::Clerk& clerk = *self->clerk_;
  clerk::ProgramWish wish{clerk.program_lock({"t", absl::StrCat(number)}), mode};
  if (random.with_probability(3, 4)) {
    const std::uint64_t first = random.below(200'000);
    wish.range = lock::Range{first, first + random.below(50'000)};
  }
  const std::size_t grants_before = world.ranges_granted_[wish.name].size();
  const std::uint64_t requests = wish.range ? 1 : 1 + self->waiting_for_whole_[wish.name];
  auto taking = wait_as_program(self, wish);
  const Result<clerk::ProgramPin> taken = co_await taking;
  if (!taken) co_return;
  const ServiceWorld::ProgramPin wanted{wish.name, wish.range.value_or(lock::all_bytes), mode,
                                        clerk.join_result().lease, taken->fence};
  world.count_overtakers(wanted, grants_before, requests);
  if (clerk.usable()) world.check_program_fence(wanted);
  const auto pin = self->program_pins_.insert(self->program_pins_.end(), wanted);
  self->world_.check_program_pin(*self, *pin);
  Task<void> holding = sleep_for(self->node_.world(), random.between(1us, 5ms));
  co_await holding;
  self->world_.check_program_pin(*self, *pin);
  self->program_pins_.erase(pin);
  ++self->operations_;
}

// The lease is not checked here, because it is the disk's duty to refuse the write.
Task<void> Machine::write_fence(Machine* self, LockName name, std::uint64_t fence) {
  Writer writer;
  writer.put(fence);
  const lock::LeaseNumber lease = self->clerk_->join_result().lease;
  const bool is_fenced = self->world_.disk_.is_fenced(lease) && !planted(Fault::no_fence);
  Task<Status> writing = self->disk_->write({guarded, 8 * name.number}, SharedBytes(writer.take()),
                                            lease, disk::Durability::logged);
  const Status written = co_await writing;
  if (written && is_fenced) self->world_.simulation_.fail("a write of a fenced lease was taken");
  if (!written && written.error().code != Errc::fenced) {
    self->world_.simulation_.fail(written.error().message());
  }
}

// Takes one or two locks in order, holds them a while, drops them.
Task<void> Machine::operate(Machine* self, LockName first, LockName second, Mode mode) {
  sim::RandomStream& random = self->world_.random_;
  std::vector<clerk::Pin> pins;
  std::vector<LockName> names{first};
  if (second != first && random.with_probability(1, 3)) names.push_back(second);
  bool refused = false;
  for (LockName name : names) {
    auto& grants = self->world_.grants_used_[name];
    const std::uint64_t grants_before = grants.size();
    const bool is_try = random.with_probability(1, 10);
    const bool may_be_sent_back = random.with_probability(1, 10);
    Task<Result<clerk::Pin>> taking = is_try ? self->clerk_->try_acquire(name, mode)
                                      : may_be_sent_back
                                          ? self->clerk_->acquire_unless_revoked(name, mode)
                                          : self->clerk_->acquire(name, mode);
    Result<clerk::Pin> pin = co_await taking;
    if (!pin && pin.error().code == Errc::lost) co_return;
    if (!pin && (pin.error().code != Errc::again || !(is_try || may_be_sent_back))) {
      self->world_.simulation_.fail(pin.error().message());
    }
    refused = !pin.has_value();
    if (refused) break;
    std::uint64_t& most = self->world_.most_overtaken_;
    most = std::max(most, grants.size() - grants_before);
    grants.insert(self->clerk_->fence(name));
    auto leaving = self->releasing_.find(name);
    if (leaving != self->releasing_.end() && !lock::covers(leaving->second, mode)) {
      self->world_.simulation_.fail("a pin was given during the release");
    }
    self->pins_[name].insert(mode);
    pins.push_back(std::move(*pin));
    self->world_.check_pin(*self, name, mode);
  }
  Task<void> holding = sleep_for(self->node_.world(), random.between(1us, 5ms));
  const std::uint64_t fence = self->clerk_->fence(first);
  if (!pins.empty()) co_await holding;
  if (!pins.empty() && mode == Mode::exclusive && random.with_probability(1, 8)) {
    Task<void> writing = write_fence(self, first, fence);
    co_await writing;
  }
  for (clerk::Pin& pin : pins) {
    self->world_.check_pin(*self, pin.name(), mode);
    auto& held = self->pins_[pin.name()];
    held.erase(held.find(mode));
    pin.drop();
  }
  if (!refused) ++self->operations_;
}

void Machine::revoke_begins(LockName name, Mode keep) {
  if (!leaving_.emplace(name, keep).second) world_.simulation_.fail("a revoke began twice");
}

Task<void> Machine::prepare_release(LockName name, Mode keep) {
  for (Mode mode : pins_[name]) {
    if (!lock::covers(keep, mode)) world_.simulation_.fail("released while pinned");
  }
  releasing_[name] = keep;
  Task<void> writing = sleep_for(node_.world(), world_.random_.between(1us, 3ms));
  co_await writing;
  for (Mode mode : pins_[name]) {
    if (!lock::covers(keep, mode)) world_.simulation_.fail("pinned during its release");
  }
  releasing_.erase(name);
  if (clerk_->held(name) <= keep && !lost_) world_.simulation_.fail("gone before it was released");
}

void Machine::revoke_ended(LockName name, Mode keep) {
  auto at = leaving_.find(name);
  if (at == leaving_.end() || at->second != keep) {
    world_.simulation_.fail("a revoke ended that had not begun");
  }
  leaving_.erase(at);
}

Task<void> Machine::suspended(TimePoint deadline) {
  ++suspensions_;
  // Only a machine that was stopped may miss the deadline.
  (void)deadline;
  co_return;
}

void Machine::lost(std::string_view) { lost_ = true; }

}  // namespace plumeria::lock_test
