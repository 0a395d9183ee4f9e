// The daemons as an administrator meets them, while servers crash and the network is cut.
#include <absl/strings/str_cat.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>

#include "file_system/fs/operations.h"
#include "file_system/wal/log.h"
#include "lock_service/lockd/election/term.h"
#include "node/mount/mount.h"
#include "node/serve/server.h"
#include "programs/admin/message.h"
#include "programs/admin/questions.h"
#include "programs/admin/status.h"
#include "programs/daemon/dead_daemon.h"
#include "programs/observe/cluster_watcher.h"
#include "programs/observe/eviction.h"
#include "programs/observe/metrics/daemon_metrics.h"
#include "runtime/base/check.h"
#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "runtime/base/rights.h"
#include "schema/lock/lease.h"
#include "schema/stats/cluster_view.h"
#include "schema/stats/wait_chain.h"
#include "sim/daemons/test_processes.h"
#include "sim/world/disk.h"
#include "sim/world/network.h"
#include "sim/world/objects.h"
#include "sim/world/world.h"
#include "virtual_disk/disk/disk.h"
#include "virtual_disk/disk/object/object_disk.h"

namespace plumeria::sim::daemons_test {
namespace {

using testing::HasSubstr;

constexpr Duration lease = 20s;

class Daemons : public testing::TestWithParam<int> {
 protected:
  Daemons() { log.clear(); }
  ~Daemons() override { set_log_sink(former_sink); }
  void TearDown() override {
    for (Node* node : nodes) {
      if (node->alive()) node->crash();
    }
  }

  Node& add_node(std::string name) { return *nodes.emplace_back(&simulation.add_node(name)); }
  void until(const std::function<bool()>& done) {
    if (!simulation.run_until(done, 3 * lease)) simulation.fail("it has not happened:\n" + log);
  }
  Status outcome_of(SimProcess& process) {
    until([&] { return process.outcome.has_value(); });
    return *process.outcome;
  }
  void format(disk::VirtualDisk& disk) {
    const mount::FormatOptions options{
        .log_size = wal::log_size_min, .lease_duration = lease, .lease = lock::LeaseNumber{~0ull}};
    CHECK(simulation.run(desk, disk.admit(options.lease)));
    CHECK(simulation.run(desk, mount::format_store(disk, options)));
    CHECK(simulation.run(desk, disk.flush()));
  }
  // Like a command, over a new connection.
  template <class Question>
  admin::AnswerTo<Question> ask(const std::string& address, Question question) {
    return SimInquiry(desk, desk_transport).ask(address, question, 5s);
  }
  admin::StatusReport status_of(const std::string& address) {
    return ask(address, admin::AskStatus()).value();
  }

  static inline std::string log;
  const LogSink former_sink =
      set_log_sink([](Severity, std::string_view text) { log.append(text).append("\n"); });
  Simulation simulation{static_cast<std::uint64_t>(GetParam())};
  SimNetwork network{simulation, {}};
  std::vector<Node*> nodes;
  Node& desk = add_node("desk");
  SimTransport desk_transport{network, desk};
};

class ServedDaemons : public Daemons {
 protected:
  ServedDaemons() {
    format(*disk.open(desk, Attachment::outside));
    start_server();
    until([this] { return a.is_ready && b.is_ready; });
  }

  void start_server() {
    if (server_node.alive()) server_node.crash();
    server.reset();
    server_node.start();
    server.emplace(network, server_node, disk,
                   serve::ServerOptions{.lease_duration = lease, .log_size = wal::log_size_min});
  }
  void restart_server() {
    start_server();
    until([this] { return server->is_ready; });
  }
  void mkdir(MountProcess& mount, const std::string& name) {
    mount.begin_mkdir(name);
    until([&mount] { return mount.running() == 0; });
  }
  template <class Question>
  admin::AnswerTo<Question> ask_mount(MountProcess& mount, Question question) {
    return SimInquiry(mount.node, mount.socket()).ask("", question, 10s);
  }
  std::size_t leases() { return status_of("server").server.value().locks.leases.size(); }

