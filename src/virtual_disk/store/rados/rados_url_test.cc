#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "virtual_disk/store/rados/rados_store.h"

namespace plumeria::stores {
namespace {

TEST(RadosUrl, NamesAPoolAndAStore) {
  const Result<RadosUrl> url = parse_rados_url("rados://fast.ssd/home_2-a.b");
  ASSERT_TRUE(url);
  EXPECT_EQ(url->pool, "fast.ssd");
  EXPECT_EQ(url->name, "home_2-a.b");
  EXPECT_EQ(url->text(), "rados://fast.ssd/home_2-a.b");
}

TEST(RadosUrl, AnyOtherFormIsRefusedWithTheRightOne) {
  for (const std::string& text : std::vector<std::string>{
           "rados:", "rados:pool/name", "rados://", "rados://pool", "rados://pool/",
           "rados:///name", "rados://pool/a/b", "rados://pool/a b", "rados://po\nol/name",
           "rados://pool/*", "rados://pool/" + std::string(65, 'n')}) {
    const Result<RadosUrl> url = parse_rados_url(text);
    ASSERT_FALSE(url) << text;
    EXPECT_EQ(url.error().code, Errc::invalid);
    EXPECT_THAT(url.error().what, testing::HasSubstr("rados://POOL/NAME"));
  }
}

}  // namespace
}  // namespace plumeria::stores
