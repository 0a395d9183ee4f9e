#include "sim/mixed/ledger.h"

#include <gtest/gtest.h>

namespace plumeria::sim::mixed {
namespace {

// The writer puts 7 into a cell at 1 s, and a reader finds 0 there at 9 s.
class LedgerTest : public testing::Test {
 protected:
  static constexpr lock::LeaseNumber writer{1}, other{2};
  static Call at(Duration time, lock::LeaseNumber lease, std::uint64_t descriptor = 0) {
    return {"somebody", lease, time, time + 1ms, descriptor};
  }
  LedgerTest() {
    ledger.write_begins(cell, 7, 1s);
    ledger.wrote(cell, 7, at(1s, writer, 1));
    ledger.read(cell, 0, at(9s, other));
    ledger.is_alive(other, 10s);
  }

  const Cell cell{"file", 0};
  Ledger ledger;
};

TEST_F(LedgerTest, AWriteIsLostOnlyWithItsLease) {
  EXPECT_EQ(ledger.check(), "");
  ledger.is_alive(writer, 10s);
  EXPECT_NE(ledger.check(), "");
}

TEST_F(LedgerTest, AWriteThatWasReadOutlivesItsMount) {
  ledger.read(cell, 7, at(2s, other));
  EXPECT_NE(ledger.check(), "");
}

TEST_F(LedgerTest, ARefusedWriteIsLostOnlyIfSomebodyIsTold) {
  ledger.is_alive(writer, 10s);
  ledger.disk_refuses(2s, 3s);
  ledger.synced(cell.file, at(5s, other));
  EXPECT_NE(ledger.check(), "");
  ledger.failed(cell.file, 4s);
  EXPECT_EQ(ledger.check(), "");
  ledger.synced(cell.file, at(6s, writer, 1));
  EXPECT_NE(ledger.check(), "");
}

TEST_F(LedgerTest, NoLossExplainsANumberThatWasNotWritten) {
  ledger.read(cell, 8, at(2s, writer));
  EXPECT_NE(ledger.check(), "");
}

}  // namespace
}  // namespace plumeria::sim::mixed
