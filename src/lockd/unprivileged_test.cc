#include "lockd/unprivileged.h"

#include <gtest/gtest.h>

#include <cstddef>
#include <set>
#include <utility>
#include <vector>

namespace plumeria::lockd::unprivileged_test {
namespace {

template <std::size_t... kinds>
std::vector<lock::Item> one_of_each_kind(std::index_sequence<kinds...>) {
  return {lock::Item(std::in_place_index<kinds>)...};
}

// The kinds of message that are about one lock.
std::vector<lock::Item> messages_about(lock::LockName name) {
  const auto about = [name](auto message) {
    message.name = name;
    return message;
  };
  lock::Report report;
  report.holds = {about(lock::Hold())};
  return {about(lock::Request()), about(lock::Release()), about(lock::Keep()), about(lock::Named()),
          report};
}

TEST(UnprivilegedTest, OnlyWhatAProgramNeedsIsAllowed) {
  lock::Join join;
  join.has_log = false;
  std::vector<lock::Item> needed = messages_about({lock::LockClass::program, 7});
  needed.insert(needed.end(), {join, lock::Renew(), lock::Leave(), lock::Abandon(), lock::Ping(),
                               lock::Unreachable()});
  std::set<std::size_t> needed_kinds;
  for (const lock::Item& item : needed) {
    EXPECT_TRUE(unprivileged_may_send(item)) << "kind " << item.index();
    needed_kinds.insert(item.index());
  }
  constexpr std::size_t kinds = std::variant_size_v<lock::Item>;
  for (const lock::Item& item : one_of_each_kind(std::make_index_sequence<kinds>())) {
    if (needed_kinds.contains(item.index())) continue;
    EXPECT_FALSE(unprivileged_may_send(item)) << "kind " << item.index();
  }
}

TEST(UnprivilegedTest, NothingAboutTheFileSystemIsAllowed) {
  for (const lock::Item& item : messages_about({lock::LockClass::inode, 7})) {
    EXPECT_FALSE(unprivileged_may_send(item)) << "kind " << item.index();
  }
  lock::Join mount;
  mount.has_log = true;
  EXPECT_FALSE(unprivileged_may_send(mount));
  lock::Report report;
  report.file_locks.emplace_back();
  EXPECT_FALSE(unprivileged_may_send(report));
}

}  // namespace
}  // namespace plumeria::lockd::unprivileged_test
