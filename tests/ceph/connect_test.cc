// How a store finds its cluster, and what it says to bad input. The cluster has one OSD.
#include <sstream>

#include "tests/ceph/test_cluster.h"
#include "virtual_disk/disk/object/control/snapshot_records.h"
#include "virtual_disk/disk/object/object_id.h"

namespace plumeria::stores {
namespace {

constexpr const char* may_blocklist =
    R"(allow r, allow command \"osd blocklist\" with blocklistop=add)";

class ScopedVariable {
 public:
  ScopedVariable(const char* name, const std::string& value) : name_(name) {
    if (const char* const before = std::getenv(name)) before_ = before;
    ::setenv(name, value.c_str(), 1);
  }
  ~ScopedVariable() { before_ ? ::setenv(name_, before_->c_str(), 1) : ::unsetenv(name_); }

 private:
  const char* const name_;
  std::optional<std::string> before_;
};

class Connect : public testing::Test, public RealPool {
 protected:
  static std::string file_with(const std::string& content) {
    const std::string path = cluster_directory() / fresh_name();
    std::ofstream(path) << content;
    return path;
  }
  // CEPH_ARGS would not do, because librados reads that only once in a process.
  static std::string configuration_with(const std::string& line) {
    std::ostringstream text;
    text << std::ifstream(cluster_directory() / "ceph.conf").rdbuf() << "[client]\n"
         << line << "\n";
    return file_with(text.str());
  }
  // Makes a user with the capabilities, and returns the options that name it.
  static CephOptions user_with(const std::string& monitor, const std::string& osd) {
    const std::string user = fresh_name();
    const std::string keyring = ceph_command(
        "auth get-or-create", absl::StrCat(R"("entity": "client.)", user, R"(", "caps": ["mon", ")",
                                           monitor, R"(", "osd", ")", osd, "\"]"));
    return {.user = user, .keyring = file_with(keyring), .timeout = generous_timeout};
  }
  std::string only_this_store(const std::string& access = "rw") const {
    return absl::StrCat("allow ", access, " pool=", url.pool, " namespace=", url.name);
  }

  // The message is all that the user sees: librados itself must print nothing.
  void expect_refusal(const CephOptions& options, Errc code,
                      const std::vector<std::string>& phrases) {
    testing::internal::CaptureStderr();
    const auto store = try_to_connect(options);
    const Status usable = store ? wait(check_may_fence(**store)) : fail(store.error());
    EXPECT_EQ(testing::internal::GetCapturedStderr(), "");
    ASSERT_FALSE(usable);
    EXPECT_EQ(usable.error().code, code) << usable.error().message();
    for (const std::string& phrase : phrases) {
      EXPECT_THAT(usable.error().what, testing::HasSubstr(phrase));
    }
  }
};

TEST_F(Connect, DocumentedCapabilitiesSufficeAndTheirCheckLeavesNothing) {
  for (const char* monitor : {may_blocklist, "profile rbd"}) {
    const auto store = must(try_to_connect(user_with(monitor, only_this_store())));
    const std::string blocklist = ceph_command("osd blocklist ls");
    const std::string pools = ceph_command("osd pool ls", R"("detail": "detail")");
    must(wait(check_may_fence(*store)));
    EXPECT_EQ(ceph_command("osd pool ls", R"("detail": "detail")"), pools);
    EXPECT_EQ(ceph_command("osd blocklist ls"), blocklist);
    EXPECT_THAT(must(wait(store->list_objects(Pool::main, 1))), testing::IsEmpty());
    EXPECT_GT(must(wait(store->usage())).available, 0u);
    must(wait(
        store->remove_snapshot_id(Pool::main, must(wait(store->create_snapshot_id(Pool::main))))));
    must(wait(store->blocklist(must(wait(store->connect_another()))->address())));
    must(wait(store->probe()));
  }
}

// The victim sends its write only after the blocklist has been cleared, with the sequence that it
// had read before its fence.
class ClearedBlocklist : public Connect {
 protected:
  void open(const CephOptions& user, const std::string& data_pool = "") {
    victim = create_disk(data_pool);
    survivor = must(wait(disk::ObjectDisk::open(world(), must(try_to_connect(user)), url.text())));
    for (const disk::LeaseNumber lease : {fenced, living}) must(wait(survivor->admit(lease)));
    must(write(*victim, fenced, "1"));
  }
  void TearDown() override {
    (void)wait(victim->close());
    (void)wait(survivor->close());
  }
  Status write(disk::ObjectDisk& disk, disk::LeaseNumber lease, std::string_view text) {
    return wait(
        disk.write(place, SharedBytes::copy_of(as_bytes(text)), lease, disk::Durability::retain));
  }
  // Returns what the place holds in the end: "3" of the survivor, or "4" of the victim.
  std::string fence_and_clear() {
    must(wait(survivor->fence(fenced)));
    must(write(*survivor, living, "3"));
    ceph_command("osd blocklist clear");
    must(wait(open_disk()->probe()));  // It brings the new map to all OSDs.
    (void)write(*victim, fenced, "4");
    return std::string(as_text(must(wait(survivor->read(place, 1)))));
  }
  void check_between_snapshots() {
    const disk::SnapshotId before = must(wait(survivor->create_snapshot("a", WallTime{1}, living)));
    must(write(*victim, fenced, "2"));
    EXPECT_EQ(fence_and_clear(), "3");
    const disk::SnapshotId after = must(wait(survivor->create_snapshot("b", WallTime{2}, living)));
    must(write(*survivor, living, "5"));
    EXPECT_EQ(as_text(must(wait(survivor->read_snapshot(before, place, 1)))), "1");
    EXPECT_EQ(as_text(must(wait(survivor->read_snapshot(after, place, 1)))), "3");
  }

