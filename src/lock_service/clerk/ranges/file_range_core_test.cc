#include "lock_service/clerk/ranges/file_range_core.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>
#include <gtest/gtest.h>

#include <string>
#include <utility>
#include <vector>

#include "runtime/base/number.h"

namespace plumeria::clerk::file_range_core_test {
namespace {

using lock::Mode;
using lock::Range;
using lock::Sequence;

constexpr lock::LockName name{lock::LockClass::inode, 7};

FileRangeUse writing(Range bytes) { return {name, bytes, Mode::exclusive}; }
FileRangeUse reading(Range bytes) { return {name, bytes, Mode::shared}; }

// Each step returns what the core has decided, as text.
class FileRangeCoreTest : public testing::Test {
 protected:
  std::string ask(const FileRangeUse& use) {
    sequence_ = core_.ask(now_, use, out_).sequence;
    return decided();
  }
  std::string grant(Range range, Mode mode = Mode::exclusive) {
    core_.grant(now_, {name, sequence_, mode, 1, range}, out_);
    return decided();
  }
  std::string unpin(const FileRangeUse& use) {
    core_.unpin(use, out_);
    return decided();
  }
  void hold(const FileRangeUse& use, Range granted = lock::all_bytes) {
    ask(use);
    EXPECT_EQ(grant(granted, use.mode), "pinned");
    EXPECT_EQ(unpin(use), "");
  }
  void use_locally(const FileRangeUse& use) {
    ASSERT_TRUE(core_.try_pin(use));
    EXPECT_EQ(unpin(use), "");
  }
  std::string revoke(Range wanted, std::uint64_t sequence = 1, Mode keep = Mode::none) {
    core_.revoke({name, Sequence{sequence}, keep, false, 0, wanted}, out_);
    return decided();
  }
  std::string released() {
    core_.released(name, out_);
    return decided();
  }

  std::string decided() {
    core_.check_invariants();
    std::vector<std::string> all;
    for (const RangeEffect& effect : std::exchange(out_, {})) all.push_back(text_of(effect));
    return absl::StrJoin(all, ", ");
  }
  static std::string text_of(const RangeEffect& effect) {
    if (const auto* request = std::get_if<lock::Request>(&effect)) {
      return "request " + lock::to_string(*request->range);
    }
    if (const auto* release = std::get_if<lock::Release>(&effect)) {
      return absl::StrCat("release #", raw(release->sequence), " ",
                          lock::to_string(*release->range));
    }
    if (const auto* answer = std::get_if<RangeAnswered>(&effect)) {
      return answer->is_pinned ? "pinned" : "refused";
    }
    const LeavingRanges& leaving = std::get<LeavingRanges>(effect);
    std::string text = "write back";
    for (const Range range : leaving.ranges) text += " " + lock::to_string(range);
    return leaving.was_used ? text + " (used)" : text;
  }

