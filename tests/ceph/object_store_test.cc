// The rules of disk/object/object_store.h hold on librados. The cluster has one OSD.
#include "tests/ceph/test_cluster.h"

namespace plumeria::stores {
namespace {

using disk::Extent;
using disk::ObjectContent;
using disk::ObjectKeys;
using disk::PoolSnapshot;
using Change = disk::ObjectChange;
using testing::ElementsAre;
using testing::IsEmpty;
using testing::UnorderedElementsAre;

Bytes bytes_of(std::string_view text) { return to_bytes(as_bytes(text)); }
Change::Write writing(std::uint64_t offset, std::string_view text) {
  return {offset, SharedBytes(bytes_of(text))};
}

template <class T>
Task<void> count_success(Task<T> task, int* successes) {
  const T result = co_await task;
  if (result) ++*successes;
}

Task<Bytes> echo(Bytes message) { co_return message; }

class Objects : public testing::Test, public RealPool {
 protected:
  Status change(const Change& what, const std::string& object = "o") {
    return wait(store->change(object, what));
  }
  Result<ObjectContent> read(const disk::ObjectRead& question) {
    return wait(store->read("o", question));
  }
  std::string text(PoolSnapshot snapshot = PoolSnapshot::head) {
    return std::string(as_text(must(read({.snapshot = snapshot, .data = Extent{0, 100}})).data));
  }
  std::vector<Bytes> notify(Duration timeout = 30s) {
    return must(wait(store->notify("o", bytes_of("hello"), timeout)));
  }
  void move_to(const ExtraPool& pool) {
    url.pool = pool.name();
    store = connect();
  }

