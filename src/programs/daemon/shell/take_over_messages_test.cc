#include "programs/daemon/shell/take_over_messages.h"

#include <absl/strings/escaping.h>
#include <gtest/gtest.h>

namespace plumeria::daemon::take_over {
namespace {

template <class Message>
void expect_bytes(const Message& message, char letter, const std::string& hex) {
  const Bytes bytes = codec::encode_sections(message);
  EXPECT_EQ(Message::letter, letter);
  EXPECT_EQ(absl::BytesToHexString(std::string(as_text(bytes))), hex);
  EXPECT_EQ(codec::encode_sections(codec::decode_sections<Message>(bytes).value()), bytes);
}

State sample_state() {
  constexpr fs::InodeNumber directory{2}, file{3};
  const fuse::SavedLink link{directory, "n", file};
  const lock::FileLock held{3, true, 4, 5, 6, lock::Mode::shared, 7};
  State state;
  state.mount = {lock::LeaseNumber{8},
                 lock::LeaseNumber{9},
                 true,
                 {{fs::HandleId{10}, file, 11, true, false, true, false, 12}},
                 {{file, 13, true, Errc::io}},
                 Errc::no_space,
                 {held},
                 {"/p"}};
  state.requests = {to_bytes(as_bytes("r"))};
  state.root = {.inode = directory, .mode = 14, .links = 15, .uid = 16, .gid = 17};
  state.private_directory = "d";
  state.inodes = {{file, 18, 19, 20, 21, true, false}};
  state.sizes = {{file, 22, 23}};
  state.closed_with_pages = {file};
  state.names = {{link, true, false, false}, {link, false, true, false}};
  state.dentries = {{link, Duration(24), true}};
  state.old_names = state.refused_creates = {link};
  state.handles = {{fs::HandleId{25}, file, 26}};
  state.next_snapshot_handle = 27;
  state.lock_owners = {{file, 28, 29}};
  state.lock_users = {{held, 30, Duration(31)}};
  state.placeholders = {{fs::InodeNumber{32}, directory, link, 33, 34}};
  state.placeholders_given = 35;
  state.failed_writes = {{36, 37, 38}};
  state.sync_loss = Errc::io;
  state.users_told = {39};
  state.permissions = {{file, 40, 41, 42, 43, true, false}};
  state.loss_notices = {{{.process = 40, .uid = 41, .group = 42}, true}};
  state.mappers = {{file, fs::HandleId{43}, {44}}};
  return state;
}

// Daemons of earlier versions send these bytes. Only new sections may be appended to them.
TEST(TakeOverMessages, KeepTheirBytes) {
  const Offer offer{1,    {2, 3, 4, 5, 6, true, 7, 8, "a", "b"},
                    "c",  "d",
                    "e",  disk::SnapshotId{9},
                    true, false,
                    true, false,
                    true, 10,
                    "f",  "g",
                    "h",  "i",
                    -11};
  expect_bytes(offer, 'o',
               "02004a00000000000000010000000200000003000000040000000500000006000000010700000000"
               "00000008000000000000000100000061010000006201000000630100000064010000006509000000"
               "00000000"
               "040005000000000000000100010001"
               "050021000000000000000a00000000000000010000006601000000670100000068010000006901f5"
               "ffffff");
  expect_bytes(Hello{"a", 1}, 'h', "02000900000000000000010000006101000000");
  expect_bytes(sample_state(), 's',
               "020085000000000000000800000000000000090000000000000001010000000a0000000000000003"
               "000000000000000b00000000000000010001000c000100000003000000000000000d000000000000"
               "00010900000001100000000100000003000000000000000104000000000000000500000000000000"
               "0600000000000000010700000001000000020000002f70"
               "04000900000000000000010000000100000072"
               "06001d0000000000000002000000000000000e0000000f00000010000000110000000100000064"
               "08004c00000000000000010000000300000000000000120000000000000013000000000000001400"
               "00001500010001000000030000000000000016000000000000001700000000000000010000000300"
               "000000000000"
               "0a006f00000000000000020000000200000000000000010000006e03000000000000000100000200"
               "000000000000010000006e0300000000000000000100010000000200000000000000010000006e03"
               "00000000000000180000000000000001010000000200000000000000010000006e03000000000000"
               "00"
               "0c003c0000000000000001000000190000000000000003000000000000001a0000001b0000000000"
               "00000100000003000000000000001c000000000000001d00000000000000"
               "0d003600000000000000010000000300000000000000010400000000000000050000000000000006"
               "0000000000000001070000001e0000001f00000000000000"
               "0e006e00000000000000010000002000000000000000020000000000000002000000000000000100"
               "00006e03000000000000002100000000000000220000002300000000000000010000000200000000"
               "000000010000006e0300000000000000010000002400000025000000000000002600000000000000"
               "10000d0000000000000001090000000100000027000000"
               "11001c000000000000000100000003000000000000002800000029000000"
               "2a0000002b000100"
               "33003a000000000000000100000028000000290000002a0000000000000001000100000003000000"
               "000000002b000000000000002c000000000000000000000000000000");
  expect_bytes(Bye{{fs::InodeNumber{2}}}, 'b', "01000c00000000000000010000000200000000000000");
  expect_bytes(Decline{true, "a"}, 'n', "02000600000000000000010100000061");
  expect_bytes(Ready(), 'r', "");
  expect_bytes(Go(), 'g', "");
  expect_bytes(Freed(), 'f', "");
  expect_bytes(Protected(), 'p', "");
}

TEST(TakeOverMessages, AnOfferHasTheSectionOfOnlossOnlyIfTheMountHasThatOption) {
  const Bytes bytes = codec::encode_sections(Offer{.fails_after_loss = true});
  const ByteView section = ByteView(bytes).subspan(codec::encode_sections(Offer()).size());
  EXPECT_EQ(absl::BytesToHexString(std::string(as_text(section))), "3200010000000000000001");
  EXPECT_TRUE(codec::decode_sections<Offer>(bytes).value().fails_after_loss);
}

// Its number is even, because a successor that does not know the option would drop its promise.
TEST(TakeOverMessages, AnOfferHasTheSectionOfSynccloseOnlyIfTheMountHasThatOption) {
  const Bytes bytes = codec::encode_sections(Offer{.syncs_close = true});
  const ByteView section = ByteView(bytes).subspan(codec::encode_sections(Offer()).size());
  EXPECT_EQ(absl::BytesToHexString(std::string(as_text(section))), "3a00010000000000000001");
  EXPECT_TRUE(codec::decode_sections<Offer>(bytes).value().syncs_close);
}

TEST(TakeOverMessages, TheSectionsOfSurvivalAreSentOnlyIfTheyAreNeeded) {
  const auto added = []<class Message>(const Message& message) {
    const Bytes bytes = codec::encode_sections(message);
    EXPECT_EQ(codec::encode_sections(codec::decode_sections<Message>(bytes).value()), bytes);
    const ByteView rest = ByteView(bytes).subspan(codec::encode_sections(Message()).size());
    return absl::BytesToHexString(std::string(as_text(rest)));
  };
  EXPECT_EQ(added(Offer{.survives = true, .deaths = 2, .failures = {TimePoint(3ns)}}),
            "35001500000000000000"
            "01"
            "0200000000000000"
            "01000000"
            "0300000000000000");
  EXPECT_EQ(added(Offer{.declines_survival = true}), "4500010000000000000001");
  EXPECT_EQ(added(Offer{.death = Death{"a", 1, 2ns, "b", {3, 4, 5, 6}, {fs::InodeNumber{7}}}}),
            "36004300000000000000"
            "01"
            "0100000061"
            "01000000"
            "0200000000000000"
            "0100000062"
            "0300000000000000040000000000000005000000000000000600000000000000"
            "01000000"
            "0700000000000000");
  State state;
  state.lost = {{1, 2}, 3, {4, 5, 6, 7}, {}, {{.process = 8, .uid = 9, .group = 10}}, {}, {"p"}};
  state.missing_inodes = {fs::InodeNumber{11}};
  EXPECT_EQ(added(state),
            "34006700000000000000"
            "01"
            "010000000000000002000000000000000300000000000000"
            "0400000000000000050000000000000006000000000000000700000000000000"
            "00000000"
            "0100000008000000090000000a00000000000000"
            "00"
            "010000000100000070"
            "010000000b00000000000000");
}

TEST(TakeOverMessages, OnlyOddSectionsAreSkipped) {
  EXPECT_TRUE(codec::decode_sections<Ready>(codec::encode_sections(Bye())));
  EXPECT_EQ(codec::decode_sections<Ready>(codec::encode_sections(Hello())).error().code,
            Errc::version);
}

TEST(TakeOverMessages, ASectionThatIsCutShortIsRefused) {
  const Bytes bytes = codec::encode_sections(Hello{"label", 1});
  for (std::size_t size = 1; size < bytes.size(); ++size) {
    EXPECT_FALSE(codec::decode_sections<Hello>(ByteView(bytes).first(size))) << size;
  }
}

}  // namespace
}  // namespace plumeria::daemon::take_over