  const disk::LeaseNumber fenced{1}, living{2};
  const disk::Address place{disk::Segment{1ull << 63}, 0};
  std::unique_ptr<disk::ObjectDisk> victim, survivor;
};
using ErasureClearedBlocklist = ClearedBlocklist;

TEST_F(ClearedBlocklist, NewerDataStayWithTheDocumentedCapabilities) {
  open(user_with(may_blocklist, only_this_store()));
  check_between_snapshots();
}

TEST_F(ErasureClearedBlocklist, NewerDataStayWithTheDocumentedCapabilities) {
  const std::string both = absl::StrCat(only_this_store(), ", allow rw pool=", erasure_coded_pool,
                                        " namespace=", url.name);
  open(user_with(may_blocklist, both), erasure_coded_pool);
  check_between_snapshots();
}

// The monitors give snapshot ids only to a key whose capability names the pool. This also shows
// that nothing but the sequence stops the victim in the tests above. check_may_fence() refuses such
// a key, so only a process that loses the capability while it runs gets here.
TEST_F(ClearedBlocklist, KeyThatMayNotCreateSnapshotsStillFencesButWarns) {
  open(user_with(may_blocklist, "allow rw namespace=" + url.name));
  testing::internal::CaptureStderr();
  EXPECT_EQ(fence_and_clear(), "4");
  EXPECT_THAT(testing::internal::GetCapturedStderr(), testing::HasSubstr("only Ceph's blocklist"));
}

TEST_F(Connect, KeyThatMayNotCreateSnapshotsIsRefused) {
  expect_refusal(user_with(may_blocklist, "allow rw namespace=" + url.name), Errc::access,
                 {"lacks the capability to make the snapshots", only_this_store()});
}

TEST_F(Connect, ByteOrderMarkIsRefusedInTheConfigurationAndSkippedInAKeyring) {
  const auto marked = [](const std::string& path) {
    std::ostringstream text;
    text << "\xef\xbb\xbf" << std::ifstream(path).rdbuf();
    return file_with(text.str());
  };
  const std::string configuration = marked(cluster_directory() / "ceph.conf");
  expect_refusal({.config = configuration}, Errc::invalid, {"line 1 of " + configuration});
  CephOptions user = user_with(may_blocklist, only_this_store());
  const ScopedVariable keyring("CEPH_KEYRING", marked(std::exchange(user.keyring, "")));
  must(wait(must(try_to_connect(user))->connect_another()));
  expect_refusal({}, Errc::invalid, {"byte order mark"});  // It has no key of client.admin.
}

// tests/ceph/release runs this with a librados that has the option.
using Librados20 = Connect;
TEST_F(Librados20, ReadsGoToPrimariesWhateverTheConfigurationSays) {
  const ScopedVariable chosen("CEPH_CONF",
                              configuration_with("rados_replica_read_policy = balance"));
  std::string policy;
  admin_client()->cluster().conf_get("rados_replica_read_policy", policy);
  EXPECT_EQ(policy, "default");
}

TEST_F(Connect, IdleTimeoutRisesAndFallsUnlessTheUserHasSetIt) {
  const auto after = [](CephClient& client, Duration wait) {
    client.set_idle_timeout_above(wait);
    std::string timeout;
    client.cluster().conf_get("ms_connection_idle_timeout", timeout);
    return timeout;
  };
  const SharedClient ours = admin_client();
  EXPECT_EQ(after(*ours, 20s), "35");
  EXPECT_EQ(after(*ours, 0s), "8");
  const ScopedVariable chosen("CEPH_CONF", configuration_with("ms_connection_idle_timeout = 16"));
  EXPECT_EQ(after(*admin_client(), 20s), "16");
}

// Each request takes longer than a connection with the usual idle timeout can last, which is twice
// that timeout.
class BusyOsd : public Connect {
 protected:
  BusyOsd() {
    inject("duration 6");  // at three places on the way of each request
    inject("probability 1");
  }
  ~BusyOsd() override { inject("probability 0"); }
  static void inject(const std::string& setting) {
    const std::string command =
        absl::StrCat("ceph daemon ", (cluster_directory() / "log/osd.0.asok").string(),
                     " config set osd_debug_inject_dispatch_delay_", setting, " >/dev/null");
    EXPECT_EQ(std::system(command.c_str()), 0);  // NOLINT(bugprone-command-*)
  }
  Task<void> read() { answer = error_of(co_await store->read("o", {})); }