  std::unique_ptr<disk::ObjectStore> store = connect();
};

TEST_F(Objects, ReadAnswersSeveralQuestionsAtOnce) {
  EXPECT_EQ(error_of(read({})), Errc::no_entry);
  const ObjectKeys keys = {{"a", bytes_of("1")}, {"b", {}}, {"c", bytes_of("3")}, {"d", {}}};
  must(change({.steps = {writing(2, "xyz"), Change::SetKeys{keys}}}));
  must(read({}));
  const ObjectContent content = must(
      read({.data = Extent{1, 100}, .size = true, .keys = {"a", "z"}, .key_range = {{"b", 1}}}));
  EXPECT_EQ(as_text(content.data), std::string("\0xyz", 4));
  EXPECT_EQ(content.size, 5u);
  EXPECT_EQ(content.keys, (ObjectKeys{{"a", bytes_of("1")}, {"c", bytes_of("3")}}));
  EXPECT_TRUE(content.has_more_keys);
  EXPECT_FALSE(must(read({.key_range = {{"b", 5}}})).has_more_keys);
  EXPECT_THAT(must(read({.data = Extent{5, 1}})).data, IsEmpty());
}

TEST_F(Objects, EachPartOfAReadHasItsOwnAnswer) {
  const disk::ObjectRead question{.parts = {Extent{3, 1}, Extent{9, 1}, Extent{2, 100}}};
  EXPECT_EQ(error_of(read(question)), Errc::no_entry);
  must(change({.steps = {writing(2, "xyz")}}));
  const ObjectContent content = must(read(question));
  ASSERT_EQ(content.parts.size(), 3u);
  EXPECT_EQ(as_text(content.parts[0]), "y");
  EXPECT_EQ(as_text(content.parts[1]), "");
  EXPECT_EQ(as_text(content.parts[2]), "xyz");
}

TEST_F(Objects, FailedConditionChangesNothing) {
  constexpr auto present = Change::Existence::present, absent = Change::Existence::absent;
  EXPECT_EQ(error_of(change({.existence = present, .steps = {writing(0, "x")}})), Errc::no_entry);
  must(change({.existence = absent, .steps = {Change::SetKeys{{{"k", bytes_of("1")}}}}}));
  EXPECT_EQ(error_of(change({.existence = absent, .steps = {writing(0, "x")}})), Errc::exist);
  for (const ObjectKeys& wrong : {ObjectKeys{{"k", {}}}, ObjectKeys{{"z", bytes_of("1")}}}) {
    EXPECT_EQ(error_of(change({present, wrong, {writing(0, "x")}})), Errc::mismatch);
  }
  EXPECT_EQ(text(), "");
  must(change({present, {{"k", bytes_of("1")}, {"z", {}}}, {writing(0, "y")}}));
  EXPECT_EQ(text(), "y");
}

TEST_F(Objects, ExpectedBytesAreZerosBeyondTheEnd) {
  const auto write_if = [&](std::string expected, std::string text) {
    return change({.steps = {writing(1, text)}, .expected_bytes = {writing(1, expected)}});
  };
  EXPECT_EQ(error_of(write_if("a", "x")), Errc::mismatch);
  must(write_if(std::string(2, '\0'), "ab"));
  EXPECT_EQ(error_of(write_if("ac", "x")), Errc::mismatch);
  EXPECT_EQ(error_of(write_if("abc", "x")), Errc::mismatch);
  must(write_if(std::string("ab\0", 3), "xyz"));
  EXPECT_EQ(text(), std::string("\0xyz", 4));
}

TEST_F(Objects, OnlyTheStepsThatSaySoCreateOrExtend) {
  must(change({.steps = {Change::Zero{{0, 10}}}}));
  must(change({.steps = {Change::Truncate{10}}}));
  EXPECT_EQ(error_of(change({.steps = {Change::RemoveKeys{{"k"}}}})), Errc::no_entry);
  EXPECT_EQ(error_of(change({.steps = {Change::Remove{}}})), Errc::no_entry);
  EXPECT_EQ(error_of(read({})), Errc::no_entry);
  must(change({.steps = {writing(0, "abc"), Change::Zero{{1, 1}}}}));
  must(change({.steps = {Change::Zero{{5, 10}}}}));
  EXPECT_EQ(text(), std::string("a\0c", 3));
  must(change({.steps = {Change::Truncate{4}}}));
  EXPECT_EQ(text(), std::string("a\0c\0", 4));
}

TEST_F(Objects, LargeWriteIsNotCopiedAndItsBufferIsReleasedOnlyAfterLibradosHas) {
  const SharedBytes data(Bytes(1 << 20, std::byte{7}));
  LentBuffers buffers;
  librados::bufferlist lent = buffers.lend(SharedBytes::copy_of(data.view()));
  buffers.reclaim();
  const Bytes overwrites_freed_memory(1 << 20, std::byte{9});
  EXPECT_EQ(copy_from_buffer(lent), to_bytes(data.view()));
  EXPECT_EQ(buffers.lend(data).c_str(), as_text(data.view()).data());
  must(change({.steps = {Change::Write{0, data}}}));
  EXPECT_EQ(must(read({.data = Extent{0, 4 << 20}})).data, to_bytes(data.view()));
}

TEST_F(Objects, ExtentsCoverTheData) {
  const auto extents = [&](Extent range) {
    return wait(store->extents("o", range, PoolSnapshot::head));
  };
  EXPECT_EQ(error_of(extents({0, 4096})), Errc::no_entry);
  must(change({.steps = {writing(1 << 20, std::string(4096, 'x'))}}));
  const std::vector<Extent> found = must(extents({4096, 4 << 20}));
  ASSERT_EQ(found.size(), 1u);
  EXPECT_THAT(found[0].offset, testing::AllOf(testing::Ge(4096u), testing::Le(1u << 20)));
  EXPECT_EQ(found[0].offset + found[0].length, (1u << 20) + 4096);
  EXPECT_THAT(must(extents({2 << 20, 4096})), IsEmpty());
}

TEST_F(Objects, NamespacesAreApart) {
  for (const char* object : {"a", "b", "o"}) must(change({.steps = {Change::Create{}}}, object));
  EXPECT_THAT(must(wait(store->list_objects(Pool::main, 9))), UnorderedElementsAre("a", "b", "o"));
  EXPECT_EQ(must(wait(store->list_objects(Pool::main, 2))).size(), 2u);
  url.name = fresh_name();
  store = connect();
  EXPECT_THAT(must(wait(store->list_objects(Pool::main, 9))), IsEmpty());
  EXPECT_EQ(error_of(read({})), Errc::no_entry);
}

TEST_F(Objects, ListingHasEachNameOnceHoweverManyGroupsThePoolHas) {
  for (const char* groups : {"1", "3", "40"}) {
    const ExtraPool pool(absl::StrCat(R"("pg_num": )", groups));
    move_to(pool);
    std::vector<std::string> names;
    for (int i = 0; i < 200; ++i) {
      must(change({.steps = {Change::Create{}}}, names.emplace_back(absl::StrCat(i))));
    }
    EXPECT_THAT(must(wait(store->list_objects(Pool::main, 999))),
                testing::UnorderedElementsAreArray(names));
  }
}

// Until the manager's next report, `ceph df` has no space for a rule that no pool has had.
TEST_F(Objects, NewCrushRuleDoesNotMakeAPoolFull) {
  const ExtraPool pool;
  move_to(pool);
  int gaps = 0;
  for (int i = 0; i < 50 && gaps == 0; ++i) {
    ASSERT_TRUE(eventually([&] { return wait(store->usage()).has_value(); }));
    const std::string rule = "\"" + fresh_name() + "\"";
    ceph_command("osd crush rule create-replicated",
                 R"("root": "default", "type": "osd", "name": )" + rule);
    pool.command("osd pool set", R"("var": "crush_rule", "val": )" + rule);
    const Result<disk::Usage> usage = wait(store->usage());
    EXPECT_TRUE(!usage || usage->available > 0);
    gaps += error_of(usage) == Errc::unavailable;
  }
  EXPECT_GT(gaps, 0);
}

TEST_F(Objects, SnapshotKeepsWhatALaterContextChanges) {
  must(change({.steps = {writing(0, "old")}}));
  const PoolSnapshot id = must(wait(store->create_snapshot_id(Pool::main)));
  must(change({.steps = {writing(0, "new")}, .context = {id, {id}}}));
  EXPECT_EQ(text(id), "old");
  EXPECT_EQ(text(), "new");
  EXPECT_EQ(error_of(change({.steps = {writing(0, "x")}, .checks_context = true})), Errc::stale);
  must(change({.steps = {Change::Remove{}}, .context = {id, {id}}}));
  EXPECT_THAT(must(wait(store->extents("o", {0, 100}, id))), ElementsAre(Extent{0, 3}));
  EXPECT_EQ(error_of(read({})), Errc::no_entry);
  EXPECT_THAT(must(wait(store->list_objects(Pool::main, 9))), ElementsAre("o"));
  must(wait(store->remove_snapshot_id(Pool::main, id)));
  must(wait(store->remove_snapshot_id(Pool::main, id)));
}

TEST_F(Objects, AnObjectDiffersOnlyBetweenTheSnapshotsAroundItsChange) {
  const auto differs = [this](PoolSnapshot older, PoolSnapshot newer) {
    return must(wait(store->may_differ("o", older, newer)));
  };
  const PoolSnapshot a = must(wait(store->create_snapshot_id(Pool::main)));
  EXPECT_FALSE(differs(a, PoolSnapshot::head));
  must(change({.steps = {writing(0, "old")}, .context = {a, {a}}}));
  const PoolSnapshot b = must(wait(store->create_snapshot_id(Pool::main)));
  const PoolSnapshot c = must(wait(store->create_snapshot_id(Pool::main)));
  EXPECT_TRUE(differs(a, b));
  EXPECT_FALSE(differs(b, PoolSnapshot::head));
  must(change({.steps = {Change::Remove{}}, .context = {c, {c, b, a}}}));
  EXPECT_TRUE(differs(a, b));
  EXPECT_FALSE(differs(b, c));
  EXPECT_TRUE(differs(c, PoolSnapshot::head));
  for (const PoolSnapshot id : {a, b, c}) must(wait(store->remove_snapshot_id(Pool::main, id)));
}

TEST_F(Objects, BlocklistRefusesOneInstanceOnly) {
  const auto victim = must(wait(store->connect_another()));
  const auto bystander = must(wait(victim->connect_another()));
  must(wait(store->blocklist(victim->address())));
  must(wait(store->probe()));
  EXPECT_EQ(error_of(wait(victim->change("o", {.steps = {writing(0, "x")}}))), Errc::fenced);
  EXPECT_EQ(error_of(wait(victim->read("o", {}))), Errc::fenced);
  must(wait(bystander->change("o", {.steps = {writing(0, "y")}})));
  EXPECT_EQ(text(), "y");
}

TEST_F(Objects, InstanceOutlivesTheOneThatConnectedIt) {
  store = must(wait(store->connect_another()));
  store = must(wait(store->connect_another()));
  must(change({.steps = {writing(0, "x")}}));
  EXPECT_EQ(local_ip_address(*store), "127.0.0.1");
}

TEST_F(Objects, ProbeHasANameInEachPlacementGroup) {
  const ExtraPool odd(R"("pg_num": 5)");
  EXPECT_EQ(GroupNames::find(admin_client(odd.name())->placement())->names().size(), 5u);
  EXPECT_EQ(GroupNames::find(admin_client()->placement())->names().size(), 16u);
}

TEST_F(Objects, WatcherAnswersAlsoAfterTheOsdHasDroppedIt) {
  const auto watcher = must(wait(store->connect_another()));
  EXPECT_EQ(error_of(wait(watcher->watch("o", echo))), Errc::no_entry);
  must(change({.steps = {Change::Create{}}}));
  must(wait(watcher->watch("o", echo)));
  EXPECT_THAT(notify(), ElementsAre(bytes_of("hello")));
  must(change({.steps = {Change::Remove{}, Change::Create{}}}));
  EXPECT_TRUE(eventually([&] { return notify(1s).size() == 1; }));
  wait(watcher->unwatch());
  EXPECT_THAT(notify(), IsEmpty());
}

TEST_F(Objects, SilentWatcherIsNoError) {
  must(change({.steps = {Change::Create{}}}));
  RealPool other;  // Its executor does not run during the notification.
  other.url = url;
  const auto silent = other.connect();
  must(other.wait(silent->watch("o", echo)));
  const TimePoint began = executor.now();
  EXPECT_THAT(notify(10ms), IsEmpty());
  EXPECT_LT(executor.now() - began, 29s);  // The OSD's default is 30 s.
  other.wait(silent->unwatch());
}

// By default librados blocks its caller at 1,024 requests or 100 MiB.
TEST_F(Objects, StalledOsdBlocksNoCallerAndLosesNoRequest) {
  constexpr int small_writes = 1100, large_writes = 28;
  const SharedBytes large(Bytes(4 << 20));
  int written = 0, probed = 0;
  TaskScope scope;
  {
    const StoppedDaemon stopped("osd.0");
    for (int i = 0; i < small_writes + large_writes; ++i) {
      const Change::Write step{0, i < large_writes ? large : large.slice(0, 1)};
      scope.spawn(count_success(store->change(absl::StrCat(i % 4), {.steps = {step}}), &written));
    }
    scope.spawn(count_success(store->probe(), &probed));
    pass(300ms);
    EXPECT_EQ(written + probed, 0);
  }
  ASSERT_TRUE(eventually([&] { return scope.running() == 0; }));
  EXPECT_EQ(written, small_writes + large_writes);
  EXPECT_EQ(probed, 1);
}

TEST_F(Objects, AbsentMonitorDelaysOnlyWhatNeedsIt) {
  const auto victim = must(wait(store->connect_another()));
  int finished = 0;
  TaskScope scope;
  {
    const StoppedDaemon stopped("mon");
    scope.spawn(count_success(store->blocklist(victim->address()), &finished));
    scope.spawn(count_success(store->connect_another(), &finished));
    scope.spawn(count_success(store->connect_another(), &finished));
    scope.spawn(count_success(store->usage(), &finished));
    must(change({.steps = {writing(0, "x")}}));
    must(wait(store->extents("o", {0, 1}, PoolSnapshot::head)));
    must(wait(store->probe()));
    EXPECT_EQ(finished, 0);
  }
  ASSERT_TRUE(eventually([&] { return scope.running() == 0; }));
  EXPECT_EQ(finished, 4);
}

TEST_F(Objects, ProcessEndsThoughACallHangs) {
  GTEST_FLAG_SET(death_test_style, "threadsafe");
  const auto exit_while_waiting = [&] {
    // The monitor stays stopped until this process has gone.
    const StoppedDaemon stopped("mon");
    int finished = 0;
    TaskScope scope;
    scope.spawn(count_success(store->usage(), &finished));
    pass(100ms);
    store.reset();
    std::exit(7 + finished);
  };
  EXPECT_EXIT(exit_while_waiting(), testing::ExitedWithCode(7), "^$");
  const StoppedDaemon continued_by_its_destructor("mon");
}

TEST_F(Objects, NoThreadOfLibradosTakesSignals) {
  // Those of the tests' own administrator are made by the main thread, so only new ones count.
  std::set<std::filesystem::path> before;
  for (const auto& thread : std::filesystem::directory_iterator("/proc/self/task")) {
    before.insert(thread.path());
  }
  const auto other = connect();
  int threads = 0;
  for (const auto& thread : std::filesystem::directory_iterator("/proc/self/task")) {
    if (before.contains(thread.path())) continue;
    std::ifstream status(thread.path() / "status");
    for (std::string line; std::getline(status, line);) {
      // A thread that is ending shows an empty mask, and belongs to a process of no threads.
      if (line == "Threads:\t0") break;
      if (!line.starts_with("SigBlk:")) continue;
      EXPECT_TRUE(std::stoull(line.substr(7), nullptr, 16) >> (SIGTERM - 1) & 1) << thread.path();
      ++threads;
    }
  }
  EXPECT_GT(threads, 3);
}

TEST_F(Objects, PoolOverItsQuotaRefusesOnlyUnforcedGrowth) {
  const ExtraPool small;
  small.command("osd pool set-quota", R"("field": "max_bytes", "val": "1000000")");
  move_to(small);
  EXPECT_TRUE(eventually([&] { return wait(store->usage()).value_or(disk::Usage()).total > 0; }));
  EXPECT_EQ(must(wait(store->usage())).available, 1'000'000u);
  must(change({.steps = {writing(0, std::string(1'000'001, 'x'))}}));
  std::uint64_t end = 1'000'001;
  EXPECT_TRUE(eventually(
      [&] { return error_of(change({.steps = {writing(end++, "x")}})) == Errc::no_space; }));
  EXPECT_EQ(must(wait(store->usage())).available, 0u);
  EXPECT_EQ(must(wait(store->usage())).total, 1'000'000u);
  must(change({.steps = {writing(end, "x")}, .even_if_full = true}));
  must(wait(store->watch("o", echo)));
  wait(store->unwatch());
  must(change({.steps = {Change::Remove{}}}));
}

// The first OSD acts as if it had reached a limit, "full" or "failsafe", until this is called with
// "none". It must be the only one.
void inject_full(const std::string& limit) {
  const std::string request = R"({"prefix": "injectfull", "type": ")" + limit + "\"}";
  EXPECT_EQ(admin_client()->cluster().osd_command(0, request, {}, nullptr, nullptr), 0);
}

Task<void> keep_result(Task<Status> task, std::optional<Status>* result) {
  *result = co_await task;
}

TEST_F(Objects, AtItsFailsafeLimitAnOsdTakesNoForcedWriteAndLosesNone) {
  const auto available = [&] { return wait(store->usage()).value_or(disk::Usage{1, 1}).available; };
  must(change({.steps = {writing(0, "old")}}));
  must(change({.steps = {writing(0, "old")}}, "other"));
  inject_full("failsafe");
  EXPECT_TRUE(eventually([&] { return available() == 0; }));  // The figures still show space.

  std::optional<Status> forced;
  TaskScope writer;
  const Change growth{.steps = {writing(0, "longer")}, .even_if_full = true};
  writer.spawn(keep_result(store->change("o", growth), &forced));
  // These are sent later, and the OSD keeps the order of an object's changes.
  constexpr auto present = Change::Existence::present;
  const Change::SetKeys keys{{{"key", bytes_of("value")}}};
  must(change({.existence = present, .steps = {keys}, .even_if_full = true}));
  must(change({.existence = present, .steps = {Change::Remove{}}, .even_if_full = true}, "other"));
  EXPECT_EQ(text(), "old");
  EXPECT_FALSE(forced);

  inject_full("none");
  // The reads keep the connection busy, so that no reconnection repeats the write.
  ASSERT_TRUE(eventually([&] { return text() == "longer" && forced; }));
  must(*forced);
  EXPECT_TRUE(eventually([&] { return available() > 0; }));
}

TEST_F(Objects, DeletedPoolDoesNotReadAsHoles) {
  const ExtraPool doomed;
  move_to(doomed);
  must(change({.steps = {writing(0, "x")}}));
  doomed.remove();
  Result<ObjectContent> content;
  ASSERT_TRUE(eventually([&] { return !(content = read({})); }));
  EXPECT_THAT(content.error().message(), testing::HasSubstr("the pool has been deleted"));
  EXPECT_EQ(error_of(wait(store->probe())), Errc::not_a_store);
}

}  // namespace
}  // namespace plumeria::stores
