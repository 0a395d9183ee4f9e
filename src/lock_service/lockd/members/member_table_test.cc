#include "lock_service/lockd/members/member_table.h"

#include <gtest/gtest.h>

#include "lock_service/lockd/test_checked.h"

namespace plumeria::lockd::member_table_test {
namespace {

lock::Serve serve(std::uint64_t instance, bool leaves = false) {
  lock::Serve serve;
  serve.known = true;
  serve.instance = instance;
  serve.address = "somewhere";
  serve.leaves = leaves;
  return serve;
}
constexpr net::PeerId peer{9};

TEST(MemberTableTest, WhoIsSilentTooLongGoes) {
  Checked<MemberTable> table;
  EXPECT_TRUE(table->heard(TimePoint{}, peer, serve(1)).has_value());
  EXPECT_TRUE(table->heard(TimePoint{1s}, peer, serve(2)).has_value());
  EXPECT_EQ(table->sharing().size(), 2u);
  EXPECT_FALSE(table->drop_silent(TimePoint{2s}));
  EXPECT_EQ(table->next_silent(), TimePoint{member_silence_max});
  EXPECT_TRUE(table->drop_silent(TimePoint{member_silence_max}));
  ASSERT_EQ(table->sharing().size(), 1u);
  EXPECT_EQ(table->sharing()[0].instance, 2u);
}

TEST(MemberTableTest, WhoHasSaidThatItLeavesIsNotMissed) {
  Checked<MemberTable> table;
  EXPECT_TRUE(table->heard(TimePoint{}, peer, serve(1, /*leaves=*/true)).has_value());
  EXPECT_FALSE(table->drop_silent(TimePoint{member_silence_max}));
  EXPECT_TRUE(table->members().empty());
}

TEST(MemberTableTest, ABrokenConnectionLeavesTimeForAnotherOne) {
  Checked<MemberTable> table;
  EXPECT_TRUE(table->heard(TimePoint{}, peer, serve(1)).has_value());
  table->disconnected(TimePoint{}, peer);
  EXPECT_FALSE(table->drop_silent(TimePoint{member_reconnect_max} - 1ms));
  EXPECT_TRUE(table->heard(TimePoint{1s}, net::PeerId{10}, serve(1)).has_value());
  EXPECT_FALSE(table->drop_silent(TimePoint{2s}));
  table->disconnected(TimePoint{2s}, net::PeerId{10});
  EXPECT_TRUE(table->drop_silent(TimePoint{2s} + member_reconnect_max));
}

TEST(MemberTableTest, WhoWasRemovedDoesNotComeBackAsTheSame) {
  Checked<MemberTable> table;
  EXPECT_FALSE(table->remove_member(1, "unknown"));
  EXPECT_TRUE(table->heard(TimePoint{}, peer, serve(1)).has_value());
  EXPECT_TRUE(table->remove_member(1, "out of reach"));
  EXPECT_TRUE(table->sharing().empty());
  const Status again = table->heard(TimePoint{}, peer, serve(1));
  ASSERT_FALSE(again.has_value());
  EXPECT_EQ(again.error().what, "out of reach");
  EXPECT_TRUE(table->heard(TimePoint{}, peer, serve(2)).has_value());
}

TEST(MemberTableTest, ANewcomerHasNoShareUntilItIsKnownToAll) {
  Checked<MemberTable> table;
  lock::Serve one = serve(1);
  one.known = false;
  EXPECT_TRUE(table->heard(TimePoint{}, peer, one).has_value());
  EXPECT_TRUE(table->sharing().empty());
  EXPECT_EQ(table->newcomers().size(), 1u);
  EXPECT_TRUE(table->heard(TimePoint{}, peer, serve(1)).has_value());
  EXPECT_TRUE(
      table->heard(TimePoint{}, peer, one).has_value());  // An epoch later it is still known.
  EXPECT_TRUE(table->newcomers().empty());
  EXPECT_EQ(table->sharing().size(), 1u);
}

TEST(MemberTableTest, WhoLeavesIsHeardButHasNoShare) {
  Checked<MemberTable> table;
  EXPECT_TRUE(table->heard(TimePoint{}, peer, serve(1, /*leaves=*/true)).has_value());
  EXPECT_TRUE(table->sharing().empty());
  EXPECT_EQ(table->members().size(), 1u);
}

}  // namespace
}  // namespace plumeria::lockd::member_table_test
