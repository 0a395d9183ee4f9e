#include "sim/workloads/living_run.h"

#include <absl/strings/str_cat.h>
#include <linux/falloc.h>
#include <sys/xattr.h>

#include <algorithm>

#include "sim/checkers/quota_usage.h"
#include "sim/checkers/surviving_calls.h"
#include "sim/cluster/backends/pool_backend.h"
#include "sim/scenarios/crashes/test_losses.h"
#include "sim/workloads/posix.h"
#include "virtual_disk/disk/space.h"

namespace plumeria::sim {
namespace living {
namespace {

using enum Call::Kind;

constexpr int rounds = 4;
constexpr std::size_t calls_in_absence = 20, calls_afterwards = 3;
// The program has two slots for any file, one for those that the lock guards, and one for the lock.
constexpr std::size_t guarded_slot = 2, lock_slot = 3;
// Only the other mount writes this byte.
constexpr char foreign = '\xff';
constexpr std::size_t foreign_size = 40;

// The one process of the first mount. It ends at the first call that reports a loss.
//
//   a, b      any names, also in directories below these
//   shared    a file to which the other mount may append
//   guarded   a directory that is used only under the file lock of `lock`
class Program {
 public:
  Program(Cluster& cluster, Round& round, std::uint32_t session, RandomStream random)
      : random_(random),
        kernel_(cluster.kernel(0)),
        files_(cluster.mount(0).operations()),
        world_(cluster.node(0).world()),
        round_(round),
        author_{.process = session, .group = mount::group_and_session(session, session)} {}

  Task<void> run() {
    co_await begin();
    while (!is_troubled && !must_rest && !has_failed()) co_await step();
    if (must_rest) {
      round_.before_strike = (co_await read_tree(&files_, round_.directory, false)).value();
      is_resting = true;
    }
    for (std::size_t i = 0; i < calls_in_absence && !must_rest && !must_end; ++i) co_await step();
    while (!must_end) co_await sleep_for(world_, 100ms);
    for (std::size_t i = 0; i < calls_afterwards; ++i) co_await step();
    while (!slots_.empty() && !has_failed()) {
      const Call closing{close, slots_.begin()->first};
      co_await make(closing);
    }
    const Call syncing{sync};
    co_await make(syncing);
    for (const auto& [slot, file] : slots_) (void)co_await kernel_.close(file);
    has_ended = true;
  }

  std::size_t calls_returned() const {
    return round_.calls.size() - (round_.calls.empty() || round_.calls.back().result ? 0 : 1);
  }
  bool has_failed() const { return !round_.calls.empty() && round_.calls.back().reports_a_loss(); }

  // While it is troubled, the program begins no delicate call. Those are stores, because a page
  // that the kernel still has is lost with the lease, and calls that could rightly follow those of
  // the other mount on the same file.
  bool is_troubled = false, is_in_delicate_call = false;
  bool may_go_on = false, must_rest = false, must_end = false;
  bool has_begun = false, is_resting = false, has_ended = false;

 private:
  std::string path_of(std::string_view name) const {
    return absl::StrCat(round_.directory, "/", std::string(name));
  }
  template <class T>
  T one_of(std::initializer_list<T> all) {
    return all.begin()[random_.below(all.size())];
  }
  std::uint32_t below(std::uint32_t end) { return static_cast<std::uint32_t>(random_.below(end)); }

  Task<void> make(Call call) {
    if (has_failed()) co_return;
    round_.calls.push_back(call);
    Task<Status> making = kernel_.as(author_, make_call(&kernel_, &slots_, call));
    const Status done = co_await making;
    round_.calls.back().result = done;
    is_in_delicate_call = false;
    if (!done) co_return;
    if (call.kind == lock || call.kind == unlock) is_locked_ = call.kind == lock;
    if (call.kind == open) opened_[call.slot] = call;
    if (call.kind == unlink || call.kind == rmdir || call.kind == rename) {
      std::erase(names_, call.path);
    }
    const bool names_other = call.kind == link || call.kind == rename;
    const bool names_path = (call.kind == open && !call.flags.nameless) || call.kind == mkdir ||
                            call.kind == symlink || call.kind == mknod || call.kind == link_open;
    if (names_other || names_path) names_.push_back(names_other ? call.other : call.path);
  }

