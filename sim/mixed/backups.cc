// The features of a mixed run that make snapshots and restore them.
#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>

#include "runtime/base/testing/rare.h"
#include "sim/backup/lone_store.h"
#include "sim/cluster/backends/pool_backend.h"
#include "sim/cluster/snapshot_look.h"
#include "sim/mixed/feature.h"

namespace plumeria::sim::mixed {
namespace {

Call begin_snapshot(const Run& run) {
  return {absl::StrCat("snapshot-", run.now() / 1us), {}, run.now(), Duration::max()};
}

// A snapshot counts as a read of every cell, during the call that made it.
void check_snapshot(Run& run, disk::SnapshotId id, const Call& call) {
  const SnapshotLook look = look_at_snapshot(run.cluster.backend(), id, [&](Kernel& kernel) {
    return run.clients->read_all(kernel, call);
  });
  run.expect(look.problems.empty(),
             absl::StrCat(call.who, ": ", absl::StrJoin(look.problems, "\n")));
  run.expect(!look.tree.starts_with("cannot start"), absl::StrCat(call.who, ": ", look.tree));
  run.snapshots.push_back({call.who, look});
}

void make_snapshot_now(Run& run) {
  Call call = begin_snapshot(run);
  const auto made = run.cluster.run(0, run.cluster.mount(0).create_snapshot(call.who));
  call.ended = run.now();
  if (run.expect(made, call.who)) check_snapshot(run, made->id, call);
}

// An empty `newer` means the live disk.
void expect_changes_listed(Run& run, const std::string& older, const std::string& newer) {
  Node& node = run.cluster.inspector();
  auto checking = check_changes(node.world().executor, run.cluster.inspection(), older, newer);
  run.expect(run.cluster.simulation().run(node, std::move(checking)),
             absl::StrCat("the changes from ", older, " to ", newer.empty() ? "now" : newer));
}

// Any mount makes them among the faults. Some are deleted at once.
class Snapshots final : public Feature {
  void step(Run& run) override {
    const std::size_t mount = run.random.below(run.cluster.mounts());
    if (!run.about_every(2s) || !run.cluster.is_up(mount) || run.cluster.is_read_only(mount)) {
      return;
    }
    const auto call = std::make_shared<Call>(begin_snapshot(run));
    const bool deletes = run.random.with_probability(1, 3);
    if (!deletes) begun_[call->who] = call;
    run.cluster.spawn(mount, make(&run, &run.cluster.mount(mount), call, deletes));
  }
  void healed(Run& run) override {
    Cluster& cluster = run.cluster;
    const Duration asked = run.now();
    const auto all =
        cluster.simulation().run(cluster.inspector(), cluster.inspection().list_snapshots());
    for (const disk::Snapshot& snapshot : all.value()) {
      const auto made = begun_.extract(snapshot.name);
      if (made) check_snapshot(run, snapshot.id, *made.mapped());
    }
    for (const auto& [name, call] : std::exchange(begun_, {})) {
      run.expect(call->ended >= asked, name + " was made, and is gone");
    }
  }
  static Task<void> make(Run* run, mount::Mount* mount, std::shared_ptr<Call> call, bool deletes) {
    const auto made = co_await mount->create_snapshot(call->who);
    if (made) call->ended = run->now();
    if (made && deletes) (void)co_await mount->delete_snapshot(call->who);
  }