  const std::unique_ptr<disk::ObjectStore> store = connect();
  std::optional<Errc> answer;
};

TEST_F(BusyOsd, AnswersARead) {
  TaskScope reading;
  reading.spawn(read());
  ASSERT_TRUE(eventually([&] { return reading.running() == 0; }));
  EXPECT_EQ(answer, Errc::no_entry);
}

TEST_F(BusyOsd, LetsAStoreConnect) { EXPECT_TRUE(try_to_connect({.timeout = generous_timeout})); }

TEST_F(Connect, EncryptionIsPreferredUnlessTheConfigurationSaysOtherwise) {
  std::string modes;
  admin_client()->cluster().conf_get("ms_client_mode", modes);
  EXPECT_EQ(modes, "secure crc");
  const ScopedVariable chosen("CEPH_CONF", configuration_with("ms_client_mode = crc"));
  admin_client()->cluster().conf_get("ms_client_mode", modes);
  EXPECT_EQ(modes, "crc");
}

TEST_F(Connect, SettingsOfTheClusterOverrideOurTimeouts) {
  const CephOptions user = user_with("allow r", only_this_store());
  ceph_command(
      "config set",
      R"("name": "ms_connection_idle_timeout", "value": "77", "who": "client.)" + user.user + "\"");
  const SharedClient client = must(CephClient::configure(url, user));
  must(client->connect());
  std::string idle, ready;
  client->cluster().conf_get("ms_connection_idle_timeout", idle);
  client->cluster().conf_get("ms_connection_ready_timeout", ready);
  EXPECT_EQ(idle, "77");
  EXPECT_EQ(ready, "3");
}

TEST_F(Connect, FurtherInstancesAndHeirsNeedNoFiles) {
  CephOptions user = user_with(may_blocklist, only_this_store());
  const auto store = must(try_to_connect(user));
  std::filesystem::remove(user.keyring);
  must(wait(store->connect_another()));
  const os::FileDescriptor pipe = must(hand_down_access(*store));
  for (char c = 0; ::read(pipe.get(), &c, 1) == 1;) user.inherited += c;
  user.encrypts = true;
  for (const std::string& config : {std::string("/no/such/file"), file_with("[unclosed"),
                                    file_with("[global]\nmon_host = v2:127.0.0.1:1\n")}) {
    user.config = config;
    EXPECT_EQ(key_of(*must(try_to_connect(user))).secret, key_of(*store).secret);
  }
}

// A writer whose user gets a new key.
class Rotation : public Connect {
 protected:
  Rotation() {
    must(wait(other->admit(lease)));
    must(wait(write("1")));
  }
  ~Rotation() override { (void)wait(writer->close()); }

  Task<Status> write(std::string_view text) {
    return writer->write(place, SharedBytes(to_bytes(as_bytes(text))), lease,
                         disk::Durability::retain);
  }
  Task<void> write_successfully(std::string_view text) { must(co_await write(text)); }
  void rotate() {
    const auto former = key_of(writer->store()).secret;
    const std::string entity = R"("entity": "client.)" + user.user + "\"";
    ceph_command("auth rm", entity);
    std::ofstream(user.keyring) << ceph_command(
        "auth get-or-create", entity + R"(, "caps": ["mon", "profile rbd", "osd", "allow rw"])");
    EXPECT_TRUE(eventually([&] { return key_of(writer->store()).secret != former; }));
  }

  const disk::LeaseNumber lease{1};
  const disk::Address place{disk::Segment{2}, 0};
  const CephOptions user = user_with(may_blocklist, only_this_store());
  const std::unique_ptr<disk::ObjectDisk> other = create_disk();
  const std::unique_ptr<disk::ObjectDisk> writer =
      must(wait(disk::ObjectDisk::open(world(), must(try_to_connect(user)), url.text())));
};

