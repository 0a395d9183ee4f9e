#include "sim/workloads/absence_run.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <deque>

#include "sim/cluster/backends/pool_backend.h"
#include "sim/scenarios/crashes/test_losses.h"

namespace plumeria::sim {
namespace absences {
namespace {

using lock::Mode;

constexpr int rounds = 4;
constexpr std::uint32_t record_size = 10;

Bytes record(std::uint64_t number) {
  return to_bytes(as_bytes(absl::StrCat(1'000'000'000 + number)));
}

// A session of the first mount. It takes steps until it is told to end, or a call fails.
class Program {
 public:
  enum class Kind { flock, byte_range, mapping, reader, script };

  Program(Cluster& cluster, std::string directory, std::uint32_t group, RandomStream random,
          std::uint64_t* calls)
      : kernel_(cluster.kernel(0)),
        world_(cluster.node(0).world()),
        directory_(std::move(directory)),
        random_(random),
        kind_(static_cast<Kind>(random_.below(5))),
        is_careful_(random_.with_probability(1, 2)),
        author_{.process = group, .group = mount::group_and_session(group, group)},
        calls_(calls) {}

  Task<void> run() {
    note(co_await kernel_.as(author_, begin()));
    has_begun = true;
    // A service goes on after an error, so that a single error does not hide a second holder.
    for (int last_steps = 3; last_steps > 0 && (kind_ != Kind::script || !error_);) {
      co_await sleep_for(world_, random_.between(1ms, Duration(300ms)));
      is_resting = is_careful_ && must_rest;
      if (is_resting) continue;
      if (must_end) --last_steps;
      if (kind_ == Kind::script) ++author_.process;
      const bool was_taken = is_taken;
      const Status done = co_await kernel_.as(author_, step());
      note(done);
      ++*calls_;
      if (was_taken && !first_step_without_lock_) first_step_without_lock_ = steps_;
      // A store and a read of a cached page cannot fail before the mount has heard of its loss.
      const bool can_fail = (kind_ != Kind::mapping && kind_ != Kind::reader) || must_end;
      has_gone_on_ |= was_taken && done && can_fail && kind_ != Kind::mapping;
      if (done) acknowledged_ = steps_;
    }
    for (const Descriptor file : open_) note(co_await kernel_.as(author_, kernel_.close(file)));
    is_resting = has_ended = true;
  }

  // What a process of another mount does that wants the lock, or one that does not conflict.
  Task<void> compete(Kernel* other, bool conflicts) {
    if (kind_ == Kind::script) co_return;
    const auto file = co_await other->open(directory_ + "/lock", losing::to_write(), 0);
    if (!file) co_return;
    const Mode mode = conflicts ? Mode::exclusive : Mode::shared;
    const std::uint64_t byte = conflicts ? 5 : 50;
    Status locked = fail(Errc::again);
    if (kind_ == Kind::byte_range) {
      locked = co_await other->lock_bytes(*file, byte, byte, mode);
    } else if (conflicts || kind_ == Kind::reader) {
      locked = co_await other->flock(*file, mode, /*wait=*/false);
    }
    is_taken |= locked && conflicts;
    (void)co_await other->close(*file);
  }

  // Returns the rule that is broken, if any.
  Task<std::string> judge(Kernel* other, bool was_lease_kept) {
    std::uint64_t found = 0;  // the last step that shows, with all before it
    bool shows_late_step = false;
    for (std::uint64_t step = 1; step <= steps_ && kind_ != Kind::reader; ++step) {
      const bool is_there = co_await shows(other, step);
      if (is_there && (found == step - 1 || kind_ == Kind::mapping)) found = step;
      shows_late_step |= is_there && step >= first_step_without_lock_.value_or(steps_ + 1);
    }
    const std::string who = absl::StrCat(directory_, " of kind ", static_cast<int>(kind_), ": ");
    if (has_gone_on_ || shows_late_step) co_return who + "it goes on beside another holder";
    if (!error_ && kind_ != Kind::reader && found < acknowledged_) {
      co_return absl::StrCat(who, "it has had no error, and ", found, " of ", steps_, " steps");
    }
    const bool is_innocent = was_lease_kept || (is_careful_ && !was_taken_in_absence);
    if (error_ && is_innocent) co_return who + "it has had an error: " + error_->message();
    co_return "";
  }

  bool is_careful() const { return is_careful_; }
  const std::string& directory() const { return directory_; }

  bool must_rest = false, must_end = false;
  bool has_begun = false, is_resting = false, has_ended = false;
  bool is_taken = false, was_taken_in_absence = false;  // by another mount

 private:
  void note(const Status& status) {
    if (!status && !error_) error_ = status.error();
  }

  Task<Status> take_lock(Mode mode) {
    if (kind_ == Kind::byte_range) return kernel_.lock_bytes(open_[0], 0, 9, mode);
    return kernel_.flock(open_[0], mode, /*wait=*/false);
  }

  Task<Status> begin() {
    CO_TRY_STATUS(co_await kernel_.mkdir(directory_, 0755));
    for (const char* name : {"/lock", "/data"}) {
      CO_TRY_STATUS(co_await losing::write_file(&kernel_, directory_ + name, 0, record(0)));
      OpenFlags flags = losing::to_write();
      flags.writable = kind_ != Kind::reader;
      CO_TRY(open_.emplace_back(), co_await kernel_.open(directory_ + name, flags, 0));
    }
    if (kind_ == Kind::script) co_return Status();
    const Mode mode = kind_ == Kind::reader ? Mode::shared : Mode::exclusive;
    if (random_.with_probability(1, 3)) {  // That brings the file's delegation.
      CO_TRY_STATUS(co_await take_lock(mode));
      CO_TRY_STATUS(co_await take_lock(Mode::none));
    }
    co_return co_await take_lock(mode);
  }

  Task<Status> step() {
    const Bytes bytes = record(++steps_);
    Descriptor file = open_[1];
    if (kind_ == Kind::reader) {
      CO_TRY_STATUS(co_await kernel_.pread(open_[0], 0, record_size));
      co_return Status();
    }
    if (kind_ == Kind::script) {
      CO_TRY(file, co_await kernel_.open(path_of(steps_), losing::to_write(true), 0644));
      open_.push_back(file);
    }
    if (kind_ == Kind::mapping) {
      CO_TRY_STATUS(co_await kernel_.store(file, 0, bytes));
    } else {
      CO_TRY_STATUS(co_await kernel_.pwrite(file, offset_of(steps_), bytes));
    }
    if (is_careful_) CO_TRY_STATUS(co_await kernel_.fsync(file));
    if (kind_ != Kind::script) co_return Status();
    open_.pop_back();
    co_return co_await kernel_.close(file);
  }

  std::string path_of(std::uint64_t step) const {
    return kind_ == Kind::script ? absl::StrCat(directory_, "/", step) : directory_ + "/data";
  }
  std::uint64_t offset_of(std::uint64_t step) const {
    return kind_ == Kind::script || kind_ == Kind::mapping ? 0 : step * record_size;
  }
  Task<bool> shows(Kernel* other, std::uint64_t step) {
    const auto end = static_cast<std::uint32_t>(offset_of(step) + record_size);
    const Result<Bytes> data = co_await losing::read_file(other, path_of(step), end);
    co_return data &&
        data->size() == end&& std::ranges::equal(ByteView(*data).last(record_size), record(step));
  }

  Kernel& kernel_;
  World world_;
  const std::string directory_;
  RandomStream random_;
  const Kind kind_;
  const bool is_careful_;  // It syncs each step, and rests while the absence begins.
  fs::Author author_;
  std::uint64_t* const calls_;
  std::vector<Descriptor> open_;  // the lock file, the data, and the output of a command
  std::uint64_t steps_ = 0, acknowledged_ = 0;
  std::optional<std::uint64_t> first_step_without_lock_;
  std::optional<Error> error_;  // the first
  bool has_gone_on_ = false;
};

class Run {
 public:
  Run(Cluster& cluster, RandomStream random, std::uint64_t* calls)
      : cluster_(cluster), simulation_(cluster.simulation()), random_(random), calls_(calls) {}
  // The programs must not outlive this object, even if the run has failed.
  ~Run() {
    for (std::size_t i = 0; !programs_.empty() && i < cluster_.mounts(); ++i) {
      if (cluster_.node(i).alive()) cluster_.node(i).crash();
    }
  }

  std::string run() {
    // The root does not change later, so that both mounts keep its lock shared.
    CHECK(cluster_.run(1, cluster_.kernel(1).mkdir("programs", 0755)));
    for (round_ = 0; round_ < rounds; ++round_) {
      for (const char* name : {"own", "busy"}) {
        CHECK(cluster_.run(1, cluster_.kernel(1).mkdir(path_of(name), 0755)));
      }
    }
    for (round_ = 0; round_ < rounds; ++round_) {
      const std::string wrong = run_round();
      if (!simulation_.violation().empty()) return simulation_.violation();
      if (!wrong.empty()) return absl::StrCat("round ", round_, ", ", plan(), ": ", wrong);
      programs_.clear();
      // A mount that has seen an uncommitted change needs the file's lock to make it durable.
      simulation_.run_for(4 * cluster_.options().write_back_interval);
    }
    return "";
  }

 private:
  enum class Wants { nothing, own_files, directory, same_locks };
  using Machine = std::vector<Node*>;

  bool is_pool() const { return cluster_.options().store == StoreKind::pool; }
  Duration lease() const { return cluster_.options().lease; }
  std::string path_of(const char* name) const { return absl::StrCat(name, round_); }
  std::uint64_t epoch() { return cluster_.mount(1).status().clerk.epoch; }
  template <class Condition>
  bool wait_for_all(Condition condition) {
    return simulation_.run_until([&] { return std::ranges::all_of(programs_, condition); },
                                 losing::limit);
  }
  std::string plan() const {
    constexpr const char* wanted[] = {"nothing", "own files", "a directory", "the same locks"};
    return absl::StrCat(are_all_away_ ? "all are " : "the mount is ",
                        is_stopped_ ? "stopped" : "cut off", " for ", duration_ / 1ms,
                        " ms, and the others want ", wanted[static_cast<int>(wants_)]);
  }

  // The machine of the first mount comes first.
  std::vector<Machine> machines() {
    if (is_pool()) return cluster_.pool_backend().machines();
    std::vector<Machine> all;
    for (std::size_t i = 0; i < cluster_.mounts(); ++i) all.push_back({&cluster_.node(i)});
    all.push_back({&cluster_.server_node()});
    for (std::size_t i = 0; i < cluster_.options().lock_servers; ++i) {
      all.push_back({&cluster_.disk_backend().lock_server_node(i)});
    }
    return all;
  }

  // From now on the first `count` machines are away, and the others are not.
  void set_away(const std::vector<Machine>& all, std::size_t count) {
    cluster_.network().heal();
    for (std::size_t i = 0; i < all.size(); ++i) {
      const bool is_away = i < count;
      for (Node* node : all[i]) {
        if (is_stopped_) {
          if (node->alive() && is_away != node->paused()) is_away ? node->pause() : node->resume();
          continue;
        }
        if (is_pool()) cluster_.pool_backend().pool().set_cut_off(*node, is_away);
        for (std::size_t j = i + 1; is_away && j < all.size(); ++j) {
          for (Node* other : all[j]) cluster_.network().cut_both(node->name(), other->name());
        }
      }
    }
  }

  // Afterwards the second mount has every lock that it needs to remove these files.
  Task<Status> write_own_files() {
    Kernel* const kernel = &cluster_.kernel(1);
    CO_TRY_STATUS(co_await kernel->list(""));
    for (int i = 0; i < 4; ++i) {
      const std::string path = absl::StrCat(path_of("own"), "/", i);
      CO_TRY_STATUS(co_await losing::write_file(kernel, path, 0, losing::filled(9000, 'a')));
    }
    co_return Status();
  }

  // It is in a process group of its own, and ignores errors.
  Task<void> stand_by() {
    Kernel& kernel = cluster_.kernel(0);
    while (!programs_.back().must_end) {
      const std::string directory = programs_[random_.below(programs_.size())].directory();
      const auto listed = co_await kernel.list(directory);
      for (const ListedName& one : listed.value_or(std::vector<ListedName>())) {
        (void)co_await kernel.stat(absl::StrCat(directory, "/", one.name));
      }
      co_await sleep_for(cluster_.node(0).world(), random_.between(1ms, Duration(500ms)));
    }
    --running_;
  }

  Task<void> work_on_second_mount() {
    Kernel& kernel = cluster_.kernel(1);
    for (int step = 0; is_away_; ++step) {
      co_await sleep_for(cluster_.node(1).world(), random_.between(Duration(), duration_ / 8));
      if (wants_ == Wants::own_files) {
        (void)co_await cluster_.mount(1).operations().statfs();
        (void)co_await kernel.unlink(absl::StrCat(path_of("own"), "/", step));
      } else if (wants_ != Wants::nothing) {
        (void)co_await kernel.mkdir(absl::StrCat(path_of("busy"), "/", step), 0755);
        has_needed_lease_ |= is_away_ && !are_all_away_;
        // A new coordinator does not know on which files the first mount has locks.
        const bool conflicts = wants_ == Wants::same_locks && random_.with_probability(1, 2);
        Program& program = programs_[random_.below(programs_.size())];
        if (conflicts || !is_pool()) co_await program.compete(&kernel, conflicts);
      }
    }
    --running_;
  }

  void be_away() {
    std::vector<Machine> all = machines();
    for (std::size_t i = all.size(); are_all_away_ && i > 1; --i) {
      std::swap(all[i - 1], all[random_.below(i)]);
    }
    is_away_ = true;
    ++running_;
    cluster_.spawn(1, work_on_second_mount());
    set_away(all, are_all_away_ ? all.size() : 1);
    // The careful ones go on when the mount knows that its lease may be over.
    simulation_.run_for(std::min(duration_, lease()));
    if (random_.with_probability(1, 2)) {
      for (Program& program : programs_) program.must_rest = duration_ < lease();
    }
    simulation_.run_for(duration_ - std::min(duration_, lease()));
    is_away_ = false;
    for (std::size_t away = are_all_away_ ? all.size() : 1; away-- > 0;) {
      set_away(all, away);
      simulation_.run_for(random_.between(Duration(), lease() / (4 * all.size())));
    }
  }

  std::string run_round() {
    is_stopped_ = random_.with_probability(1, 2);
    are_all_away_ = random_.with_probability(1, 4);
    wants_ = static_cast<Wants>(std::min<std::uint64_t>(random_.below(5), 3));
    duration_ = random_.with_probability(1, 8) ? 80s : random_.between(lease() / 2, 6 * lease());
    has_needed_lease_ = false;
    for (std::uint32_t i = 0, count = 2 + random_.below(5); i < count; ++i) {
      const std::uint32_t group = 100'000 * (10 * round_ + i + 1);
      const RandomStream own(random_.next());
      programs_.emplace_back(cluster_, absl::StrCat("programs/", group), group, own, calls_);
      cluster_.spawn(0, programs_.back().run());
    }
    if (!wait_for_all(&Program::has_begun)) return "a program does not begin";
    CHECK(cluster_.run(0, cluster_.kernel(0).list(path_of("busy"))));
    ++running_;
    cluster_.spawn(0, stand_by());
    simulation_.run_for(random_.between(Duration(), lease()));
    CHECK(cluster_.run(1, write_own_files()));
    for (Program& program : programs_) program.must_rest = true;
    wait_for_all([](const Program& one) { return !one.is_careful() || one.is_resting; });

    const LeaseNumber lease_before = cluster_.lease_of(0);
    const std::uint64_t epoch_before = epoch();
    be_away();
    for (Program& program : programs_) program.must_rest = false;
    if (!simulation_.run_until([this] { return running_ == 1; }, losing::limit)) {
      return "a call of the second mount does not return";
    }
    simulation_.run_for(2 * lease());
    cluster_.wait_until_all_up(losing::limit);
    const bool was_lease_kept = cluster_.lease_of(0) == lease_before;
    // A rebuild ends the lease for any request, also for those of sweeps and of quotas.
    const ClusterOptions& options = cluster_.options();
    const bool is_idle =
        wants_ == Wants::nothing && !options.discards_eagerly && !options.has_quotas;
    const bool is_unneeded =
        are_all_away_ || is_idle || (wants_ <= Wants::own_files && epoch() == epoch_before);
    if (is_unneeded && !was_lease_kept) return "the lease has ended, although nobody needed it";
    if (has_needed_lease_ && was_lease_kept) return "a directory was changed under a live lease";
    return judge(was_lease_kept);
  }

  // The second mount tries each lock once more, which shows those that were lost in silence.
  std::string judge(bool was_lease_kept) {
    Kernel* const other = &cluster_.kernel(1);
    for (Program& program : programs_) {
      program.was_taken_in_absence = program.is_taken;
      cluster_.run(1, program.compete(other, /*conflicts=*/true));
    }
    for (Program& program : programs_) program.must_end = true;
    if (!wait_for_all([this](const Program& one) { return one.has_ended && running_ == 0; })) {
      return "a program does not end";
    }
    for (Program& program : programs_) {
      const std::string wrong = cluster_.run(1, program.judge(other, was_lease_kept));
      if (!wrong.empty()) return wrong;
    }
    return "";
  }

  Cluster& cluster_;
  Simulation& simulation_;
  RandomStream random_;
  std::uint64_t* const calls_;
  std::deque<Program> programs_;
  int round_ = 0, running_ = 0;  // the latter of stand_by() and work_on_second_mount()
  bool is_stopped_ = false, are_all_away_ = false;
  Wants wants_{};
  Duration duration_{};
  bool is_away_ = false, has_needed_lease_ = false;
};

}  // namespace
}  // namespace absences

std::string run_absences(Cluster& cluster, RandomStream random, std::uint64_t* calls_done) {
  return absences::Run(cluster, random, calls_done).run();
}

}  // namespace plumeria::sim
