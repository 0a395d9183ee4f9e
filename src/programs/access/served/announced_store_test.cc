#include "programs/access/served/announced_store.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "runtime/net/transport.h"

namespace plumeria::access::announced_store_test {
namespace {

using testing::ElementsAre;

ServedStore served_at(const std::string& address, const std::string& label = "home") {
  const os::Place place = *os::parse_address(address);
  return {.label = label, .machine = "disk1", .named_host = place.host, .bound = place};
}

os::FoundService seen(const ServedStore& store) {
  return {*offer_of(store), "disk1.local", {"fe80::1", "127.0.0.1", "2001:db8::1", "192.0.2.1"}};
}

TEST(AnnouncedStore, IsNotOfferedIfOnlyThisMachineReachesIt) {
  for (const char* address : {"127.0.0.1:7411", "127.8.0.1:1", "[::1]:7411", "unix:/run/s"}) {
    EXPECT_FALSE(offer_of(served_at(address))) << address;
  }
}

TEST(AnnouncedStore, IsTriedAtEveryAddressOfItsMachineIfItListensAtAll) {
  const auto found = stores_among({seen(served_at("[::]:7411"))});
  ASSERT_EQ(found.size(), 1u);
  EXPECT_EQ(found[0].label, "home");
  EXPECT_EQ(found[0].protocol, net::protocol_version);
  EXPECT_THAT(found[0].addresses, ElementsAre("192.0.2.1:7411", "[2001:db8::1]:7411",
                                              "127.0.0.1:7411", "[fe80::1]:7411"));
}

TEST(AnnouncedStore, IsTriedWhereItListensAndByTheNamesThatACertificateMayList) {
  ServedStore store = served_at("192.0.2.10:7000");
  store.named_host = "files.example";
  store.has_tls = true;
  EXPECT_THAT(
      stores_among({seen(store)}).at(0).addresses,
      ElementsAre("192.0.2.10:7000", "files.example:7000", "disk1.local:7000", "disk1:7000"));
}

TEST(AnnouncedStore, KeepsAnyLabelAndGetsAValidName) {
  const std::string label = std::string(61, 'x') + "\xe9\n";
  const os::FoundService service = seen(served_at("0.0.0.0:7411", label));
  EXPECT_EQ(service.offer.name, std::string(61, 'x') + "??");
  EXPECT_EQ(stores_among({service}).at(0).label, label);
}

TEST(AnnouncedStore, CountsOnceForEachAddress) {
  const os::FoundService first = seen(served_at("192.0.2.1:1")),
                         other = seen(served_at("192.0.2.1:2"));
  EXPECT_EQ(stores_among({first, other, first}).size(), 2u);
}

TEST(AnnouncedStore, IsLeftOutIfItMakesNoSense) {
  const std::pair<const char*, const char*> rows[] = {
      {"protocol", "x"}, {"address", "unix"}, {"address", "/run/s"}, {"address", "\033[2J"}};
  for (const auto& [key, value] : rows) {
    os::FoundService service = seen(served_at("0.0.0.0:7411"));
    service.offer.text[key] = value;
    EXPECT_TRUE(stores_among({service}).empty()) << key << "=" << value;
  }
}

}  // namespace
}  // namespace plumeria::access::announced_store_test