TEST_F(Rotation, WriteInFlightIsShutOutAndRepeated) {
  const std::string blocklist = ceph_command("osd blocklist ls");
  const auto control = must(wait(disk::object::ControlObject::open(other->store(), url.text())));
  const disk::object::SnapshotRecords records(executor, control);
  disk::ObjectChange stray{.context = must(wait(records.read())).contexts().main,
                           .checks_context = true};
  stray.steps.emplace_back(disk::ObjectChange::Remove{});
  TaskScope writing;
  {
    const StoppedDaemon stopped("osd.0");
    writing.spawn(write_successfully("2"));
    EXPECT_TRUE(eventually(
        [&] { return awaited_daemons(writer->store()).starts_with("osd.0 at 127.0.0.1:"); }));
    rotate();
    EXPECT_TRUE(eventually([&] { return ceph_command("osd blocklist ls") != blocklist; }));
  }
  ASSERT_TRUE(eventually([&] { return writing.running() == 0; }));
  // The object refuses the sequence of the former instance, even from one that is not blocklisted.
  const disk::ObjectName object = disk::object::ObjectId::data(place.segment, 0).full_name();
  EXPECT_EQ(error_of(wait(other->store().change(object, stray))), Errc::stale);
  must(wait(other->create_snapshot("the-new-instance-pauses", WallTime{1}, lease)));
  must(wait(other->fence(lease)));
  EXPECT_THAT(must(wait(other->restore_blocklist())), testing::IsEmpty());
  ceph_command("osd blocklist clear");
  EXPECT_THAT(must(wait(other->restore_blocklist())), testing::SizeIs(2));
  EXPECT_EQ(error_of(wait(write("3"))), Errc::fenced);
  EXPECT_EQ(as_text(must(wait(other->read(place, 1)))), "2");
}

TEST_F(Connect, CephArgsNamesUserKeyringAndConfigurationButOptionsWin) {
  const CephOptions user = user_with("allow r", only_this_store());
  const std::string configuration = cluster_directory() / "ceph.conf";
  const ScopedVariable wrong("CEPH_CONF", "/no/such/file");
  const ScopedVariable arguments("CEPH_ARGS", absl::StrCat("--id ", user.user, " --keyring ",
                                                           user.keyring, " -c ", configuration));
  expect_refusal({}, Errc::access, {"client." + user.user + " lacks the capability to blocklist"});
  const std::string keyring = std::filesystem::path(configuration).replace_filename("keyring");
  must(wait(check_may_fence(*must(try_to_connect({.user = "admin", .keyring = keyring})))));
}

TEST_F(Connect, EncryptedConnectionWorks) {
  must(wait(must(try_to_connect({.timeout = generous_timeout, .encrypts = true}))->probe()));
}

TEST_F(Connect, MissingOrBrokenConfiguration) {
  expect_refusal({.config = "/no/such"}, Errc::no_entry, {"/no/such", "--ceph-conf"});
  const std::string broken = file_with("[global\n");
  expect_refusal({.config = broken}, Errc::invalid, {broken, "cannot be read or parsed"});
}

TEST_F(Connect, NoMonitor) {
  const std::string nowhere = file_with(
      absl::StrCat("[global]\nmon_host = v2:127.0.0.1:1\nkeyring = ", cluster_directory().string(),
                   "/keyring\n"));
  const TimePoint began = executor.now();
  expect_refusal({.config = nowhere, .timeout = 2s}, Errc::unavailable,
                 {"127.0.0.1:1", "mon_host"});
  EXPECT_LT(executor.now() - began, 10s);
}

TEST_F(Connect, NoOsd) {
  const StoppedDaemon stopped("osd.0");
  // On a busy machine a short timeout may pass before the monitor has answered.
  Error error(Errc::io, "");
  for (Duration timeout = 1s; timeout < generous_timeout; timeout *= 2) {
    const auto store = try_to_connect({.timeout = timeout});
    ASSERT_FALSE(store);
    error = store.error();
    if (error.what.contains("the OSDs")) break;
  }
  EXPECT_EQ(error.code, Errc::unavailable);
  EXPECT_THAT(error.what, testing::HasSubstr("ceph health detail"));
}

