#include "runtime/base/result.h"

#include <gtest/gtest.h>

namespace plumeria {
namespace {

TEST(ErrorMessage, EndsWithTheReasonIfItOnlyNamesAThing) {
  EXPECT_EQ(Error(Errc::no_entry, "snapshot monday").message(),
            "snapshot monday: no such file or directory");
  EXPECT_EQ(Error(Errc::unavailable, "").message(), "not reachable");
}

TEST(ErrorMessage, GetsNoSecondReason) {
  EXPECT_EQ(Error(Errc::unavailable, "disk1: the certificate has expired").message(),
            "disk1: the certificate has expired");
  const Status deleted = fail_because(Errc::io, "the snapshot was deleted");
  const Status passed_on = fail(deleted.error());
  EXPECT_EQ(passed_on.error().code, Errc::io);
  EXPECT_EQ(passed_on.error().message(), "the snapshot was deleted");
}

}  // namespace
}  // namespace plumeria
