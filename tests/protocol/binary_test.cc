// Every binary message still has the bytes in messages.txt, and none is missing there.
#include <absl/strings/escaping.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_split.h>
#include <gtest/gtest.h>

#include <map>
#include <set>

#include "runtime/base/codec.h"
#include "runtime/base/number.h"
#include "runtime/os/net/frame.h"
#include "schema/lock/ballot.h"
#include "schema/lock/test_items.h"
#include "tests/protocol/test_files.h"
#include "virtual_disk/disk/wire.h"

namespace plumeria::protocol_test {
namespace {

using absl::StrCat;
using HexByName = std::map<std::string, std::string>;

HexByName read_section(const std::string& wanted) {
  const std::string text = text_of_file(PLUMERIA_TREE "tests/protocol/messages.txt");
  const std::vector<std::string> lines = absl::StrSplit(text, '\n', absl::SkipEmpty());
  std::map<std::string, HexByName> sections;
  std::string section, name;
  for (const std::string& line : lines) {
    if (line[0] == '[') section = line;
    if (line[0] == '[' || line[0] == '#') continue;
    const std::size_t colon = line.find(':');
    if (colon != line.npos) name = line.substr(0, colon);
    const std::vector<std::string> words = absl::StrSplit(line.substr(colon + 1), ' ');
    for (const std::string& word : words) {
      const std::size_t star = word.find('*');
      const int times = star == word.npos ? 1 : std::stoi(word.substr(star + 1));
      for (int i = 0; i < times; ++i) sections[section][name] += word.substr(0, star);
    }
  }
  return sections[StrCat("[", wanted, "]")];
}

// Each test must account for exactly the entries of the section with its name.
class StoredBytes : public testing::Test {
 protected:
  void expect(std::string name, ByteView bytes) {
    if (const int count = ++seen_[name]; count > 1) name += StrCat(" (", count, ")");
    const std::string hex = absl::BytesToHexString(std::string(as_text(bytes)));
    const auto entry = stored_.extract(name);
    ASSERT_FALSE(entry.empty()) << "add this to messages.txt:\n" << name << ": " << hex;
    EXPECT_EQ(hex, entry.mapped()) << name << " has changed";
  }
  // Also decodes the bytes, which must lose nothing.
  void expect(const std::string& name, const auto& message, auto decode) {
    const Bytes bytes = encode(message);
    expect(name, bytes);
    EXPECT_EQ(encode(std::optional(decode(bytes)).value()), bytes) << name;
  }
  // For an entry that earlier releases have stored, and that is only read.
  Bytes take(const std::string& name) {
    return to_bytes(as_bytes(absl::HexStringToBytes(stored_.extract(name).mapped())));
  }
  void TearDown() override {
    for (const auto& entry : stored_) ADD_FAILURE() << entry.first << " is no longer spoken";
  }

