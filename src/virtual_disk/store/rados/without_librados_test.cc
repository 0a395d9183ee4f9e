#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "virtual_disk/store/rados/rados_store.h"

namespace plumeria::stores {
namespace {

TEST(WithoutLibrados, ConnectingNamesThePackageThatIsLacking) {
  EXPECT_FALSE(has_librados());
  os::RealExecutor executor;
  const auto store = executor.run_until_done(connect_to_pool(executor, {"pool", "name"}, {}));
  ASSERT_FALSE(store);
  EXPECT_EQ(store.error().code, Errc::not_supported);
  EXPECT_THAT(store.error().what, testing::HasSubstr("libradospp-dev"));
}

}  // namespace
}  // namespace plumeria::stores