  FileRangeCore core_;
  TimePoint now_{};
  Sequence sequence_{};
  RangeEffects out_;
};

TEST_F(FileRangeCoreTest, BytesAreReleasedOnlyAfterTheirPinsAndTheirWriteBack) {
  ask(writing({100, 199}));
  grant(lock::all_bytes);
  EXPECT_EQ(revoke(lock::all_bytes), "");
  EXPECT_FALSE(core_.try_pin(reading({0, 9})));
  EXPECT_EQ(unpin(writing({100, 199})), "write back 0- (used)");
  EXPECT_EQ(revoke(lock::all_bytes), "") << "a retry";
  EXPECT_EQ(core_.held(name, {0, 0}), Mode::exclusive);
  EXPECT_EQ(released(), "release #1 0-");
  EXPECT_EQ(core_.held(name, lock::all_bytes), Mode::none);
}

TEST_F(FileRangeCoreTest, OfTheBytesAmongWhichItWritesAMountGivesOnlyTheWantedOnes) {
  hold(writing({100, 199}));
  use_locally(writing({800, 899}));
  EXPECT_EQ(revoke({400, 499}, 1, Mode::shared), "write back 400-499 (used)");
  use_locally(writing({500, 599}));
  EXPECT_EQ(released(), "release #1 400-499");
}

TEST_F(FileRangeCoreTest, UnusedBytesGoAlongExceptThoseAheadOfThisWriter) {
  hold(writing({400, 499}));
  EXPECT_EQ(revoke({800, 899}), "write back 800-");
  EXPECT_EQ(revoke({100, 199}), "") << "one write-back at a time";
  EXPECT_EQ(released(), "release #1 800-, write back 0-399");
  EXPECT_EQ(released(), "release #1 0-399");
  EXPECT_TRUE(core_.covers(name, {400, 799}, Mode::exclusive));
}

TEST_F(FileRangeCoreTest, AMountThatHasOnlyAskedForTheSizeDoesNotClingToTheEnd) {
  const FileRangeUse use{name, {400, 499}, Mode::exclusive, /*with_end=*/true};
  EXPECT_EQ(ask(use), "request 400-");
  grant({400, lock::last_byte});
  EXPECT_EQ(revoke({800, 899}), "");
  EXPECT_EQ(unpin(use), "write back 800-");
}

TEST_F(FileRangeCoreTest, AReaderThatIsToWriteGivesAllOfItsSharedGrant) {
  hold(reading({400, 499}));
  EXPECT_EQ(revoke({400, 409}), "write back 0- (used)");
}

TEST_F(FileRangeCoreTest, APinMaySpanGrants) {
  hold(writing({0, 99}), {0, 99});
  hold(reading({100, 199}), {100, 199});
  EXPECT_FALSE(core_.try_pin(writing({50, 149})));
  ASSERT_TRUE(core_.try_pin(reading({50, 149})));
  EXPECT_EQ(revoke({100, 109}, 2), "");
  EXPECT_EQ(unpin(reading({50, 149})), "write back 100-199");
}

TEST_F(FileRangeCoreTest, BytesStayCachedWhileAnotherSharedGrantHasThem) {
  hold(reading({0, 99}), {0, 199});
  hold(reading({150, 249}), {100, 299});
  EXPECT_EQ(revoke(lock::all_bytes, 1), "write back 0-99");
  EXPECT_EQ(released(), "release #1 0-199");
}

TEST_F(FileRangeCoreTest, ARevokeThatOvertakesItsGrantIsObeyedAfterTheFirstUse) {
  ask(writing({0, 99}));
  EXPECT_EQ(revoke({0, 99}), "");
  EXPECT_EQ(grant({0, 99}), "pinned");
  EXPECT_EQ(unpin(writing({0, 99})), "write back 0-99 (used)");
}

TEST_F(FileRangeCoreTest, ALostReleaseIsRepeatedAndADuplicateGrantBringsNothingBack) {
  hold(writing({0, 99}));
  revoke({400, 499});
  released();
  EXPECT_EQ(revoke({400, 499}), "release #1 400-499");
  EXPECT_EQ(grant(lock::all_bytes), "");
  EXPECT_FALSE(core_.covers(name, {400, 499}, Mode::shared));
  EXPECT_EQ(revoke({0, 9}, 5), "release #5 0-") << "an unknown grant";
}

TEST_F(FileRangeCoreTest, AWithdrawnRequestIsReleasedWhenItIsGrantedAllTheSame) {
  ask(reading({0, 99}));
  ask(writing({100, 199}));
  core_.refuse_writers(name, out_);
  EXPECT_EQ(decided(), "release #2 0-, refused");
  EXPECT_EQ(grant({100, 199}), "release #2 0-");
  now_ = core_.next_tick();
  core_.tick(now_, out_);
  EXPECT_EQ(decided(), "request 0-99");
}

TEST_F(FileRangeCoreTest, AReportHasTheBytesThatAreStillBeingWrittenBack) {
  hold(writing({0, 99}));
  revoke({400, 499});
  std::vector<lock::Hold> holds;
  core_.list(holds);
  ASSERT_EQ(holds.size(), 1u);
  EXPECT_EQ(holds[0].range, lock::all_bytes);
}

TEST_F(FileRangeCoreTest, AFileThatIsSplitIntoTooManyRangesIsReleased) {
  for (std::uint64_t i = 0; i < FileRangeCore::spans_max; ++i) {
    hold(writing({2 * i, 2 * i}), {2 * i, 2 * i});
  }
  ask(writing({1, 1}));
  grant({1, 1});
  EXPECT_TRUE(unpin(writing({1, 1})).starts_with("write back 0-2 4-4"));
  released();
  EXPECT_EQ(core_.held(name, lock::all_bytes), Mode::none);
}

}  // namespace
}  // namespace plumeria::clerk::file_range_core_test
