#include "programs/daemon/shell/http/site.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace plumeria::daemon {
namespace {

os::HttpResponse response_for(std::string_view path) {
  return dashboard_response(
      path, "secret", [](bool with_names) { return with_names ? "names" : "[\"{{state}}\"]"; });
}

TEST(DashboardSite, ThePageComesWithTheState) {
  EXPECT_THAT(response_for("/").body, testing::HasSubstr(">[\"{{state}}\"]</script>"));
  EXPECT_EQ(response_for("/state.json").body, "[\"{{state}}\"]");
}

TEST(DashboardSite, OnlyTheWholeSecretGivesNames) {
  EXPECT_EQ(response_for("/secret/state.json").body, "names");
  for (const char* path : {"/secre/", "/secrex/", "/secrets/", "secret/", "//state.json"}) {
    EXPECT_EQ(response_for(path).status, os::HttpResponse::not_found) << path;
  }
}

TEST(DashboardSite, NoOtherPathIsServed) {
  for (const char* path : {"", "/index.html", "/../etc/passwd", "/page.js/", "//"}) {
    EXPECT_EQ(response_for(path).status, os::HttpResponse::not_found) << path;
  }
}

}  // namespace
}  // namespace plumeria::daemon
