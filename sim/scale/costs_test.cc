// A mount costs the same among few mounts as among many (docs/design/scaling.md, "What grows with
// the number of mounts").
//
// In each row but that of the full store, every mount does one thing once, within a window of fixed
// length. The cost of a mount is what the whole cluster does in that window, divided by the number
// of mounts. So it includes what the mount makes the others and the coordinator do, and a broadcast
// by each mount costs n. The traffic of idle mounts is in the counts at both sizes.
//
// PLUMERIA_MOUNTS sets the larger size.
#include <absl/strings/str_cat.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cmath>
#include <cstdio>
#include <cstdlib>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "runtime/base/testing/test_marks.h"
#include "sim/cluster/backends/pool_backend.h"
#include "sim/scale/testbed.h"
#include "sim/world/by_tier.h"
#include "virtual_disk/disk/space.h"

namespace plumeria::sim::scale::costs_test {
namespace {

constexpr std::size_t few_mounts = 10;

std::size_t many_mounts() {
  const char* const asked = std::getenv("PLUMERIA_MOUNTS");
  return asked == nullptr ? by_tier({.brief = 20, .usual = 64}) : std::strtoul(asked, nullptr, 10);
}

// A cost may grow by a tenth, and by 4 for each doubling of the mounts, as that of a search does.
// From 10 to 64 mounts the second part is 11, whereas one message for each other mount adds 54.
constexpr double growth_factor = 1.1, growth_per_doubling = 4;
// The view has up to 100 bytes for each mount, and is always read and written whole.
constexpr double view_blocks_per_mount = 100.0 / 4096;
// Many mounts leave gaps between their allocation groups, and few do not. A reading of all groups
// includes the gaps, which are up to so many blocks for each mount.
constexpr double gap_blocks_per_mount = 6;
// What it costs a mount to answer one broadcast, in lock items, and so in messages at most.
constexpr double items_per_broadcast = 7;

constexpr std::size_t files_of_a_mount = 8;
constexpr std::uint64_t little_space = 512 * kibibyte;

// --- What one mount does -------------------------------------------------------------------------

std::string path_of_file(const Application* application, std::size_t number) {
  return application->own(absl::StrCat("file", number));
}

// Every fourth file has small blocks, and the others live in their inodes.
Task<Status> make_files(Application* application, std::size_t files) {
  for (std::size_t i = 0; i < files; ++i) {
    const std::string path = path_of_file(application, i);
    const std::uint64_t size = i % 4 == 3 ? 8 * kibibyte : 1;
    CO_TRY_STATUS(co_await application->write_file(path, size));
  }
  co_return co_await application->kernel().sync();
}

Task<Status> remove_files(Application* application, std::size_t files) {
  for (std::size_t i = 0; i < files; ++i) {
    const std::string path = path_of_file(application, i);
    CO_TRY_STATUS(co_await application->kernel().unlink(path));
  }
  co_return Status();
}

// Succeeds only if the write fails with ENOSPC.
Task<Status> write_in_vain(Application* application) {
  const std::string path = path_of_file(application, files_of_a_mount - 1);
  const Status written = co_await application->write_file(path, 128 * kibibyte);
  if (written) co_return fail_because(Errc::invalid, "a write has succeeded on a full store");
  if (written.error().code != Errc::no_space) co_return written;
  co_return Status();
}

// The first lock on a file needs a coordinator that grants.
Task<Status> lock_a_file(Application* application) {
  const std::string path = path_of_file(application, 0);
  CO_TRY(const Descriptor file, co_await application->open_to_read(path));
  co_return co_await application->kernel().flock(file, lock::Mode::exclusive, /*wait=*/true);
}

// --- What the rows share -------------------------------------------------------------------------

// Without its premise a row would count something else than its name says.
Status premise(bool holds, const std::string& what) {
  if (holds) return {};
  return fail_because(Errc::invalid, "the row has missed its premise: " + what);
}

void wait_until(Testbed& testbed, Duration until) {
  if (testbed.now() < until) testbed.cluster().simulation().run_for(until - testbed.now());
}

// Counts from the beginning of `act` to the end of the window.
Status count_for(Testbed& testbed, Duration window, const std::function<Status()>& act) {
  const Duration end = testbed.now() + window;
  const auto act_and_wait = [&]() -> Status {
    TRY_STATUS(act());
    const double late = in_seconds(testbed.now() - end);
    wait_until(testbed, end);
    return premise(late <= 0, absl::StrCat("it has ended ", late, " s after its window"));
  };
  return testbed.count("row", act_and_wait);
}

// Calls `step` for one mount after the other, evenly spread over `period`. If all mounts acted at
// once, they could share work that each of them causes.
Status in_turn(Testbed& testbed, Duration period, const std::function<Status(std::size_t)>& step) {
  const Duration begun = testbed.now();
  const auto mounts = static_cast<Duration::rep>(testbed.cluster().mounts());
  for (Duration::rep i = 0; i < mounts; ++i) {
    wait_until(testbed, begun + period * i / mounts);
    TRY_STATUS(step(static_cast<std::size_t>(i)));
  }
  return {};
}

Status fill_own_directories(Testbed& testbed, std::size_t files) {
  TRY_STATUS(testbed.run(&Application::make_directory));
  return testbed.run([files](Application* one) { return make_files(one, files); });
}

// Afterwards each mount has its files and an allocation group, and has been idle for a while.
Status start_and_work(Testbed& testbed, std::size_t files = files_of_a_mount) {
  TRY_STATUS(testbed.start());
  TRY_STATUS(fill_own_directories(testbed, files));
  wait_until(testbed, testbed.now() + 10s);
  return {};
}

// Shrinks the store until files can take only `bytes` more.
void limit_free_space(Testbed& testbed, std::uint64_t bytes) {
  const std::uint64_t unused = disk::metadata_reserve + bytes;
  if (testbed.is_on_pool()) {
    SimPool& pool = testbed.cluster().pool_backend().pool();
    pool.set_quota(pool.used_bytes() + unused);
  } else {
    SimDisk& medium = testbed.cluster().disk();
    medium.set_capacity(medium.used_bytes() + unused);
  }
}

// All mounts call statfs(2) at once, and each must count the files of at least `mounts` mounts.
Status count_inodes(Testbed& testbed, std::size_t mounts) {
  TRY(const std::vector<fs::FileSystemStatistics> answers, testbed.statfs());
  for (const fs::FileSystemStatistics& answer : answers) {
    const std::uint64_t used = answer.inodes_total - answer.inodes_free;
    const std::string what = absl::StrCat("a mount counts only ", used, " inodes");
    TRY_STATUS(premise(used >= mounts * (files_of_a_mount + 1), what));
  }
  return {};
}

// `end_coordinator` kills it. Every mount then takes a lock from its successor.
Status count_failover(Testbed& testbed, const std::function<void()>& end_coordinator) {
  TRY_STATUS(start_and_work(testbed));
  const std::uint64_t epoch = testbed.cluster().mount(0).status().clerk.epoch;
  const auto act = [&] {
    end_coordinator();
    return testbed.run(lock_a_file);
  };
  TRY_STATUS(count_for(testbed, 15s, act));
  for (std::size_t i = 0; i < testbed.cluster().mounts(); ++i) {
    const bool has_moved = testbed.cluster().mount(i).status().clerk.epoch > epoch;
    TRY_STATUS(premise(has_moved, "a mount is still in the old epoch"));
  }
  return {};
}

// --- The rows ------------------------------------------------------------------------------------

// A real mount calls statfs(2) as it starts. The store has been used before, so that this call has
// the allocation groups of all mounts to count.
Status start_row(Testbed& testbed) {
  TRY_STATUS(start_and_work(testbed));
  TRY_STATUS(testbed.unmount_all());
  const auto act = [&]() -> Status {
    TRY_STATUS(testbed.mount_all());
    return count_inodes(testbed, testbed.cluster().mounts());
  };
  return count_for(testbed, 20s, act);
}

Status work_row(Testbed& testbed) {
  TRY_STATUS(testbed.start());
  const auto act = [&] { return fill_own_directories(testbed, files_of_a_mount); };
  TRY_STATUS(count_for(testbed, 20s, act));
  for (std::size_t i = 0; i < testbed.cluster().mounts(); ++i) {
    const wal::LogStatus logged = testbed.cluster().mount(i).status().log;
    const bool has_logged = logged.records > files_of_a_mount && logged.syncs > 0;
    TRY_STATUS(premise(has_logged, "a mount has not logged its files"));
  }
  return {};
}

// A call that comes alone has the coordinator read all allocation groups. What must not grow is
// the cost of calls that come together. Mounts in high slots publish their groups late, so the
// premise is only that each mount counts the files of some others.
Status df_row(Testbed& testbed) {
  TRY_STATUS(start_and_work(testbed));
  return count_for(testbed, 5s, [&] { return count_inodes(testbed, few_mounts / 2); });
}

// A mount discards freed inodes in the background if they take more than 64 KiB, and more than a
// sixteenth of the free space. Before it does, all other mounts must empty their logs.
Status removal_row(Testbed& testbed) {
  constexpr char mark[] = "fs: free inodes and directory blocks are discarded";
  const std::size_t files = 24;
  TRY_STATUS(start_and_work(testbed, files));
  const std::uint64_t discards_before = times_reached(mark);
  const auto remove_all = [&](Application* one) { return remove_files(one, files); };
  const auto step = [&](std::size_t i) {
    limit_free_space(testbed, little_space);  // The discards of earlier mounts have added to it.
    return testbed.run_on(i, remove_all);
  };
  const auto act = [&] { return in_turn(testbed, 30s, step); };
  TRY_STATUS(count_for(testbed, 40s, act));
  return premise(times_reached(mark) > discards_before, "no removal has led to a discard");
}

// Once a minute each mount asks whether the store is nearly full, and must be swept.
Status nearly_full_row(Testbed& testbed) {
  constexpr char mark[] = "fs: the space of free small blocks is given back";
  TRY_STATUS(start_and_work(testbed));
  const std::uint64_t sweeps_before = times_reached(mark);
  limit_free_space(testbed, little_space);
  TRY_STATUS(count_for(testbed, 65s, [] { return Status(); }));
  TRY_STATUS(premise(times_reached(mark) > sweeps_before, "no allocation group was swept"));
  TRY(const std::vector<fs::FileSystemStatistics> answers, testbed.statfs());
  const disk::Space space{answers.front().blocks_total, answers.front().blocks_free};
  return premise(space.is_nearly_full(), "the store is not nearly full");
}

// A search for space asks every mount, so in this row the same few mounts search at both sizes, and
// all answer. Each has removed a file that lived in its inode, so it has something to examine when
// another mount searches, but too little to discard.
Status full_row(Testbed& testbed) {
  constexpr char mark[] = "fs: space is searched for";
  TRY_STATUS(start_and_work(testbed));
  const auto remove_one = [](Application* one) { return remove_files(one, 1); };
  TRY_STATUS(testbed.run(remove_one));
  const std::uint64_t searches_before = times_reached(mark);
  const auto act = [&] {
    limit_free_space(testbed, 0);
    wait_until(testbed, testbed.now() + 15s);  // A mount's figures of a pool are some seconds old.
    Status refused;
    for (std::size_t i = 0; refused && i < few_mounts; ++i) {
      refused = testbed.run_on(i, write_in_vain);
    }
    return refused;
  };
  TRY_STATUS(count_for(testbed, 40s, act));
  const std::uint64_t searches = times_reached(mark) - searches_before;
  return premise(searches >= few_mounts, "a writer has not searched for space");
}

Status failover_row(Testbed& testbed) {
  return count_failover(testbed, [&] { testbed.restart_coordinator(); });
}

// No `plumeria lockd` takes over. One candidate on every machine would cost each mount the same at
// any size, so the candidates have a bound of their own.
Status election_row(Testbed& testbed) {
  constexpr std::uint64_t candidates_max = 32;
  TRY_STATUS(count_failover(testbed, [&] { testbed.kill_coordinator(); }));
  const std::uint64_t candidates = testbed.cluster().pool_backend().provisional_starts();
  std::printf("%zu mounts have started %zu candidates\n", testbed.cluster().mounts(),
              static_cast<std::size_t>(candidates));
  EXPECT_LE(candidates, candidates_max);
  return premise(candidates > 0, "no mount has started a candidate");
}

Status leaving_row(Testbed& testbed) {
  TRY_STATUS(start_and_work(testbed));
  const auto step = [&](std::size_t i) { return testbed.cluster().stop_mount(i); };
  const auto act = [&] { return in_turn(testbed, 60s, step); };
  TRY_STATUS(count_for(testbed, 75s, act));
  const std::optional<lockd::LockServerStatus> status = testbed.coordinator_status();
  TRY_STATUS(premise(status && status->expired == 0, "a mount has not left cleanly"));
  const auto has_slot = [](const lockd::LeaseStatus& one) { return one.slot != lock::no_slot; };
  return premise(std::ranges::none_of(status->leases, has_slot), "a mount still has its lease");
}

struct Row {
  const char* name = nullptr;
  Status (*run)(Testbed&) = nullptr;
  // How often the view may be read or written for each mount. Its size grows with their number.
  int views = 0;
  int readings = 0;    // of all allocation groups, by the whole cluster
  int broadcasts = 0;  // that many mounts may send beyond those of few
  bool needs_pool = false;
};

// While a pool has no coordinator, each mount reads the view up to five times a second. The mounts
// in high slots send one trim broadcast in 5 s together. That is eight in the window of removals,
// and few mounts have two such slots.
constexpr Row rows[] = {
    {.name = "Start", .run = start_row, .views = 4},
    {.name = "Work", .run = work_row},
    {.name = "Df", .run = df_row, .readings = 1},
    {.name = "Removal", .run = removal_row, .broadcasts = 6},
    {.name = "NearlyFull", .run = nearly_full_row, .readings = 9},
    {.name = "Full", .run = full_row, .readings = few_mounts},
    {.name = "Failover", .run = failover_row, .views = 20},
    {.name = "Election", .run = election_row, .views = 20, .needs_pool = true},
    {.name = "Leaving", .run = leaving_row, .views = 2},
};

// --- The comparison ------------------------------------------------------------------------------

struct Setting {
  Row row;
  bool is_on_pool = false;

