// The contract of the virtual disk over the disk on a simulated pool.
#include "sim/pool/test_pool.h"
#include "virtual_disk/disk/test_contract.h"

namespace plumeria::sim {
namespace {

// With a second handle as the owner, a fence has to blocklist the writer.
enum class Owner { same_handle, other_handle };

class PoolHarness final : public disk::ContractHarness {
 public:
  PoolHarness(std::uint64_t seed, PoolOptions options, Owner owner)
      : store_(seed, options),
        disk_(store_.open().value()),
        owner_(owner == Owner::other_handle ? store_.open().value() : nullptr) {}

  disk::VirtualDisk& disk() override { return *disk_; }
  disk::VirtualDisk& owner() override { return owner_ ? *owner_ : *disk_; }
  Executor& executor() override { return store_.admin.world().executor; }
  void run(Task<void> task) override { store_.simulation.run(store_.admin, std::move(task)); }

 private:
  PoolWithStore store_;
  std::unique_ptr<ObjectDisk> disk_, owner_;
};

disk::ContractCase pool_case(std::string name, std::uint64_t seed, PoolOptions options,
                             Owner owner) {
  return {std::move(name), [=] { return std::make_unique<PoolHarness>(seed, options, owner); }};
}

}  // namespace
}  // namespace plumeria::sim

namespace plumeria::disk {

INSTANTIATE_TEST_SUITE_P(
    SimulatedPool, DiskContract,
    testing::Values(sim::pool_case("one_handle", 1, {}, sim::Owner::same_handle),
                    sim::pool_case("data_pool", 3, {.has_data_pool = true},
                                   sim::Owner::other_handle),
                    sim::pool_case("two_handles_no_holes", 2, {.reports_holes = false},
                                   sim::Owner::other_handle)),
    contract_case_name);

}  // namespace plumeria::disk
