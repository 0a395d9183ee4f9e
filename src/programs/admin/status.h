// The status of a daemon or a store, which `plumeria status` prints. These are plain values.
// plumeria-status(1) documents their JSON, in which sizes are bytes and times are milliseconds.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "lock_service/lockd/members/member.h"
#include "node/mount/mount.h"
#include "node/serve/server.h"
#include "programs/admin/scrub_result.h"
#include "runtime/base/rights.h"
#include "runtime/base/version.h"
#include "runtime/json/json.h"
#include "schema/format/superblock.h"
#include "schema/lock/lease.h"
#include "schema/lock/view.h"
#include "schema/stats/outage.h"
#include "virtual_disk/disk/disk.h"
#include "virtual_disk/disk/remote_disk.h"
#include "virtual_disk/disk/space.h"

namespace plumeria::admin {

struct StoreReport {
  // See disk::LateChanges.
  struct LateChanges {
    lock::LeaseNumber lease{};
    std::uint64_t tried = 0, refused = 0;
    void json_fields(json::Coder coder);
  };

  std::string path;
  format::Superblock superblock;  // Only the parameters of mkfs travel.
  // Of a directory:
  std::optional<std::uint64_t> incarnation;
  std::optional<bool> was_clean;
  std::optional<std::vector<LateChanges>> late_changes;
  // Of a pool, if the cluster has figures:
  std::optional<std::uint64_t> total, available;
  std::optional<std::string> data_pool;
  std::optional<std::vector<CertificateId>> revoked;  // of a directory that is not in use
  void json_fields(json::Coder coder);
};

// An elected coordinator, as the view names it.
struct CoordinatorReport {
  std::string address, label;
  bool is_provisional = false;
  lock::Epoch epoch{};
  std::optional<std::string> host;
  std::optional<int> pid;
  void json_fields(json::Coder coder);
};

// The lease of a mount or a program, as the view records it.
struct RecordedLease {
  lock::LeaseNumber lease{};
  std::string state, label;
  std::uint32_t slot = lock::no_slot;
  void json_fields(json::Coder coder);
};

struct CertificateReport {
  std::string id, name, rights, expires;
  std::string authority_expires;   // only if that is sooner
  std::string warning;             // see os::expiry_notice()
  std::string directory;           // only of a mount's own
  std::optional<bool> is_revoked;  // only in a list
  void json_fields(json::Coder coder);
};

// A field that is empty does not apply to this daemon or store.
struct StatusReport {
  struct Kernel {
    std::uint64_t failed_invalidations = 0, expired_waits = 0;
    void json_fields(json::Coder coder);
  };
  struct Events {
    std::uint64_t raised = 0, weakened = 0, gaps = 0;
    void json_fields(json::Coder coder);
  };
  struct Snapshot {
    disk::SnapshotId id{};
    std::string name;
    void json_fields(json::Coder coder);
  };

  std::string what;
  std::optional<int> pid;
  std::string version = to_string(program_version());  // of the daemon, so only with a `pid`
  std::optional<disk::Space> space;
  std::optional<stats::Outage> outage;
  std::vector<std::string> warnings;
  std::string error;

  // Of a mount:
  std::string source, subdirectory, connection;
  std::optional<mount::MountStatus> mount;
  bool hides_lost_paths = false;  // Every user of the mount can read this report.
  bool is_unchangeable = false;
  bool survives = false;            // -o survive is in effect.
  std::uint64_t daemon_deaths = 0;  // that the mount has survived
  std::optional<bool> receives_syncfs;
  bool syncs_close = false;  // -o syncclose is in effect.
  std::optional<std::uint64_t> open_snapshots;
  // Whether locks on directories and leases are granted, although other mounts do not know of them.
  std::optional<bool> has_local_locks;
  std::optional<Kernel> kernel;
  std::optional<Events> events;  // with -o events
  std::optional<Snapshot> snapshot;
  std::optional<disk::RemoteDisk::Counters> disk;
  std::optional<std::uint32_t> server_user;      // of -o server-user
  std::optional<CertificateReport> certificate;  // also of a server

  // Of a store and its lock servers:
  std::string address, role;
  std::optional<StoreReport> store;
  std::optional<serve::ServerStatus> server;
  std::optional<lockd::MemberStatus> member;
  // Present if the coordinator is elected. Its value is empty while the office is vacant.
  std::optional<std::optional<CoordinatorReport>> coordinator;
  std::optional<std::vector<RecordedLease>> leases;

  std::optional<ScrubResult> scrub;  // the last one

  void json_fields(json::Coder coder);
};

// "live", "suspended" or "lost".
const char* lease_state(const mount::MountStatus& status);
// The label of a coordinator's lease, from which coordinator_in() takes its host and process.
std::string coordinator_label(const std::string& host, int pid);
std::optional<CoordinatorReport> coordinator_in(const lock::View& view);
std::vector<RecordedLease> leases_in(const lock::View& view);
// The inverse of to_string(), for any ID but `none`.
std::optional<CertificateId> parse_certificate_id(const std::string& text);

}  // namespace plumeria::admin