  Task<void> begin() {
    const std::vector<Call> calls = {
        {.kind = mkdir, .path = round_.directory},
        {.kind = mkdir, .path = path_of("a")},
        {.kind = mkdir, .path = path_of("b")},
        {.kind = mkdir, .path = path_of("guarded")},
        {open, lock_slot, path_of("lock"), "", losing::to_write(true), 0, 0, 0644},
        {open, 0, path_of("shared"), "", losing::to_write(true), 0, 0, 0644},
        {.kind = write, .length = one_of<std::uint64_t>({10, 5000}), .number = 1},
        {close},
        {sync}};
    for (const Call& call : calls) co_await make(call);
    names_.clear();
    has_begun = true;
    while (!may_go_on) co_await sleep_for(world_, 1ms);
  }

  Task<void> step() {
    if (pause_max_ > Duration() && random_.with_probability(1, 4)) {
      co_await sleep_for(world_, random_.between(Duration(), pause_max_));
    }
    const Call call = any_call();
    const bool is_shared = call.is_of_data() && opened_[call.slot].path == path_of("shared");
    const bool is_delicate = call.kind == store || call.kind == lock || is_shared;
    if (is_delicate && is_troubled) co_return;
    is_in_delicate_call = is_delicate;
    co_await make(call);
  }

  // Names begin with `type`: f for regular files, d for directories, and s for the rest.
  std::string any_path(char type, bool should_exist) {
    const auto fits = [&](const std::string& path) {
      const std::string name = path.substr(path.rfind('/') + 1);
      return name.size() == 2 && name[0] == type && path.contains("guarded") == is_locked_;
    };
    std::vector<std::string> known;
    std::ranges::copy_if(names_, std::back_inserter(known), fits);
    if (should_exist && !known.empty()) return known[random_.below(known.size())];
    std::string directory = path_of(is_locked_ ? "guarded" : one_of({"a", "b"}));
    if (type == 'f' && random_.with_probability(1, 8)) directory = any_path('d', true);
    return absl::StrCat(directory, "/", std::string(1, type), random_.below(type == 'f' ? 4 : 2));
  }

  std::uint64_t any_length() {
    if (writes_much_ && random_.with_probability(1, 3)) return random_.between(100'000, 800'000);
    return random_.between(1, one_of<std::uint64_t>({200, 200, 3000, 7000, 20'000, 70'000}));
  }

  Call any_call() {
    if (uses_lock_ && random_.with_probability(1, is_locked_ ? 6 : 4)) {
      if (slots_.contains(guarded_slot)) return {close, guarded_slot};
      return {is_locked_ ? unlock : lock, lock_slot};
    }
    if (random_.with_probability(1, 80)) return {sync};
    if (random_.below(10) >= share_of_data_) return call_on_path();
    const std::size_t slot = is_locked_ ? guarded_slot : random_.below(2);
    return slots_.contains(slot) ? call_on_open_file(slot) : opening(slot);
  }

  Call opening(std::size_t slot) {
    Call call{open, slot, any_path('f', random_.with_probability(1, 2))};
    call.number = 0644;
    call.flags = losing::to_write(/*create=*/true);
    call.flags.append = random_.with_probability(1, 3);
    const std::uint32_t way = below(8);
    if (way == 0) call.flags.exclusive = true;
    if (way == 1 || way == 2) call.flags.truncate = true;
    if (way == 3 && !is_locked_) call.path = path_of("shared");
    if (way == 4) {
      call.flags.nameless = true;
      call.path.resize(call.path.rfind('/'));
    }
    return call;
  }

