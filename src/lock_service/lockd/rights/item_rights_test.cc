#include "lock_service/lockd/rights/item_rights.h"

#include <gtest/gtest.h>

#include <cstddef>
#include <string>
#include <utility>
#include <vector>

namespace plumeria::lockd::item_rights_test {
namespace {

using lock::LockClass;
using lock::Mode;

// One letter for each role that may send the item.
std::string senders_of(const lock::Item& item) {
  constexpr std::pair<PeerRole, char> letters[] = {{PeerRole::none, '-'},
                                                   {PeerRole::unprivileged, 'u'},
                                                   {PeerRole::read_only, 'r'},
                                                   {PeerRole::read_write, 'w'},
                                                   {PeerRole::administrator, 'a'}};
  std::string senders;
  for (const auto& [role, letter] : letters) {
    if (may_send(role, item)) senders += letter;
  }
  return senders;
}

lock::Report report_of(lock::Hold hold) { return {.holds = {hold}}; }

template <std::size_t... kinds>
std::vector<lock::Item> one_of_each_kind(std::index_sequence<kinds...>) {
  return {lock::Item(std::in_place_index<kinds>)...};
}

TEST(ItemRightsTest, ALockIsRequestedAndReportedOnlyByThoseWhoMayHoldIt) {
  const struct {
    LockClass lock_class;
    const char *shared, *exclusive;
  } rows[] = {{LockClass::program, "urwa", "uwa"},  {LockClass::inode, "rwa", "wa"},
              {LockClass::open, "rwa", "wa"},       {LockClass::snapshot, "wa", "wa"},
              {LockClass::rename, "wa", "wa"},      {LockClass::slot, "wa", "wa"},
              {LockClass::alloc_group, "wa", "wa"}, {LockClass::share, "wa", "wa"},
              {LockClass::account, "rwa", "wa"},    {LockClass{99}, "wa", "wa"}};
  for (const auto& row : rows) {
    const lock::LockName name{row.lock_class, 7};
    SCOPED_TRACE(to_string(name));
    for (const Mode mode : {Mode::shared, Mode::exclusive}) {
      const char* const expected = mode == Mode::shared ? row.shared : row.exclusive;
      EXPECT_EQ(senders_of(lock::Request{.name = name, .mode = mode}), expected);
      EXPECT_EQ(senders_of(report_of({.name = name, .mode = mode})), expected);
    }
    EXPECT_EQ(senders_of(lock::Release{.name = name}), row.shared);
    EXPECT_EQ(senders_of(lock::Keep{.name = name}), row.shared);
  }
}

TEST(ItemRightsTest, AReaderGetsRangesOnlyOfLocksOfPrograms) {
  lock::Request request{.name = {LockClass::program, 7}, .mode = Mode::shared};
  request.range = lock::all_bytes;
  EXPECT_EQ(senders_of(request), "urwa");
  request.name.lock_class = LockClass::inode;
  EXPECT_EQ(senders_of(request), "wa");
}

TEST(ItemRightsTest, OnlyWritersTakeBringOrVoidDeltas) {
  const lock::LockName name{LockClass::inode, 7};
  EXPECT_EQ(senders_of(lock::Request{.name = name, .mode = Mode::shared, .takes_delta = true}),
            "wa");
  EXPECT_EQ(senders_of(lock::Request{.name = name, .mode = Mode::shared, .delta = lock::Delta()}),
            "wa");
  EXPECT_EQ(senders_of(lock::Release{.name = name, .delta = lock::Delta()}), "wa");
  EXPECT_EQ(senders_of(lock::Release{.name = name, .version = 1}), "wa");
  EXPECT_EQ(senders_of(lock::Release{.name = name, .image = lock::InodeImage()}), "wa");
  lock::Report report;
  report.deltas.push_back({name, lock::Delta()});
  EXPECT_EQ(senders_of(report), "wa");
}

TEST(ItemRightsTest, ImagesNeedTheSameRightsAsTheDisk) {
  EXPECT_EQ(senders_of(lock::ReleaseImages{}), "wa");
  EXPECT_EQ(senders_of(lock::ImagesWanted{}), "rwa");
}

TEST(ItemRightsTest, AReaderSetsOnlySharedFileLocksButMayTestForAny) {
  const lock::FileLock shared{.mode = Mode::shared}, exclusive{.mode = Mode::exclusive};
  EXPECT_EQ(senders_of(lock::FileLockCall{.lock = shared}), "rwa");
  EXPECT_EQ(senders_of(lock::FileLockCall{.lock = exclusive}), "wa");
  EXPECT_EQ(senders_of(lock::FileLockCall{.kind = lock::FileLockKind::test, .lock = exclusive}),
            "rwa");
  EXPECT_EQ(senders_of(lock::Report{.file_locks = {shared}}), "rwa");
  EXPECT_EQ(senders_of(lock::Report{.file_locks = {shared, exclusive}}), "wa");
  EXPECT_EQ(senders_of(lock::DelegationRequest{}), "wa");
  EXPECT_EQ(senders_of(lock::DelegationReturn{}), "wa");
  EXPECT_EQ(senders_of(lock::FileLockCopy{.locks = {shared}}), "rwa");
  EXPECT_EQ(senders_of(lock::FileLockCopy{.locks = {shared, exclusive}}), "wa");
  EXPECT_EQ(senders_of(lock::FileLockReclaim{{.locks = {shared}}}), "rwa");
  EXPECT_EQ(senders_of(lock::FileLockReclaim{{.locks = {shared, exclusive}}}), "wa");
  EXPECT_EQ(senders_of(lock::FileLockInquiry{}), "wa");
  EXPECT_EQ(senders_of(lock::AccessesMade{}), "rwa");
  EXPECT_EQ(senders_of(lock::AccessPageWanted{}), "rwa");
  EXPECT_EQ(senders_of(lock::EndSilentLeases{}), "wa");
}

TEST(ItemRightsTest, OnlyWritersGetALogAndOnlyAdministratorsAreLockServers) {
  EXPECT_EQ(senders_of(lock::Join{.has_log = false}), "urwa");
  EXPECT_EQ(senders_of(lock::Join{.has_log = true}), "wa");
  EXPECT_EQ(senders_of(lock::Renew{}), "urwa");
  EXPECT_EQ(senders_of(lock::Working{}), "wa");
  EXPECT_EQ(senders_of(lock::Waiting{}), "wa");
  const lock::LockName of_scrubs = lock::lock_of(lock::scrub_name());
  EXPECT_EQ(senders_of(lock::Request{of_scrubs, lock::Sequence{1}, lock::Mode::shared}), "wa");
  EXPECT_EQ(senders_of(lock::Figures{}), "rwa");
  EXPECT_EQ(senders_of(lock::CountInodes{}), "rwa");
  EXPECT_EQ(senders_of(lock::Subscribe{}), "rwa");
  EXPECT_EQ(senders_of(lock::ChangesMade{}), "wa");
  EXPECT_EQ(senders_of(lock::Notice{}), "wa");
  EXPECT_EQ(senders_of(lock::NoticeTaken{}), "rwa");
  EXPECT_EQ(senders_of(lock::UseQuestion{lock::writer_lock_of(7)}), "rwa");
  EXPECT_EQ(senders_of(lock::UseQuestion{lock::runner_lock_of(7)}), "wa");
  EXPECT_EQ(senders_of(lock::UseClaim{}), "rwa");
  EXPECT_EQ(senders_of(lock::Serve{}), "a");
  EXPECT_EQ(senders_of(lock::Evict{}), "a");
  EXPECT_EQ(senders_of(lock::Grant{}), "");
}

TEST(ItemRightsTest, APeerWithoutARoleMaySendNothing) {
  constexpr std::size_t kinds = std::variant_size_v<lock::Item>;
  for (const lock::Item& item : one_of_each_kind(std::make_index_sequence<kinds>())) {
    EXPECT_FALSE(may_send(PeerRole::none, item)) << "kind " << item.index();
  }
}

}  // namespace
}  // namespace plumeria::lockd::item_rights_test
