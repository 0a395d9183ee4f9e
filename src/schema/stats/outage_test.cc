#include "schema/stats/outage.h"

#include <gmock/gmock.h>

#include "schema/stats/cluster_view.h"

namespace plumeria::stats {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

// The arguments are the silences of the store at the coordinator and at two mounts.
ClusterView view_with(Duration coordinator, Duration a, Duration b, const char* b_is = "live") {
  return {.clients = {{.label = "a:/mnt", .state = "live", .store_silence = a},
                      {.label = "b:/mnt", .state = b_is, .store_silence = b},
                      {.label = "a program", .is_mount = false, .state = "live"}},
          .is_on_pool = true,
          .store_silence = coordinator};
}

TEST(Outage, ACoordinatorThatIsCutOffDoesNotTakeSilentLeasesForAnOutageOfCeph) {
  ClusterView view = view_with(30s, 30s, 0s, "silent");
  view.clients[1].silence = 30s;
  ASSERT_TRUE(view.clients[1].is_silent_beyond_lease());
  EXPECT_FALSE(is_store_down(view));
}

TEST(Outage, TheCauseIsNoMoreThanWhatIsKnown) {
  constexpr bool pool = true, served = false;
  struct Row {
    bool is_on_pool;
    Duration store_silence, coordinator_silence;
    std::optional<ClusterView> view;
    std::string cause, text;
  };
  const std::string here = "store-unreachable", down = "store-down";
  const std::string coordinator = "coordinator-unreachable";
  const Row rows[] = {
      {pool, 0s, 0s, {}, "", ""},
      {pool, 4s, 0s, view_with(4s, 4s, 4s), "", ""},
      {pool, 9s, 0s, view_with(0s, 8s, 0s), here, "(for 9 s, waiting for osd.1), while the coord"},
      {pool, 9s, 0s, view_with(0s, 8s, 8s), here, "reports no such trouble"},
      {pool, 9s, 7s, {}, here, "does not know whether others can"},
      {pool, 9s, 7s, view_with(9s, 8s, 0s), here, "does not know"},
      {pool, 9s, 7s, view_with(9s, 8s, 0s, "silent"), here, "does not know"},
      {pool, 9s, 7s, view_with(9s, 8s, 2s), down, "Ceph is down for all"},
      {pool, 9s, 7s, view_with(9s, 8s, 0s, "expired"), down, "Ceph is down for all"},
      {pool, 0s, 3s, {}, coordinator, "at host:1 is out of reach (for 3 s)"},
      {pool, 0s, 3s, view_with(6s, 0s, 0s), coordinator, "because it cannot reach Ceph"},
      {pool, 3s, 3s, view_with(6s, 0s, 0s), "", ""},
      {pool, 0s, 3s, view_with(0s, 0s, 0s), "", ""},
      {pool, 0s, 0s, view_with(0s, 0s, 9s), "", ""},
      {served, 0s, 3s, {}, here, "cannot reach its server at host:1 (for 3 s)"},
      {served, 9s, 0s, view_with(0s, 8s, 0s), here, "answers, but its disk does not"},
      {served, 9s, 0s, view_with(0s, 8s, 8s), down, "stalled for all"},
  };
  for (int number = 0; Row row : rows) {
    SCOPED_TRACE(number++);
    if (row.view) row.view->is_on_pool = row.is_on_pool;
    const std::optional<Outage> outage =
        diagnose({row.is_on_pool, "host:1", row.store_silence, row.is_on_pool ? "osd.1" : "",
                  row.coordinator_silence, row.view ? &*row.view : nullptr});
    EXPECT_EQ(outage ? cause_name(outage->cause) : "", row.cause);
    EXPECT_THAT(outage ? outage->text : "", HasSubstr(row.text));
  }
}

TEST(Outage, WarningsNameWhoMissesTheStoreUnlessAllDo) {
  EXPECT_THAT(outage_warnings(view_with(2s, 2s, 2s)), ElementsAre());
  EXPECT_THAT(outage_warnings(view_with(6s, 0s, 7s)),
              ElementsAre(HasSubstr("the coordinator cannot reach Ceph (for 6 s)"),
                          HasSubstr("b:/mnt cannot reach Ceph (for 7 s)")));
  EXPECT_THAT(outage_warnings(view_with(6s, 2s, 7s)), ElementsAre(HasSubstr("down for all")));
}

}  // namespace
}  // namespace plumeria::stats