  Call call_on_open_file(std::size_t slot) {
    const std::uint32_t way = below(20), byte = 1 + below(254);
    const std::uint64_t offset = one_of<std::uint64_t>({0, any_length()}), length = any_length();
    if (way < 5 && opened_[slot].flags.nameless && random_.with_probability(2, 3)) {
      opened_[slot].flags.nameless = false;
      return {link_open, slot, any_path('f', false)};
    }
    if (way < 5) return {close, slot};
    if (way == 5) return {.kind = fsync, .slot = slot, .number = byte % 2};
    // Its copy in lost+found would have the other mount's bytes in place of a hole.
    if (opened_[slot].path == path_of("shared")) return {write, slot, "", "", {}, 0, length, byte};
    if (way < 8) return {.kind = ftruncate, .slot = slot, .offset = offset};
    if (way < 10) {
      const std::uint32_t mode =
          one_of<std::uint32_t>({0, FALLOC_FL_KEEP_SIZE, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                                 FALLOC_FL_ZERO_RANGE});
      return {fallocate, slot, "", "", {}, offset, length, mode};
    }
    // On a full disk a store into a hole has nobody to whom it could fail.
    if (way < 12 && !round_.is_space_short) {
      return {store, slot, "", "", {}, offset % 8192 / 64 * 64, 1 + length % 64, byte};
    }
    return {write, slot, "", "", {}, offset, length, byte};
  }

  Call call_on_path() {
    const char type = one_of({'f', 'f', 'f', 'f', 'd', 's'});
    Call call{.path = any_path(type, true)};
    call.kind = type == 'f' ? one_of({truncate, unlink, link, rename, rename, chmod, chown, utimens,
                                      setxattr, setxattr, removexattr})
                : type == 'd' ? one_of({mkdir, mkdir, rmdir, rename, chmod, setxattr})
                              : one_of({symlink, mknod, unlink, rename});
    if (call.kind == mkdir || call.kind == symlink || call.kind == mknod) {
      call.path = any_path(type, false);
    }
    if (call.kind == link || call.kind == rename) call.other = any_path(type, false);
    if (call.kind == symlink) call.other = absl::StrCat("target", below(1000));
    if (call.kind == truncate) call.offset = any_length();
    if (call.kind == chmod) call.number = 0700 + below(0100);
    if (call.kind == chown || call.kind == utimens) call.number = 1000 + below(3);
    if (call.kind == rename) {
      call.number = one_of<std::uint32_t>(
          {0, 0, 0, rename_no_replace, type == 's' ? rename_whiteout : rename_exchange});
    }
    if (call.kind == setxattr || call.kind == removexattr) {
      call.other = absl::StrCat("user.", below(2));
      call.offset = one_of<std::uint64_t>({0, XATTR_CREATE});
      call.length = random_.between(1, 3000);
      call.number = below(255);
    }
    return call;
  }

  RandomStream random_;
  Kernel& kernel_;
  fs::Operations& files_;
  World world_;
  Round& round_;
  const fs::Author author_;
  const bool uses_lock_ = random_.with_probability(1, 3);
  const bool writes_much_ = random_.with_probability(1, 4);
  const std::uint64_t share_of_data_ = one_of<std::uint64_t>({3, 6, 9});  // of 10 calls
  const Duration pause_max_ = one_of<Duration>({0ms, 0ms, 2ms, 100ms});
  Slots slots_;
  std::map<std::size_t, Call> opened_;  // the last open of each slot
  std::vector<std::string> names_;      // that probably exist
  bool is_locked_ = false;
};

// A process of the second mount. It changes or locks something at most once, and only after the
// strike.
class Rival {
 public:
  enum class Wants { nothing, to_read, own_files, a_directory, the_shared_file, the_lock };

  Rival(Cluster& cluster, Round& round, Wants wanted, RandomStream random)
      : kernel_(cluster.kernel(1)),
        files_(cluster.mount(1).operations()),
        world_(cluster.node(1).world()),
        round_(round),
        wants_(wanted),
        random_(random) {}

