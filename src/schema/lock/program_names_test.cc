#include "schema/lock/program_names.h"

#include <absl/strings/str_cat.h>
#include <gtest/gtest.h>

namespace plumeria::lock {
namespace {

bool always(LockName) { return true; }

TEST(ProgramNamesTest, KeepsTableAndName) {
  const ProgramName all[] = {
      {"t", "n"},
      {"jobs", std::string("with\0zero", 9)},
      {std::string(table_name_max, 't'), std::string(program_name_max, 'n')}};
  ProgramNames names;
  for (const ProgramName& called : all) names.learn(lock_of(called), called, always);
  for (const ProgramName& called : all) EXPECT_EQ(names.find(lock_of(called)), called);
  EXPECT_FALSE(names.find(lock_of({"t", "other"})));
  EXPECT_FALSE(names.find({LockClass::inode, lock_of(all[0]).number}));
}

TEST(ProgramNamesTest, DropsThoseThatAreNotInUseAndNoOthers) {
  ProgramNames names;
  const auto called = [](int i) { return ProgramName{"t", absl::StrCat(i)}; };
  const LockName used = lock_of(called(0));
  for (int i = 0; i < 10'000; ++i) {
    names.learn(lock_of(called(i)), called(i), [used](LockName lock) { return lock == used; });
  }
  EXPECT_EQ(names.find(used), called(0));
  int left = 0;
  for (int i = 1; i < 10'000; ++i) left += names.find(lock_of(called(i))).has_value() ? 1 : 0;
  EXPECT_GT(left, 0);
  EXPECT_LE(left, 2000);
}

}  // namespace
}  // namespace plumeria::lock
