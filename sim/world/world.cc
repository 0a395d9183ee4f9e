#include "sim/world/world.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>

#include "runtime/base/checksum.h"
#include "runtime/base/coro/task_context.h"
#include "runtime/base/number.h"
#include "sim/world/which_run.h"

namespace plumeria::sim {
namespace {

constexpr std::int64_t parts_of_rate = 1'000'000;
// 2026-01-01 00:00:00 UTC: what a wall clock without skew shows at the start.
constexpr std::int64_t wall_start = 1'767'225'600ll * 1'000'000'000ll;

constexpr std::uint64_t timers_max = 1u << 24;  // of one node at one time

template <class T>
std::size_t take_place(std::vector<T>& all, std::vector<std::size_t>& free) {
  if (free.empty()) {
    all.emplace_back();
    return all.size() - 1;
  }
  const std::size_t place = free.back();
  free.pop_back();
  return place;
}

std::uint64_t split_mix(std::uint64_t& state) {
  std::uint64_t z = (state += 0x9e3779b97f4a7c15ull);
  z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9ull;
  z = (z ^ (z >> 27)) * 0x94d049bb133111ebull;
  return z ^ (z >> 31);
}
std::uint64_t rotate_left(std::uint64_t x, int k) { return (x << k) | (x >> (64 - k)); }

std::string& hint_storage() {
  static std::string hint;
  return hint;
}

}  // namespace

void set_replay_hint(std::string hint) { hint_storage() = std::move(hint); }
const std::string& replay_hint() { return hint_storage(); }

// --- RandomStream --------------------------------------------------------------------------------

RandomStream::RandomStream(std::uint64_t seed) {
  for (std::uint64_t& word : state_) word = split_mix(seed);
}

std::uint64_t RandomStream::next() {
  const std::uint64_t result = rotate_left(state_[1] * 5, 7) * 9;
  const std::uint64_t t = state_[1] << 17;
  state_[2] ^= state_[0];
  state_[3] ^= state_[1];
  state_[1] ^= state_[2];
  state_[0] ^= state_[3];
  state_[2] ^= t;
  state_[3] = rotate_left(state_[3], 45);
  return result;
}

// --- Node ----------------------------------------------------------------------------------------

Node::Node(Simulation& simulation, std::string name, std::uint64_t index, Skew skew,
           std::uint64_t seed)
    : simulation_(simulation),
      name_(std::move(name)),
      index_(index),
      skew_(skew),
      random_(seed),
      cost_(seed + 1) {}
Node::~Node() = default;

std::int64_t Node::local_elapsed() const {
  const std::int64_t elapsed = simulation_.now().count(), rate = parts_of_rate + skew_.drift_ppm;
  return elapsed / parts_of_rate * rate +
         elapsed % parts_of_rate * rate / parts_of_rate;  // without an overflow
}

Duration Node::true_elapsed(TimePoint when) const {
  const auto local = static_cast<__int128>((when.time_since_epoch() - skew_.boot_offset).count());
  if (local <= 0) return Duration{0};
  const __int128 rate = parts_of_rate + skew_.drift_ppm;
  return Duration(
      static_cast<Duration::rep>((local * parts_of_rate + rate - 1) / rate));  // Never early.
}

TimePoint Node::NodeClock::now() const {
  return TimePoint(node_.skew_.boot_offset + Duration(node_.local_elapsed()));
}
WallTime Node::NodeClock::wall() const {
  return WallTime{wall_start + node_.skew_.wall_offset + node_.local_elapsed()};
}

void Node::NodeExecutor::post(Callback callback) {
  node_.draw_long_queue();
  node_.enqueue(Ready{std::move(callback), nullptr});
}
void Node::NodeExecutor::resume(std::coroutine_handle<> coroutine) {
  node_.enqueue(Ready{nullptr, coroutine});
}

TimerId Node::NodeExecutor::at(TimePoint when, Callback callback) {
  const std::uint64_t number = ++node_.last_timer_ * timers_max;
  if (!node_.alive_) return TimerId{number};
  const std::size_t place = take_place(node_.timers_, node_.free_timers_);
  CHECK(place < timers_max);
  Timer& timer = node_.timers_[place];
  timer.id = TimerId{number + place};
  timer.callback = std::move(callback);
  const Duration due = std::max(node_.true_elapsed(when), node_.simulation_.now());
  node_.simulation_.schedule(due, &node_, raw(timer.id));
  return timer.id;
}

void Node::NodeExecutor::cancel(TimerId timer) {
  if (node_.is_set(timer)) node_.take(timer);
}

bool Node::is_set(TimerId timer) const {
  const std::size_t place = raw(timer) % timers_max;
  return timer != TimerId::none && place < timers_.size() && timers_[place].id == timer;
}

Callback Node::take(TimerId timer) {
  const std::size_t place = raw(timer) % timers_max;
  timers_[place].id = TimerId::none;
  free_timers_.push_back(place);
  return std::move(timers_[place].callback);
}

// The timer stays cancellable until it really runs: its turn in the queue looks it up again.
void Node::timer_due(TimerId timer) {
  if (is_set(timer)) enqueue_overtaking(Ready{.timer = timer});
}

void Node::deliver(std::uint64_t life, Callback callback) {
  if (life == life_) enqueue(Ready{std::move(callback), nullptr});
}

void Node::enqueue(Ready&& ready) {
  if (!alive_) return;
  ready_.push_back(std::move(ready));
  schedule_wake();
}

void Node::deliver_from_network(std::uint64_t life, Callback callback) {
  if (life == life_) enqueue_overtaking(Ready{std::move(callback), nullptr});
}

void Node::enqueue_overtaking(Ready&& ready) {
  if (!alive_) return;
  (has_long_queue() || !overtaking_.empty() ? overtaking_ : ready_).push_back(std::move(ready));
  schedule_wake();
}

// A long queue begins only at an empty one, which has no earlier event of the network in it.
void Node::draw_long_queue() {
  const Duration longest = simulation_.options_.long_queue_max, now = simulation_.now();
  if (longest == Duration() || now < next_long_queue_ || !ready_.empty()) return;
  long_queue_until_ = now + cost_.between(Duration(), longest);
  next_long_queue_ = long_queue_until_ + cost_.between(Duration(), 40 * longest);
  simulation_.trace(name_, "has a long queue");
  simulation_.at(long_queue_until_, [this] { schedule_wake(); });
}

bool Node::has_long_queue() const { return simulation_.now() < long_queue_until_; }

void Node::schedule_wake() {
  if (wake_scheduled_ || paused_) return;
  if (overtaking_.empty() && (ready_.empty() || has_long_queue())) return;
  wake_scheduled_ = true;
  simulation_.schedule(std::max(simulation_.now(), busy_until_), this, 0);
}

void Node::wake() {
  wake_scheduled_ = false;
  std::deque<Ready>& queue = has_long_queue() || !overtaking_.empty() ? overtaking_ : ready_;
  if (!alive_ || paused_ || queue.empty()) return;
  Ready ready = std::move(queue.front());
  queue.pop_front();
  simulation_.mix(index_);
  const auto cost_max = simulation_.options_.callback_cost_max;
  busy_until_ = simulation_.now() + cost_.between(Duration{0}, cost_max);
  if (ready.coroutine) {
    go_on_with(ready.coroutine);
    ready.coroutine.resume();
  } else if (ready.timer == TimerId::none) {
    ready.callback();
  } else if (is_set(ready.timer)) {
    take(ready.timer)();
  }
  if (step_check_ && alive_) step_check_();
  schedule_wake();
}

void Node::pause() {
  CHECK(alive_);
  simulation_.trace(name_, "paused");
  paused_ = true;
}

void Node::resume() {
  CHECK(alive_);
  simulation_.trace(name_, "resumed");
  paused_ = false;
  schedule_wake();
}

void Node::crash() {
  CHECK(alive_);
  simulation_.trace(name_, "crashed");
  simulation_.mix(index_ ^ 0xdeadull);
  alive_ = false;
  paused_ = false;
  // Destroyed only after the queue is empty: a callback's destructor may post (which does nothing).
  const std::array dropped{std::exchange(ready_, {}), std::exchange(overtaking_, {})};
  auto timers = std::exchange(timers_, {});
  free_timers_.clear();
  for (auto& hook : crash_hooks_) hook();
}

void Node::start() {
  CHECK(!alive_);
  simulation_.trace(name_, "started");
  alive_ = true;
  ++life_;
}

// --- Simulation ----------------------------------------------------------------------------------

Simulation::Simulation(SimulationOptions options) : options_(options) { note_seed(options.seed); }
Simulation::~Simulation() = default;

RandomStream Simulation::stream(std::string_view purpose) const {
  return RandomStream(checksum(as_bytes(purpose), options_.seed));
}

Node& Simulation::add_node(std::string name) {
  RandomStream random = stream(absl::StrCat("skew of ", name));
  const auto around_zero = [&random](std::int64_t max) {
    const auto width = static_cast<std::uint64_t>(2 * max);
    return static_cast<std::int64_t>(random.between(0, width)) - max;
  };
  Skew skew;
  skew.drift_ppm = around_zero(options_.drift_ppm_max);
  skew.boot_offset = random.between(1s, Duration(1000h));
  skew.wall_offset = around_zero(options_.wall_offset_max.count());
  return add_node(std::move(name), skew);
}

Node& Simulation::add_node(std::string name, Skew skew) {
  const std::uint64_t seed = stream(absl::StrCat("node ", name)).next();
  nodes_.push_back(std::unique_ptr<Node>(
      new Node(*this, std::move(name), static_cast<std::uint64_t>(nodes_.size()), skew, seed)));
  return *nodes_.back();
}

void Simulation::at(Duration when, Callback callback) {
  const std::size_t place = take_place(callbacks_, free_places_);
  callbacks_[place] = std::move(callback);
  schedule(when, nullptr, place);
}

void Simulation::schedule(Duration when, Node* node, std::uint64_t what) {
  CHECK(when >= now_);
  const Duration wait = when - now_;
  queues_[(wait > 200us) + (wait > 50ms)].push({when, ++last_order_, node, what});
}

bool Simulation::step() { return step_until(Duration::max()); }

bool Simulation::step_until(Duration end) {
  Queue* first = nullptr;
  for (Queue& queue : queues_) {
    if (!queue.empty() && (first == nullptr || first->top() > queue.top())) first = &queue;
  }
  if (first == nullptr || first->top().time > end) return false;
  const Event event = first->top();
  first->pop();
  now_ = event.time;
  if (++events_ > options_.event_budget) fail("the event budget is spent: an endless loop");
  mix(static_cast<std::uint64_t>(now_.count()));
  if (event.node == nullptr) {
    Callback callback = std::move(callbacks_[event.what]);
    free_places_.push_back(event.what);
    callback();
  } else if (event.what == 0) {
    event.node->wake();
  } else {
    event.node->timer_due(TimerId{event.what});
  }
  return true;
}

void Simulation::run_for(Duration duration) {
  const Duration end = now_ + duration;
  while (step_until(end)) {
  }
  now_ = end;
}

bool Simulation::run_until(const std::function<bool()>& done, Duration limit) {
  const Duration end = now_ + limit;
  while (!done()) {
    if (!step_until(end)) return false;
  }
  return true;
}

Task<void> Simulation::mark_done(Task<void> task, bool* done) {
  co_await task;
  *done = true;
}

void Simulation::drive(Node& node, TaskScope& scope, Task<void> task, const bool* done,
                       Duration limit) {
  CHECK(node.alive());
  const std::uint64_t life = node.life();
  const auto held = std::make_shared<Task<void>>(std::move(task));
  node.deliver(life, [&scope, held] { scope.spawn(std::move(*held)); });
  const auto crashed = [&] { return !node.alive() || node.life() != life; };
  if (!run_until([&] { return *done || crashed(); }, limit)) {
    fail(absl::StrCat("a task on ", node.name(), " did not end within ", limit / 1s,
                      " s of virtual time"));
  }
}

bool Simulation::try_run(Node& node, Task<void> task, Duration limit) {
  bool done = false;
  {
    TaskScope scope;
    drive(node, scope, mark_done(std::move(task), &done), &done, limit);
  }
  return done;
}

void Simulation::run(Node& node, Task<void> task, Duration limit) {
  if (!try_run(node, std::move(task), limit)) {
    fail("the node crashed while a task ran that had to end");
  }
}

void Simulation::mix(std::uint64_t value) {
  std::uint64_t state = trace_hash_ ^ value;
  trace_hash_ = split_mix(state);
}

void Simulation::trace(std::string_view where, std::string_view what) {
  if (!trace_sink_) return;
  trace_sink_(absl::StrCat(now_ / 1us, " us ", std::string(where), ": ", std::string(what)));
}

void Simulation::violate(std::string_view what) {
  trace("checker", what);
  if (!violation_.empty()) return;
  violation_ = absl::StrCat("at ", now_ / 1us, " us: ", std::string(what));
}

void Simulation::fail(std::string_view what) const {
  std::fprintf(stderr, "simulation failed at %lld us: %.*s\n%s\n",
               static_cast<long long>(now_ / 1us), static_cast<int>(what.size()), what.data(),
               which_run().c_str());
  std::fflush(stderr);
  std::abort();
}

}  // namespace plumeria::sim