  Task<void> run() {
    const bool reads_early = random_.with_probability(1, 3);
    const bool reads = wants_ == Wants::to_read || random_.with_probability(1, 3);
    const Duration pause_max = 2ms * (1 << random_.below(6));
    while (!must_end && result_) {
      co_await sleep_for(world_, random_.between(Duration(), is_busy ? pause_max : 200ms));
      if (wants_ == Wants::nothing) continue;
      if (strikes > strikes_met_) result_ = co_await end_lease();
      if (result_ && strikes > 0 && !has_acted_ && random_.with_probability(1, 2)) {
        result_ = co_await act();
      }
      if (result_ && is_busy && reads && (strikes > 0 || reads_early)) result_ = co_await read();
    }
    has_ended = true;
  }

  // Checks that its work stands, and takes that out of the tree.
  std::string judge(Tree& found) const {
    if (!result_) return "rule 1: the other mount has had an error: " + result_.error().message();
    if (!has_acted_) return "";
    if (wants_ == Wants::a_directory && found.erase(made_) == 0) return "rule 2: it lacks " + made_;
    if (wants_ == Wants::the_shared_file) {
      Bytes& data = found[round_.directory + "/shared"].data;
      if (!is_same_as_seen(round_.directory + "/shared", data)) {
        return "rule 2: the shared file is not as the other mount has left it";
      }
      data.resize(data.size() - foreign_size);
    }
    if (wants_ != Wants::the_lock) return "";
    const auto is_guarded = [](const auto& file) { return file.first.contains("guarded"); };
    const auto is_kept = [this](const auto& file) {
      return is_same_as_seen(file.first, file.second.data);
    };
    const auto guarded = std::ranges::count_if(found, is_guarded);
    if (guarded == std::ssize(seen_) && guarded == std::ranges::count_if(found, is_kept)) return "";
    return "rule 2: the guarded files have changed since the other mount had their lock";
  }

  int strikes = 0;
  bool is_busy = true;  // It is before the strike, and around a redo.
  bool must_end = false, has_ended = false;

 private:
  bool is_same_as_seen(const std::string& path, const Bytes& data) const {
    return seen_.contains(path) && seen_.at(path).data == data;
  }

  // Each mount that has used a path holds the lock of the root.
  Task<Status> end_lease() {
    strikes_met_ = strikes;
    return kernel_.chmod("", 0755);
  }

  Task<Status> read() {
    const char* const directories[] = {"/a", "/b", "/guarded", ""};
    const std::string directory = round_.directory + directories[random_.below(4)];
    CO_TRY(const std::vector<ListedName> listed, co_await kernel_.list(directory));
    if (listed.empty()) co_return Status();
    const ListedName& one = listed[random_.below(listed.size())];
    if (one.type != type_regular) co_return Status();
    const auto data = co_await losing::read_file(&kernel_, directory + "/" + one.name, 5000);
    co_return data || data.error().code == Errc::no_entry ? Status() : fail(data.error());
  }

  Task<Status> act() {
    const std::string directory = round_.directory;
    has_acted_ = wants_ != Wants::the_lock;
    round_.may_conflict |= wants_ == Wants::a_directory || wants_ == Wants::the_shared_file;
    if (wants_ == Wants::own_files || wants_ == Wants::a_directory) {
      made_ = directory + (wants_ == Wants::own_files ? " foreign" : "/a/foreign");
      const Status made = co_await kernel_.mknod(made_, type_regular | 0644, 0);
      co_return unless_refused(made);
    }
    if (wants_ == Wants::to_read) co_return Status();
    OpenFlags flags = losing::to_write();
    flags.append = true;
    const std::string path = directory + (wants_ == Wants::the_lock ? "/lock" : "/shared");
    CO_TRY(const Descriptor file, co_await kernel_.open(path, flags, 0));
    Task<Status> using_it = wants_ == Wants::the_lock ? take_lock(file) : append(file, path);
    const Status done = co_await using_it;
    CO_TRY_STATUS(co_await kernel_.close(file));
    co_return unless_refused(done);
  }