  std::string name() const { return absl::StrCat(row.name, is_on_pool ? "OnAPool" : "Served"); }
};

std::vector<Setting> all_settings() {
  std::vector<Setting> settings;
  for (const Row& row : rows) {
    if (!row.needs_pool) settings.push_back({row, false});
    settings.push_back({row, true});
  }
  return settings;
}

using Costs = std::map<std::string, double>;  // by the names of Testbed::count()

Result<Costs> costs_of(const Setting& setting, std::size_t mounts) {
  Experiment experiment;
  experiment.mounts = mounts;
  // The pool grows with the mounts. The coordinator probes every placement group, and on a large
  // pool those requests would outweigh all that few mounts do.
  const auto osds = static_cast<std::uint32_t>(std::max<std::size_t>(3, mounts / 10));
  if (setting.is_on_pool) experiment.hardware.osds = osds;
  Testbed testbed(experiment, mounts);
  TRY_STATUS(setting.row.run(testbed));
  TRY(const std::vector<Figure> noted, testbed.finish());
  Costs costs;
  for (const Figure& one : noted) costs[one.metric] = one.value;
  return costs;
}

class CostsTest : public testing::TestWithParam<Setting> {};
INSTANTIATE_TEST_SUITE_P(Rows, CostsTest, testing::ValuesIn(all_settings()),
                         [](const auto& one) { return one.param.name(); });

TEST_P(CostsTest, AMountCostsTheSameAmongFewAsAmongMany) {
  const Setting& setting = GetParam();
  const std::size_t many = many_mounts();
  ASSERT_GT(many, few_mounts);
  const Result<Costs> among_few = costs_of(setting, few_mounts);
  ASSERT_TRUE(among_few) << few_mounts << " mounts: " << among_few.error().message();
  const Result<Costs> among_many = costs_of(setting, many);
  ASSERT_TRUE(among_many) << many << " mounts: " << among_many.error().message();

  const double doublings = std::log2(static_cast<double>(many) / static_cast<double>(few_mounts));
  const double view_growth = view_blocks_per_mount * static_cast<double>(many - few_mounts);
  for (const char* const name : {"lock_messages", "lock_items", "disk_requests", "disk_blocks"}) {
    const std::string metric = absl::StrCat("row.", name);
    const double small = among_few->at(metric), large = among_many->at(metric);
    double allowed = growth_factor * small + growth_per_doubling * doublings;
    if (metric == "row.disk_blocks") {
      allowed += setting.row.views * view_growth + setting.row.readings * gap_blocks_per_mount;
    }
    if (metric.starts_with("row.lock_")) allowed += setting.row.broadcasts * items_per_broadcast;
    std::printf("%-18s %-14s %7.1f among %zu, %7.1f among %zu, at most %7.1f\n",
                setting.name().c_str(), name, small, few_mounts, large, many, allowed);
    EXPECT_LE(large, allowed) << name;
  }
}

}  // namespace
}  // namespace plumeria::sim::scale::costs_test
