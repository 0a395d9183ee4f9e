// The applications of one round of a mixed run. They record in a ledger what they write and read.
//
//   inline, small   files of which all mounts write any cell, in changes that can travel
//   large           a sparse file; with Profile::works_in_parts each mount keeps to its own cells
//   journal         all append to it; each record is a cell that holds its number, or 0 if absent
//   page0, page1    are replaced by rename, and must always be whole
//   scratch/        files that are made, resized, made sparse and removed, so space comes and goes
//
// Ownership  Borrows the cluster and the profile.
#pragma once

#include <map>
#include <set>
#include <string>

#include "sim/mixed/ledger.h"
#include "sim/workloads/workload.h"

namespace plumeria::sim::mixed {

// What the features of a run tell its applications.
struct Profile {
  bool works_in_parts = false;
  bool uses_scratch = false;
  bool may_lose_leases = false;
  // Errors that any call may give. Others are wrong, unless its mount loses its lease.
  std::set<Errc> expected;
};

class Clients final : public Workload {
 public:
  Clients(Cluster& cluster, RandomStream random, const Profile& profile);

  std::string name() const override { return "mixed"; }
  // Makes the files that are missing, and takes the others as they are.
  void prepare() override;
  void start_clients(std::size_t mount) override;
  // Notes which leases are alive. To be called often.
  void watch();
  // Also makes every file whole and durable.
  std::string verify() override;

  // Records all cells as `call` has seen them. `kernel` may be that of a snapshot.
  Task<void> read_all(Kernel& kernel, Call call);
  Ledger& ledger() { return ledger_; }

 private:
  using Numbers = std::map<Cell, std::uint64_t>;
  struct OpenFile {
    std::string path;
    Descriptor descriptor{};
    std::uint64_t number = 0;  // Call::descriptor
  };
  struct Failure {
    lock::LeaseNumber lease{};
    std::string text;
  };

  Call begin(const Client& client, std::uint64_t descriptor = 0);
  Call ended(Call call) const;
  Task<void> pause(const Client& client);
  bool take(const Cell& cell, const Client& client);
  void note(const std::string& path, const Call& call, const Error& error);

  Task<void> run(Client* client, std::vector<std::string> paths);
  Task<Status> use_open(Client* client, std::string path);
  Task<Status> one_call(Client* client, OpenFile file);
  Task<Status> write_cells(Client* client, OpenFile file, std::uint64_t first, std::uint64_t count);
  Task<Status> append(Client* client, OpenFile file);
  Task<Status> sync(Client* client, OpenFile file);
  Task<Status> use_page(Client* client, std::string path);
  Task<Status> use_scratch(Client* client);
  Task<Status> make_files(Kernel* kernel);
  Task<Status> make_whole(Client* client, std::string path);
  Task<Result<Numbers>> read_file(Kernel* kernel, std::string path);
  std::uint64_t number_in(const std::string& path, ByteView bytes);

  const Profile& profile_;
  const std::map<std::string, std::uint64_t> cell_counts_;  // of the files that are overwritten
  Ledger ledger_;
  std::uint64_t last_number_ = 0, last_descriptor_ = 0;
  std::set<std::uint64_t> records_;        // that the journal may have
  std::map<Cell, const Client*> writers_;  // of the calls in flight
  std::set<lock::LeaseNumber> leases_;     // all that were seen
  std::vector<Failure> failures_;          // that only a lost lease explains
};

}  // namespace plumeria::sim::mixed