  std::map<std::string, std::shared_ptr<Call>> begun_;
};

// Each snapshot goes to a copy of either kind, which is often killed meanwhile and then full.
// Between two streams the copy is used in ways that must not make it refuse the next one.
class SendAndReceive final : public Feature {
  void healed(Run& run) override {
    if (!copy_) {
      copy_.emplace(run.random.with_probability(1, 2) ? StoreKind::disk : StoreKind::pool,
                    run.random.next());
    }
    if (sent_ == run.snapshots.size()) make_snapshot_now(run);
    for (; sent_ < run.snapshots.size(); ++sent_) {
      const std::string& name = run.snapshots[sent_].name;
      const std::string since = sent_ == 0 ? "" : run.snapshots[sent_ - 1].name;
      const Result<Bytes> stream =
          stream_from(run.cluster.inspector(), run.cluster.inspection(), name, since);
      if (!run.expect(stream, "sending " + name)) return;
      if (sent_ > 0) {
        expect_changes_listed(run, since, name);
        use_copy(run);
        run.expect(copy_->check_changes_since(since), "the changes of the copy since " + since);
      }
      if (!run.expect(receive(run, name, *stream), "receiving " + name)) return;
      check_copy(run, run.snapshots[sent_]);
    }
  }
  void check_copy(Run& run, const KnownSnapshot& snapshot) {
    run.expect(copy_->tree() == snapshot.look.tree, "the copy differs from " + snapshot.name);
    run.expect(copy_->check_no_stale_bytes(), "the copy of " + snapshot.name);
    std::vector<std::string> findings = copy_->findings();
    for (const std::string& leak : snapshot.look.leaks) std::erase(findings, leak);
    run.expect(findings.empty(),
               absl::StrCat("the copy of ", snapshot.name, ": ", absl::StrJoin(findings, "\n")));
  }
  void use_copy(Run& run) {
    if (run.random.with_probability(1, 4)) {
      for (const std::size_t index : {std::size_t{run.random.below(sent_)}, sent_ - 1}) {
        const KnownSnapshot& goal = run.snapshots[index];
        if (!run.expect(copy_->roll_back(goal.name), "rolling the copy back")) return;
        check_copy(run, goal);
      }
    }
    if (run.random.with_probability(2, 3)) {
      const Duration rest = run.random.between(Duration{0}, Duration(3s));
      run.expect(copy_->read_all(rest, run.random.with_probability(2, 3)), "reading the copy");
    }
    if (run.random.with_probability(1, 6)) run.expect(copy_->repair(), "repairing the copy");
  }
  Status receive(Run& run, const std::string& name, const Bytes& stream) {
    if (run.random.with_probability(1, 2)) copy_->cut_after(run.random.below(80));
    const Status received = copy_->receive(stream);
    if (received || received.error().code != Errc::shut_down) return received;
    const Result<std::uint64_t> whole = copy_->check_whole();
    const std::string advised = whole ? "" : advised_snapshot(whole.error().message());
    if (!advised.empty()) {
      rarely<"mixed: a receive is repaired on a full disk">();
      copy_->leave_room(0);
      TRY_STATUS(copy_->roll_back(advised));
      copy_->leave_room(Run::plenty);
    }
    return std::ranges::count(copy_->snapshots(), name) > 0 ? Status() : copy_->receive(stream);
  }

  std::optional<LoneStore> copy_;
  std::size_t sent_ = 0;  // of Run::snapshots
};

// Goes back or forward to any snapshot. It is often killed, and the disk is then full.
class Rollback final : public Feature {
  void healed(Run& run) override {
    if (run.snapshots.empty()) make_snapshot_now(run);
  }
  void offline(Run& run) override {
    Cluster& cluster = run.cluster;
    const auto& [name, look] = run.snapshots[run.random.below(run.snapshots.size())];
    expect_changes_listed(run, name, "");
    std::optional<Status> done = attempt(run, name, run.random.below(100));
    if (!done) {
      expect_changes_listed(run, name, "");
      auto checking = disk::check_not_half_restored(cluster.inspection());
      if (!cluster.simulation().run(cluster.inspector(), std::move(checking))) {
        rarely<"mixed: a rollback is repaired on a full disk">();
        run.leave_room(0);
      }
      done = attempt(run, name, ~std::uint64_t{0});
      run.leave_room(Run::plenty);
    }
    run.expect(*done, "rolling back to " + name);
    run.tree = look.tree;
  }

  // Returns nothing if the process was killed, which happens after `changes` changes.
  static std::optional<Status> attempt(Run& run, const std::string& name, std::uint64_t changes) {
    Cluster& cluster = run.cluster;
    Simulation& simulation = cluster.simulation();
    Node& node = simulation.add_node(absl::StrCat("rollback-", run.now() / 1us));
    const auto kill = [&node] {
      if (node.alive()) node.crash();
    };
    cluster.backend().on_change([&](Place) {
      if (changes-- == 0) simulation.after(Duration{0}, kill);
    });
    std::unique_ptr<disk::VirtualDisk> disk;
    const std::optional<Status> done =
        simulation.try_run(node, roll_back(&run, &node, &disk, name));
    cluster.backend().on_change({});
    kill();
    simulation.run_for(100ms);  // Its last requests arrive.
    return done;
  }
  static Task<Status> roll_back(Run* run, Node* node, std::unique_ptr<disk::VirtualDisk>* disk,
                                std::string name) {
    if (run->is_on_pool()) {
      auto opening = disk::ObjectDisk::open(
          node->world(), run->cluster.pool_backend().pool().open(*node), "store");
      CO_TRY(*disk, co_await opening);
    } else {
      *disk = run->cluster.disk().open(*node);
    }
    const backup::RestoreOptions options{.is_shared = run->is_on_pool(), .label = node->name()};
    CO_TRY_STATUS(co_await backup::roll_back(node->world(), **disk, name, options));
    co_return Status();
  }
};

}  // namespace

std::unique_ptr<Feature> make_snapshots() { return std::make_unique<Snapshots>(); }
std::unique_ptr<Feature> make_send_and_receive() { return std::make_unique<SendAndReceive>(); }
std::unique_ptr<Feature> make_rollback() { return std::make_unique<Rollback>(); }

}  // namespace plumeria::sim::mixed
