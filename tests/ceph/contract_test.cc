// The disk on real OSDs keeps the contract of disk/disk.h.
#include "tests/ceph/test_cluster.h"
#include "virtual_disk/disk/test_contract.h"

namespace plumeria::disk {
namespace {

// As in a cluster, leases are fenced by another client than the one that writes.
class RadosHarness final : public ContractHarness {
 public:
  explicit RadosHarness(const std::string& data_pool = "")
      : coordinator_(pool_.create_disk(data_pool)) {}
  ~RadosHarness() override {
    EXPECT_TRUE(pool_.wait(mount_->close()));
    EXPECT_TRUE(pool_.wait(coordinator_->begin_removal(LeaseNumber::none)));
    EXPECT_TRUE(pool_.wait(coordinator_->close()));
    EXPECT_TRUE(
        pool_.wait(ObjectDisk::finish_removal(pool_.world(), mount_->store(), pool_.url.text())));
  }
  VirtualDisk& disk() override { return *mount_; }
  VirtualDisk& owner() override { return *coordinator_; }
  Executor& executor() override { return pool_.executor; }
  void run(Task<void> task) override { pool_.wait(std::move(task)); }

 private:
  stores::RealPool pool_;
  const std::unique_ptr<ObjectDisk> coordinator_;
  const std::unique_ptr<ObjectDisk> mount_ = pool_.open_disk();
};

INSTANTIATE_TEST_SUITE_P(Rados, DiskContract,
                         testing::Values(ContractCase{
                             "rados", [] { return std::make_unique<RadosHarness>(); }}),
                         contract_case_name);
INSTANTIATE_TEST_SUITE_P(
    Erasure, DiskContract,
    testing::Values(ContractCase{
        "erasure", [] { return std::make_unique<RadosHarness>(stores::erasure_coded_pool); }}),
    contract_case_name);

}  // namespace
}  // namespace plumeria::disk