  Status unless_refused(const Status& done) {
    if (!round_.is_space_short || !Call{.result = done}.is_refused()) return done;
    has_acted_ = false;
    return {};
  }

  Task<Status> append(Descriptor file, std::string path) {
    CO_TRY_STATUS(co_await kernel_.pwrite(file, 0, losing::filled(foreign_size, foreign)));
    if (random_.with_probability(1, 2)) CO_TRY_STATUS(co_await kernel_.fsync(file));
    CO_TRY(seen_, co_await read_tree(&files_, path));
    const Bytes& data = seen_[path].data;
    const bool is_last =
        std::ranges::count(data, static_cast<std::byte>(foreign)) == foreign_size &&
        data.back() == static_cast<std::byte>(foreign);
    co_return is_last ? Status() : fail(Errc::io, "its append has been overwritten");
  }

  Task<Status> take_lock(Descriptor file) {
    const Status locked =
        co_await kernel_.flock(file, plumeria::lock::Mode::exclusive, /*wait=*/false);
    if (!locked) co_return locked.error().code == Errc::again ? Status() : locked;
    has_acted_ = round_.may_conflict = true;
    CO_TRY(seen_, co_await read_tree(&files_, round_.directory + "/guarded"));
    co_return Status();
  }

  Kernel& kernel_;
  fs::Operations& files_;
  World world_;
  Round& round_;
  const Wants wants_;
  RandomStream random_;
  int strikes_met_ = 0;
  bool has_acted_ = false;
  std::string made_;
  Tree seen_;  // after its append, or under the lock
  Status result_;
};

class Run {
 public:
  Run(Cluster& cluster, RandomStream random, std::uint64_t* calls)
      : cluster_(cluster), simulation_(cluster.simulation()), random_(random), calls_(calls) {}
  // The processes must not outlive this object, even if the run has failed.
  ~Run() {
    for (std::size_t i = 0; program_ && i < cluster_.mounts(); ++i) {
      if (cluster_.node(i).alive()) cluster_.node(i).crash();
    }
  }

  std::string run() {
    for (std::uint32_t number = 0; number < rounds; ++number) {
      std::string wrong = run_round(number);
      *calls_ += round_.calls.size();
      if (!simulation_.violation().empty()) return simulation_.violation();
      if (!wrong.empty())
        return absl::StrCat("round ", number, ",", story_, ": ", wrong, listing());
      program_.reset();
      rival_.reset();
    }
    return "";
  }

 private:
  enum class Strike { crash, pause, cut };

  bool is_pool() const { return cluster_.options().store == StoreKind::pool; }
  Duration lease() const { return cluster_.options().lease; }
  std::size_t last_mount() const { return cluster_.mounts() - 1; }
  std::uint64_t epoch() { return cluster_.mount(last_mount()).status().clerk.epoch; }
  bool wait_until(const std::function<bool()>& condition) {
    return simulation_.run_until(condition, losing::limit);
  }
  void tell(std::string_view what) {
    absl::StrAppend(&story_, " ", std::string(what), ";");
    simulation_.trace("living", what);
  }

  std::string listing() const {
    std::string all;
    for (std::size_t i = 0; i < round_.calls.size(); ++i) {
      if (i == round_.returned_before_strike) all += "\n  the strike";
      absl::StrAppend(&all, "\n  ", i + 1, ": ", round_.calls[i].text());
    }
    return all;
  }

  void limit_space() {
    const std::uint64_t way = random_.below(6), bytes = random_.between(20'000, 400'000);
    if (way == 0) {
      tell("under a quota");
      const fs::QuotaLimits limits{.bytes = bytes, .inodes = random_.between(8, 20)};
      CHECK(cluster_.run(0, set_quota(cluster_, 0, round_.directory, limits)));
    } else if (way == 1 && !is_pool()) {
      tell("on a nearly full disk");
      cluster_.disk().set_capacity(cluster_.disk().used_bytes() + disk::metadata_reserve + bytes);
    } else {
      return;
    }
    round_.is_space_short = true;
  }