TEST_F(Connect, WrongOrMissingKey) {
  const std::string wrong =
      file_with("[client.admin]\nkey = AQAAAAAAAAAAABAAAAAAAAAAAAAAAAAAAAAAAA==\n");
  for (const bool encrypts : {false, true}) {
    expect_refusal({.keyring = wrong, .encrypts = encrypts}, Errc::access,
                   {"refuse", wrong, "ceph auth get client.admin"});
    for (const std::string& keyring :
         {std::string("/no/such"), file_with("nonsense\n"), file_with("")}) {
      expect_refusal({.keyring = keyring, .encrypts = encrypts}, Errc::access,
                     {keyring, "--ceph-keyring"});
    }
    expect_refusal({.user = "nobody", .encrypts = encrypts}, Errc::access,
                   {"client.nobody", "--ceph-user"});
  }
}

TEST_F(Connect, MissingCapability) {
  const std::string remedy = "osd '" + only_this_store() + "'";
  expect_refusal(user_with("allow r", only_this_store()), Errc::access, {"to blocklist", remedy});
  expect_refusal(user_with(may_blocklist, only_this_store("r")), Errc::access, {"write", remedy});
  expect_refusal(user_with(may_blocklist, "allow rw pool=other"), Errc::access, {"read", remedy});
  expect_refusal(user_with("allow command fsid", only_this_store()), Errc::access,
                 {"ask the monitors", remedy});
}

TEST_F(Connect, NoSuchPool) {
  url.pool = "absent";
  expect_refusal({}, Errc::no_entry, {"no pool absent", "ceph osd pool create absent"});
}

TEST_F(Connect, ErasureCodedPool) {
  const ExtraPool pool(R"("pg_num": 1, "pool_type": "erasure")");
  url.pool = pool.name();
  expect_refusal({}, Errc::not_supported, {"erasure-coded", "use a replicated pool"});
}

TEST_F(Connect, UnfitDataPool) {
  const ExtraPool coded(R"("pg_num": 1, "pool_type": "erasure")");
  const auto store = connect();
  const auto expect = [&](const std::string& name, const std::string& phrase) {
    const Status chosen = wait(choose_data_pool(*store, name));
    EXPECT_THAT(chosen ? "" : chosen.error().message(), testing::HasSubstr(phrase));
  };
  expect(coded.name(), "ceph osd pool set " + coded.name() + " allow_ec_overwrites true");
  expect("absent", "ceph osd pool create absent");
  expect(url.pool, "is the store's main pool");
  coded.command("osd pool application enable", R"("app": "cephfs")");
  expect(coded.name(), "belongs to CephFS");
}

TEST_F(Connect, StoreWhoseDataPoolWasReplacedCanOnlyBeRemoved) {
  const ExtraPool data;
  const auto made = create_disk(data.name());
  data.remove();
  const disk::Address in_file{disk::Segment{1ull << 63}, 0};
  EXPECT_TRUE(
      eventually([&] { return error_of(wait(made->read(in_file, 1))) == Errc::not_a_store; }));
  data.command("osd pool create", R"("pg_num": 1)");
  EXPECT_EQ(error_of(wait(disk::ObjectDisk::open(world(), connect(), url.text()))), Errc::corrupt);
  const auto store = connect();
  must(wait(disk::ObjectDisk::finish_removal(world(), *store, url.text())));
  EXPECT_THAT(must(wait(store->list_objects(Pool::main, 1))), testing::IsEmpty());
}

TEST_F(Connect, PoolOfCephFs) {
  const ExtraPool pool;
  pool.command("osd pool application enable", R"("app": "cephfs")");
  url.pool = pool.name();
  expect_refusal({}, Errc::not_supported, {"belongs to CephFS", "ceph osd pool create"});
}

TEST_F(Connect, PoolWithPoolSnapshots) {
  const ExtraPool pool;
  pool.command("osd pool mksnap", R"("snap": "s")");
  url.pool = pool.name();
  expect_refusal({}, Errc::not_supported, {"pool snapshots", "ceph osd pool create"});
}

TEST_F(Connect, NameThatIsTakenOrIsNoStore) {
  const auto store = connect();
  const auto open = [&] { return wait(disk::ObjectDisk::open(world(), connect(), url.text())); };
  EXPECT_EQ(error_of(open()), Errc::not_a_store);
  must(wait(store->change("foreign", {.steps = {disk::ObjectChange::Create{}}})));
  EXPECT_EQ(error_of(open()), Errc::not_a_store);
  EXPECT_EQ(error_of(wait(disk::ObjectDisk::create(world(), connect(), url.text()))), Errc::exist);
  EXPECT_THAT(must(wait(store->list_objects(Pool::main, 9))), testing::ElementsAre("foreign"));
}

}  // namespace
}  // namespace plumeria::stores