 private:
  HexByName stored_ = read_section(testing::UnitTest::GetInstance()->current_test_info()->name());
  std::map<std::string, int> seen_;
};

TEST_F(StoredBytes, Connections) {
  const os::HandshakeFields ours{.protocol_version = net::protocol_version,
                                 .release = ReleaseNumber{3},
                                 .oldest_peer = ReleaseNumber{1},
                                 .identity = 7,
                                 .version = ProgramVersion{0x01020003}};
  const os::Handshake handshake = os::encode_handshake(ours);
  expect("handshake", handshake);
  EXPECT_EQ(os::encode_handshake(os::decode_handshake(handshake, ours).value()), handshake);
  using net::Channel;
  const auto channels = {Channel::lock, Channel::disk, Channel::admin, Channel::election};
  EXPECT_EQ(channels.size() + 1, net::channels) << "a channel has no sample";
  for (const Channel channel : channels) {
    const os::FrameHeader frame = os::encode_frame(channel, as_bytes("head"), 5);
    expect("frame", frame);
    EXPECT_EQ(os::decode_frame(frame).value().channel, channel);
  }
}

TEST_F(StoredBytes, Locks) {
  constexpr std::size_t header_size = 64;
  std::set<std::size_t> kinds;
  for (const auto& items : {lock::clerk_items(), lock::server_items()}) {
    const lock::Direction direction = type_of(items[0]).direction();
    const lock::Header header{direction, lock::Epoch{2}, lock::LeaseNumber{3}, 4, {5, 6, 8, 7}};
    for (const lock::Item& item : items) {
      lock::Outbox outbox;
      outbox.add(item);
      const Bytes bytes = outbox.take(header).at(0);
      if (&item == items.data()) expect("header", ByteView(bytes).first(header_size));
      expect(type_of(item).name, ByteView(bytes).subspan(header_size));
      EXPECT_TRUE(lock::decode_message(bytes, direction).value().items.at(0) == item);
      kinds.insert(item.index());
    }
  }
  EXPECT_EQ(kinds.size(), std::variant_size_v<lock::Item>) << "an item has no sample";
}

TEST_F(StoredBytes, Disk) {
  namespace wire = disk::wire;
  const wire::SessionId session{1, 2};
  const lock::StorePosition position{3, 4, 6, 5};
  const std::vector<disk::Segment> segments = {disk::Segment{11}, disk::Segment{12}};
  const std::vector<disk::SegmentRange> ranges = {{disk::Segment{13}, 14, 15}};
  const auto decode_request = [](ByteView bytes) { return wire::decode_request(bytes, nullptr); };
  const auto decode_reply = [](ByteView bytes) { return wire::decode_reply(bytes, nullptr); };
  expect("open", wire::Open{7, session, position}, wire::decode_open);
  expect("opened", wire::Opened{7, session, true, position}, wire::decode_opened);
  expect("reply", wire::Reply{session, 7, {}, 8, 9, position}, decode_reply);
  expect("reply", wire::Reply{session, 7, Error{Errc::fenced, "why"}}, decode_reply);
  expect("no session", wire::NoSession{session, 7}, wire::decode_no_session);
  expect("rolled back", encode(wire::RolledBack()));
  expect("payload of usage", wire::encode_usage({.segment_max = 7}));
  expect("payload of usage with inodes",
         wire::encode_usage({.segment_max = 7, .inodes = disk::HostInodes{9, 8}}));
  expect("payload of segments", wire::encode_segments(segments));
  expect("payload of changes", wire::encode_ranges(ranges));
  expect("payload of snapshots",
         wire::encode_snapshots({{disk::SnapshotId{1}, "monday", WallTime{2}, 3}}));

  wire::Request request{.session = session,
                        .number = 4,
                        .answered_below = 3,
                        .address = {disk::Segment{5}, 6},
                        .length = 7,
                        .lease = lock::LeaseNumber{8},
                        .durability = disk::Durability::logged,
                        .snapshot = disk::SnapshotId{9},
                        .newer = disk::SnapshotId{10},
                        .name = "name",
                        .flushed = segments,
                        .places = ranges,
                        .data_count = 1,
                        .flushes_first = true};
  for (int number = 0; number < 256; ++number) {
    request.operation = static_cast<wire::Operation>(number);
    if (decode_request(encode(request)))
      expect(StrCat("request ", number), request, decode_request);
    const auto type = wire::type_of(Bytes{static_cast<std::byte>(number)});
    EXPECT_TRUE(type <= wire::MessageType::rolled_back) << "message " << number << " has no sample";
  }
}

TEST_F(StoredBytes, Election) {
  constexpr lock::LeaseNumber term{1};
  for (const bool flag : {false, true}) {
    expect("vote", lock::Vote{lock::MachineId{7}, "host:/mnt", flag, !flag}, lock::decode_vote);
    expect("poll", lock::Poll{true, flag, !flag, false, {"a:1", "b:2"}}, lock::decode_poll);
  }
  const auto decode_ballot = [](ByteView bytes) { return lock::decode_ballot(bytes, term); };
  expect("ballot", lock::Ballot{term}, decode_ballot);
  expect("ballot", lock::Ballot{term, {"a:1"}, 2, {invitee_name(lock::MachineId{7})}},
         decode_ballot);
  const std::vector<std::string> parts =
      absl::StrSplit(text_of_file(PLUMERIA_TREE "src/schema/lock/ballot.h"), "Bytes encode(");
  EXPECT_EQ(parts.size() - 1, 3u) << "a message has no sample";
}

TEST_F(StoredBytes, View) {
  lock::View view{.epoch = lock::Epoch{7}, .lease_duration = 10s};
  const auto expect_view = [&](const char* name) {
    EXPECT_TRUE(lock::decode_view(take(name)).value() == view) << name;
    EXPECT_TRUE(lock::decode_view(encode_view(view)).value() == view) << name;
  };
  const lock::LeaseNumber server = view.add({.is_server = true, .label = "server"}).lease;
  view.add({.instance = 8,
            .owner = Identity::of(PeerRole::read_only, "node").principal,
            .is_read_only = true});
  view.add({.state = lock::LeaseState::expired, .in_process = true, .slot = 5});
  view.add({.state = lock::LeaseState::recovering, .slot = 6, .recoverer = server});
  expect_view("plain");
  view.leases.resize(1);
  view.coordinator = {"host:7412", WallTime{9}, true, server, false};
  expect_view("elected");
  view.coordinator.misses_disk = true;
  view.revoked = {CertificateId{10}};
  expect_view("with a revoked certificate");
  view.release = ReleaseNumber{2};
  expect_view("upgraded");
  view.release = ReleaseNumber::v1_3;
  expect("of release 1.3", encode_view(view));
  view.release = ReleaseNumber::v1_4;
  expect("of release 1.4", encode_view(view));
}

TEST_F(StoredBytes, Numbers) {
  const auto expect_values = [this](const char* name, auto... values) {
    expect(name, Bytes{static_cast<std::byte>(values)...});
  };
  {
    using enum lock::LockClass;
    expect_values("lock classes", snapshot, rename, inode, open, slot, alloc_group, program, space,
                  attributes);
    expect_values("lock groups", lock::group_of({inode, 1}), lock::group_of({inode, 2}),
                  lock::group_of({program, ~0ull}));
  }
  {
    using enum lock::FileLockKind;
    using enum lock::FileLockResult;
    expect_values("file lock calls", set, test, drop, cancel);
    expect_values("file lock results", ok, again, deadlock, interrupted, delegated);
  }
  {
    using enum disk::wire::Operation;
    expect_values("disk operations", read, write, discard, flush, preallocate, next_extent,
                  list_segments, usage, read_register, write_register, admit, fence, allocated,
                  write_and_flush, create_snapshot, delete_snapshot, list_snapshots, read_snapshot,
                  next_snapshot_extent, list_snapshot_segments, read_snapshot_register,
                  list_changes, write_batch);
  }
  const auto expect_errors = [&](auto... codes) {
    expect_values("errors of administration", codes...);
    expect_values("errors of the disk", disk::wire::code_of(codes)...);
  };
  using enum Errc;
  expect_errors(access, again, bad_handle, busy, deadlock, exist, file_too_big, interrupted,
                invalid, io, is_directory, loop, name_too_long, no_data, no_entry, no_lock,
                no_space, not_directory, not_empty, not_permitted, not_supported, no_device,
                overflow, range, read_only, stale, too_many_links, cross_device, corrupt, fenced,
                lost, unavailable, mismatch, not_a_store, version, in_use, log_full, shut_down,
                quota);
}

}  // namespace
}  // namespace plumeria::protocol_test