  void start_rival() {
    if (cluster_.mounts() == 1) return;
    constexpr const char* wanted[] = {"nothing",     "to read",         "own files",
                                      "a directory", "the shared file", "the lock"};
    const std::uint64_t wants = std::min<std::uint64_t>(random_.below(7), 5);
    tell(absl::StrCat("the other mount wants ", wanted[wants]));
    rival_.emplace(cluster_, round_, static_cast<Rival::Wants>(wants),
                   RandomStream(random_.next()));
    cluster_.spawn(1, rival_->run());
  }

  // Until the store has been changed a few times, so that strikes fall between its writes.
  void wait_for_changes(std::uint64_t wanted, Duration limit) {
    std::uint64_t changes = 0;
    cluster_.backend().on_change([&changes](Place) { ++changes; });
    simulation_.run_until([&] { return changes >= wanted; }, limit);
    cluster_.backend().on_change({});
  }

  void set_cut_off(bool is_cut_off) {
    Node& node = cluster_.node(0);
    if (is_pool()) cluster_.pool_backend().pool().set_cut_off(node, is_cut_off);
    if (!is_cut_off) return cluster_.network().heal();
    std::vector<Node*> others;
    if (is_pool()) {
      for (const auto& machine : cluster_.pool_backend().machines()) others.append_range(machine);
    } else {
      others.push_back(&cluster_.server_node());
      for (std::size_t i = 0; i < cluster_.options().lock_servers; ++i) {
        others.push_back(&cluster_.disk_backend().lock_server_node(i));
      }
    }
    for (Node* other : others) {
      if (other != &node) cluster_.network().cut_both(node.name(), other->name());
    }
  }

  // Returns when the absence is over, and the redo is still to come.
  void strike() {
    const auto kind = cluster_.options().embedded ? Strike::crash : Strike(random_.below(3));
    if (rival_) ++rival_->strikes;
    if (kind == Strike::crash) {
      cluster_.crash_mount(0);
      has_program_died_ = true;
    }
    if (kind == Strike::pause) cluster_.pause_mount(0);
    if (kind == Strike::cut) set_cut_off(true);
    tell(kind == Strike::crash   ? "it crashes"
         : kind == Strike::pause ? "it stops"
                                 : "it is cut off");
    if (rival_) rival_->is_busy = false;
    simulation_.run_for(random_.between(kind == Strike::crash ? Duration() : lease(), 3 * lease()));
    if (rival_) rival_->is_busy = true;
    if (kind == Strike::pause) return cluster_.resume_mount(0);
    if (kind == Strike::cut) return set_cut_off(false);
    const std::uint64_t way = random_.below(16);
    if (way == 0) {
      tell("its machine dies");
      round_.has_machine_died = true;
      cluster_.lose_journal(0);
    }
    if (way < 8) return cluster_.start_mount(0);
    tell("it has a successor");
    cluster_.start_successor(0);
  }

  // Returns false if the mount gets no new lease, because nobody has needed the old one.
  bool wait_for_new_lease(LeaseNumber old) {
    const auto is_new = [&] {
      return cluster_.lease_of(0) != old && cluster_.lease_of(0) != LeaseNumber::none;
    };
    for (const Duration end = simulation_.now() + 2 * lease(); simulation_.now() < end;) {
      if (is_new()) return true;
      simulation_.run_for(500us);
    }
    return false;
  }

  void be_absent() {
    for (std::uint64_t more = random_.below(2) * random_.between(1, 2);; --more) {
      const LeaseNumber old = cluster_.lease_of(0);
      strike();
      if (!wait_for_new_lease(old) || more == 0) break;
      wait_for_changes(random_.below(10), 2 * lease());
      simulation_.run_for(random_.between(Duration(), Duration(1ms * (1 << random_.below(5)))));
    }
    cluster_.wait_until_all_up(losing::limit);
    if (rival_) rival_->is_busy = false;
    simulation_.run_for(lease());
    cluster_.wait_until_all_up(losing::limit);
  }