  SimDisk disk{simulation, {}};
  Node& server_node = add_node("server");
  std::optional<ServerProcess> server;
  MountProcess a{network, add_node("a")}, b{network, add_node("b")};
  std::optional<MemberProcess> member;
};

TEST_P(ServedDaemons, StatusTellsACleanStopFromACrash) {
  server->stop();
  EXPECT_TRUE(outcome_of(*server));
  EXPECT_FALSE(server->metrics);
  restart_server();
  EXPECT_TRUE(status_of("server").server.value().was_clean);
  restart_server();
  EXPECT_FALSE(status_of("server").server.value().was_clean);
  EXPECT_EQ(leases(), 2u);
}

TEST_P(ServedDaemons, FiguresOutlastTheServer) {
  for (const char* name : {"x", "y"}) mkdir(a, name);
  mkdir(b, "z");
  SimInquiry inquiry(desk, desk_transport);
  observe::ClusterWatcher watcher(inquiry);
  const auto calls = [&](bool refresh) {
    return stats::summarize(watcher.fetch(refresh).value().clients).total.of_all().latency.count();
  };
  EXPECT_EQ(calls(/*refresh=*/true), 3u);
  server_node.crash();
  EXPECT_FALSE(watcher.fetch());
  restart_server();
  simulation.run_for(lease);
  EXPECT_EQ(calls(/*refresh=*/false), 3u);
  EXPECT_THAT(observe::to_metrics_text(server->metrics()),
              HasSubstr("cluster_operations_total{mount=\"a:/mnt\"} 2\n"));
}

TEST_P(ServedDaemons, AChainNamesTheMountThatHangsAndTheProcessThatWaits) {
  member.emplace(network, add_node("member"));
  until([this] { return member->is_ready; });
  mkdir(a, "x");
  a.node.pause();
  b.begin_mkdir("y");
  simulation.run_for(6s);
  EXPECT_THAT(log, testing::ContainsRegex("slow call: mkdir of b:/mnt/y by process 4711.*a:/mnt"));
  const stats::WaitChain chain = ask_mount(b, admin::AskChain()).value().chain;
  EXPECT_EQ(stats::in_the_way(chain).at(0)->mount, "a:/mnt");
  EXPECT_EQ(stats::in_the_way(chain).at(0)->state, "silent");
  EXPECT_EQ(chain.locks.at(0).waiters.at(0).process.value().pid, MountProcess::caller);
  EXPECT_EQ(ask_mount(b, admin::AskEntry{0, "x"}).value().blocked, raw(fs::root_inode));
  a.node.resume();
  member->stop();
  EXPECT_TRUE(outcome_of(*member));
  EXPECT_NE(ask_mount(b, admin::AskEntry{0, "x"}).value().inode, 0u);
}

// The mount is back before its lease has run out, and the new server knows of no eviction.
TEST_P(ServedDaemons, AnEvictionIsOrderedAgainAfterACrashOfTheServer) {
  mkdir(a, "x");
  network.cut_both("a", "server");
  simulation.after(3s, [this] {
    network.break_connections("a", "server");
    start_server();
  });
  simulation.after(9s, [this] { network.heal(); });
  SimInquiry inquiry(desk, desk_transport);
  std::string told;
  const auto evicted =
      observe::evict(inquiry, {.label = "a:/mnt"}, {.tell = [&told](auto text) { told = text; }});
  ASSERT_TRUE(evicted) << evicted.error().message();
  EXPECT_THAT(told, HasSubstr("a:/mnt has not given its lease up"));
  EXPECT_THAT(log,
              HasSubstr(absl::StrCat("audit: evict lease=", raw(evicted->lease), " now=false")));
  EXPECT_EQ(observe::ClusterWatcher(inquiry).fetch().value().find(evicted->lease), nullptr);
  EXPECT_TRUE(simulation.run(b.node, b.has("x")));
}

TEST_P(ServedDaemons, EachQuestionNeedsItsRight) {
  const auto is_denied = [this](auto question) {
    const auto answer = ask("server", question);
    return !answer && answer.error().code == Errc::not_permitted;
  };
  using enum PeerRole;
  for (const PeerRole role : {none, unprivileged, read_only, read_write, administrator}) {
    network.set_identity("desk", Identity::of(role, "desk"));
    EXPECT_EQ(is_denied(admin::AskStatus()), role == none);
    EXPECT_EQ(is_denied(admin::AskCluster()), role < read_only);
    EXPECT_EQ(is_denied(admin::AskEvict()), role != administrator);
    EXPECT_EQ(is_denied(admin::AskRevoke()), role != administrator);
    EXPECT_EQ(is_denied(admin::AskEnd()), role != administrator);
  }
}

TEST_P(ServedDaemons, APartitionIsAnOutageOnlyForTheMountBehindIt) {
  network.cut_both("a", "server");
  simulation.run_for(14s);
  EXPECT_TRUE(ask_mount(a, admin::AskStatus()).value().outage);
  EXPECT_FALSE(ask_mount(b, admin::AskStatus()).value().outage);
  const stats::ClusterView alone = ask_mount(a, admin::AskCluster()).value();
  EXPECT_THAT(alone.trouble, HasSubstr("the lock server at server"));
  EXPECT_EQ(alone.clients.size(), 1u);
  network.heal();
  simulation.run_for(lease);
  EXPECT_THAT(log, HasSubstr("the outage is over"));
  EXPECT_EQ(ask_mount(a, admin::AskCluster()).value().clients.size(), 2u);
}

TEST_P(ServedDaemons, WhatWasSyncedOutlastsADaemonWhoseLeaseIsThenAbandoned) {
  mkdir(a, "x");
  EXPECT_FALSE(ask_mount(a, admin::AskSync()).value().is_ending);
  EXPECT_EQ(a.watchdog, lease);
  a.node.crash();
  const Duration died_at = simulation.now();
  simulation.run(b.node,
                 daemon::abandon_leases(b.world(), b.link(), a.name(), b.world().clock.now()));
  EXPECT_TRUE(simulation.run(b.node, b.has("x")));
  EXPECT_LT(simulation.now() - died_at, lease / 4);
}

TEST_P(ServedDaemons, TheEndOfAMountIsConfirmedOnlyWhenTheServerIsBack) {
  mkdir(a, "x");
  server_node.crash();
  SimInquiry command(a.node, a.socket());
  EXPECT_TRUE(command.ask("", admin::AskEnd(), 1s).value().is_waiting);
  a.abort();
  EXPECT_TRUE(command.ask("beside", admin::AskSync(), 1s).value().is_ending);
  EXPECT_FALSE(command.next_answer("", 5s));
  restart_server();
  EXPECT_TRUE(command.next_answer("", lease));
  EXPECT_TRUE(outcome_of(a));
  EXPECT_EQ(a.watchdog, 0s);
  EXPECT_TRUE(simulation.run(b.node, b.has("x")));
  EXPECT_EQ(leases(), 1u);
}

TEST_P(ServedDaemons, OpenFilesGetAGracePeriodWhichASecondSignalEnds) {
  a.has_open_files = b.has_open_files = true;
  for (MountProcess* mount : {&a, &b, &b}) mount->terminate();
  simulation.run_for(4s);
  EXPECT_FALSE(a.outcome);
  EXPECT_TRUE(b.outcome.value());
  EXPECT_TRUE(outcome_of(a));
}

TEST_P(ServedDaemons, WithoutItsServerAMountEndsByItselfOnlyIfAllIsDurable) {
  ASSERT_TRUE(ask_mount(b, admin::AskSyncfs()));
  mkdir(a, "x");
  server_node.crash();
  a.terminate();
  b.terminate();
  EXPECT_THAT(outcome_of(b).error().what, HasSubstr("all is durable"));
  a.terminate();
  simulation.run_for(lease);
  EXPECT_FALSE(a.outcome);
  a.terminate();
  EXPECT_THAT(outcome_of(a).error().what, HasSubstr("not everything was written"));
}

TEST_P(ServedDaemons, AnUpgradeNamesWhoIsTooOldAndThenKeepsThemOut) {
  const auto too_old_for = [this](ReleaseNumber release) {
    const lockd::UpgradeReport report = ask("server", admin::AskUpgrade{release}).value();
    std::string names;
    for (const auto& one : report.too_old) absl::StrAppend(&names, one.role, " ", one.name, ";");
    EXPECT_EQ(report.has_changed, names.empty());
    return names;
  };
  const ReleaseNumber later{raw(own_release) + 1};
  network.set_release("a", later);
  network.set_release("member", previous_release);
  server_node.crash();
  const auto direct = disk.open(desk, Attachment::outside);
  lockd::Sighting seen = simulation.run(desk, lockd::read_view(*direct)).value();
  seen.view.release = previous_release;
  ASSERT_TRUE(simulation.run(
      desk, direct->write_register(lock::view_register, seen.version, lock::encode_view(seen.view),
                                   lock::LeaseNumber{~0ull})));
  restart_server();
  member.emplace(network, add_node("member"));
  until([this] { return member->is_ready; });
  EXPECT_EQ(too_old_for(later), "coordinator ;lock server member;mount b:/mnt;");
  EXPECT_EQ(too_old_for(own_release), "lock server member;");
  network.cut_both("member", "server");
  simulation.run_for(lease);
  EXPECT_EQ(too_old_for(own_release), "");
  network.heal();
  simulation.run_for(lease);
  EXPECT_THAT(status_of("member").member.value().why_not, HasSubstr("too old"));
  EXPECT_EQ(status_of("server").server.value().locks.servers.size(), 1u);
}

class PoolDaemons : public Daemons {
 protected:
  PoolDaemons() {
    format(*disk);
    first.emplace(network, add_node("first"), pool);
    until([this] { return first->is_ready; });
    second.emplace(network, add_node("second"), pool);
    until([this] { return second->is_ready; });
    simulation.run_for(5s);
  }

  SimPool pool{simulation, {}};
  const std::unique_ptr<disk::ObjectDisk> disk =
      simulation.run(desk, disk::ObjectDisk::create(desk.world(), pool.open(desk), "pool")).value();
  std::optional<CandidateProcess> first, second;
};

TEST_P(PoolDaemons, AnswersFollowTheOfficeThroughAHandOverAndACrash) {
  EXPECT_FALSE(ask("second", admin::AskCluster()));
  EXPECT_FALSE(ask("second", admin::AskHandOver()));
  EXPECT_FALSE(ask("first", admin::AskHandOver{"third"}));
  EXPECT_TRUE(ask("first", admin::AskHandOver{"second"}));
  simulation.run_for(lease);
  EXPECT_EQ(status_of("first").role, "member");
  EXPECT_TRUE(ask("second", admin::AskCluster()).value().is_on_pool);
  second->node.crash();
  simulation.run_for(lease);
  EXPECT_EQ(status_of("first").role, "coordinator");
  first->stop();
  EXPECT_TRUE(outcome_of(*first));
}

TEST_P(PoolDaemons, ACandidateThatHasLostItsAddressResignsAndBeginsAgain) {
  first->has_lost_address = true;
  EXPECT_THAT(outcome_of(*first).error().what, HasSubstr("another address"));
  simulation.run_for(lease / 4);
  EXPECT_EQ(status_of("second").role, "coordinator");
}

INSTANTIATE_TEST_SUITE_P(Seeds, ServedDaemons, testing::Range(1, 6));
INSTANTIATE_TEST_SUITE_P(Seeds, PoolDaemons, testing::Range(1, 6));

}  // namespace
}  // namespace plumeria::sim::daemons_test