  std::string run_round(std::uint32_t number) {
    const ClusterOptions& options = cluster_.options();
    round_ = {.directory = absl::StrCat("round", number)};
    round_.is_journal_small =
        std::min(options.journal_size, options.journal_memory_max) < fs::Journal::size_default;
    story_ = round_.is_journal_small ? " with a small journal;" : "";
    has_program_died_ = false;
    Program& program =
        program_.emplace(cluster_, round_, 100 + number, RandomStream(random_.next()));
    cluster_.spawn(0, program.run());
    if (!wait_until([&] { return program.has_begun; })) return "the program does not begin";
    if (program.has_failed()) return "the program cannot begin";
    limit_space();
    start_rival();
    program.may_go_on = true;
    const std::size_t calls = round_.calls.size() + random_.between(3, 80);
    if (!wait_until([&] { return round_.calls.size() >= calls || program.has_failed(); })) {
      return "a call does not return";
    }
    program.must_rest = random_.with_probability(1, 3);
    if (!wait_until(
            [&] { return program.is_resting == program.must_rest || program.has_failed(); })) {
      return "the program does not rest";
    }
    if (random_.with_probability(1, 3)) wait_for_changes(1 + random_.below(4), 5ms);
    program.is_troubled = true;
    if (!wait_until([&] { return !program.is_in_delicate_call; })) return "a call does not return";
    if (program.has_failed()) return "rule 1: a call has failed before the strike";
    round_.returned_before_strike = program.calls_returned();

    const std::uint64_t epoch_before = epoch();
    be_absent();
    if (rival_) rival_->must_end = true;
    if (!wait_until([&] { return !rival_ || rival_->has_ended; })) return "the other mount hangs";
    // A new coordinator does not know who has had which file lock.
    round_.may_conflict |= !options.embedded && epoch() != epoch_before &&
                           std::ranges::contains(round_.calls, lock, &Call::kind);
    if (!is_pool()) cluster_.disk().set_capacity(options.disk.capacity);
    return judge_round();
  }

  Result<Tree> read(const std::string& path, bool with_contents = true) {
    fs::Operations* const files = &cluster_.mount(last_mount()).operations();
    return cluster_.run(last_mount(), read_tree(files, path, with_contents));
  }

  std::string judge_round() {
    if (program_->must_rest) round_.after_redo = read(round_.directory, false).value_or(Tree());
    program_->must_end = true;
    if (!wait_until([&] { return has_program_died_ || program_->has_ended; })) {
      return "the program does not end";
    }
    // As `plumeria sync` does.
    Kernel& kernel = cluster_.kernel(0);
    const bool is_synced = cluster_.run(0, kernel.sync()).has_value();
    mount::UnacknowledgedLosses& losses = kernel.processes().unacknowledged();
    round_.has_new_mount_reported = has_program_died_ && (!is_synced || !losses.empty());
    losses.acknowledge(0);

    const Result<Tree> found = read(round_.directory), saved = read("lost+found");
    if (!found || !saved) return "it cannot be read: " + (found ? saved : found).error().message();
    round_.found = *found;
    round_.saved = *saved;
    const std::string wrong = rival_ ? rival_->judge(round_.found) : "";
    return wrong.empty() ? judge(round_) : wrong;
  }

  Cluster& cluster_;
  Simulation& simulation_;
  RandomStream random_;
  std::uint64_t* const calls_;
  Round round_;
  std::optional<Program> program_;
  std::optional<Rival> rival_;
  std::string story_;
  bool has_program_died_ = false;
};

}  // namespace
}  // namespace living

std::string run_living(Cluster& cluster, RandomStream random, std::uint64_t* calls_done) {
  return living::Run(cluster, random, calls_done).run();
}

}  // namespace plumeria::sim
