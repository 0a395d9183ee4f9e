#include "programs/cli/output/status_report.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>
#include <absl/time/time.h>

#include <algorithm>
#include <chrono>

#include "lock_service/clerk/clerk.h"
#include "lock_service/lockd/members/member.h"
#include "lock_service/lockd/server.h"
#include "node/mount/mount.h"
#include "node/serve/server.h"
#include "programs/cli/output/short_bytes.h"
#include "runtime/base/number.h"
#include "runtime/base/rights.h"
#include "runtime/base/visible.h"
#include "schema/format/superblock.h"
#include "schema/lock/layout.h"
#include "schema/lock/store_history.h"
#include "schema/lock/view.h"

namespace plumeria::cli {
namespace {

class StatusText {
 public:
  std::string of(const admin::StatusReport& report) {
    line("what", report.what);
    if (report.outage) line("OUTAGE", report.outage->text);
    for (const std::string& one : report.warnings) line("WARNING", one);
    if (!report.subdirectory.empty()) line("subdir", report.subdirectory);
    if (report.pid) line("process", *report.pid);
    if (report.pid) line("version", report.version);
    if (report.mount) add(*report.mount);
    add_kernel(report);
    if (!report.connection.empty()) line("connection", report.connection);
    if (report.mount && report.mount->pool_answer_age) {
      line("pool", "last answered ", *report.mount->pool_answer_age / 1s, " s ago");
    }
    if (const auto& own = report.certificate) {
      line("certificate", own->id, " of ", own->name, ", ", own->rights, ", expires ", own->expires,
           own->authority_expires.empty() ? "" : ", its authority ", own->authority_expires);
      if (!own->warning.empty()) line("WARNING", own->warning);
    }
    if (!report.error.empty()) line("ERROR", report.error);
    if (report.store) add(*report.store);
    if (const auto& space = report.space) {
      line("space", size(space->available), " of ", size(space->total), " available",
           space->lacks_bytes() ? "; nearly full" : "");
      if (const auto& inodes = space->inodes) {
        line("host inodes", inodes->available, " of ", inodes->total,
             " available for files over 64 KiB", space->lacks_inodes() ? "; nearly full" : "");
      }
    }
    if (report.scrub) add(*report.scrub);
    if (report.member) add(*report.member);
    if (report.coordinator) add(*report.coordinator);
    if (report.server) {
      add(*report.server, /*is_elected=*/report.coordinator.has_value());
    } else if (report.leases) {
      for (const admin::RecordedLease& one : *report.leases) line(kind_of(one), lease_text(one));
    }
    return text_;
  }

 private:
  void line(const char* name, const auto&... parts) {
    absl::StrAppendFormat(&text_, "%-12s %s\n", name, visible(absl::StrCat(parts...)));
  }
  static std::string size(std::uint64_t bytes) { return short_bytes(static_cast<double>(bytes)); }
  static std::string seconds(Duration time) {
    return absl::StrFormat("%.1f s", std::chrono::duration<double>(time).count());
  }
  static std::string locks_text(std::uint64_t count) {
    return absl::StrCat(count, count == 1 ? " lock" : " locks");
  }
  static const char* kind_of(const auto& lease) {
    return lease.slot == lock::no_slot ? "program" : "mount";
  }
  static std::string lease_text(const auto& lease) {
    return absl::StrCat(lease.label, ": lease ", raw(lease.lease), " ", lease.state,
                        lease.slot == lock::no_slot ? "" : absl::StrCat(", slot ", lease.slot));
  }
  static std::string version_text(const std::string& version) {
    return version.empty() ? "" : ", version " + version;
  }
  static std::string epoch_text(const auto& server) {
    return absl::StrCat(server.epoch, server.rebuilding ? ", waiting for reports of mounts" : "");
  }
  void add_table(const auto& server) {
    line("locks", server.locks, " held, ", server.waiting, " waiting; ", server.grants,
         " granted, ", server.revokes, " revoked");
  }

  void add(const mount::MountStatus& mount) {
    const clerk::ClerkStatus& clerk = mount.clerk;
    line("lease", raw(clerk.join_result.lease), ", ", admin::lease_state(mount),
         mount.is_read_only ? ", read-only" : absl::StrCat(", slot ", clerk.join_result.slot), ", ",
         seconds(clerk.lease_left), " of ", seconds(clerk.join_result.lease_duration), " left");
    line("locks", clerk.locks_shared, " shared, ", clerk.locks_exclusive, " exclusive; asked for ",
         clerk.requests, ", had already ", clerk.local_hits, "; revoked ", clerk.revokes,
         ", downgraded ", clerk.downgrades);
    if (!mount.is_read_only) {
      line("log", size(mount.log.used), " of ", size(mount.log.size), " used, ", mount.log.records,
           " records, ", mount.log.syncs, " syncs");
    }
    line("cache", size(mount.cache_used), " of ", size(mount.cache_size),
         " used; clean: ", size(mount.clean_data), " of data; dirty: ", size(mount.dirty_data),
         " of data, ", mount.dirty_blocks, " blocks");
    line("files", mount.open_files, " open, ", mount.lost_files, " lost with a lease",
         mount.losses_of_changes > 0 ? "; changes were lost, the log says whose" : "");
    if (mount.pending_removals > 0) {
      line("removals", mount.pending_removals, " pending; their space is not free yet");
    }
    for (const std::string& path : mount.lost_paths) line("lost", path);
    line("fence", mount.fenced_writes, " writes refused, ", mount.rejoins, " leases lost");
    if (mount.rolled_back) line("ERROR", lock::rolled_back_text, "; ", mount::rolled_back_advice);
    if (mount.failed_after_loss) line("ERROR", mount::failed_after_loss_text);
  }

  void add_kernel(const admin::StatusReport& report) {
    if (report.survives || report.daemon_deaths > 0) {
      line("survive", report.survives ? "on" : "off", "; ", report.daemon_deaths,
           " deaths of the daemon so far");
    }
    if (report.receives_syncfs == true) {
      line("sync", "sync(2), syncfs(2) and `plumeria sync` make everything durable");
    } else if (report.syncs_close) {
      line("sync", "closed files are durable (syncclose); only `plumeria sync` covers open ones");
    } else if (report.receives_syncfs == false) {
      line("sync", "only `plumeria sync` makes everything durable; sync(2) and syncfs(2) do not");
    }
    if (report.kernel) {
      line("kernel", report.kernel->failed_invalidations, " failed invalidations, ",
           report.kernel->expired_waits, " expired waits");
    }
    if (report.has_local_locks) {
      line("dir. locks", *report.has_local_locks ? "on this machine only, and so are leases"
                                                 : "across machines; leases are refused");
    }
    if (const auto& events = report.events) {
      line("events", events->raised, " raised, ", events->weakened, " weakened, ", events->gaps,
           " gaps");
    }
    if (report.open_snapshots > 0u) {
      line("snapshots", *report.open_snapshots, " open in .snapshots");
    }
  }

  // An elected coordinator has a line of its own, and never replays logs at its start.
  void add(const serve::ServerStatus& server, bool is_elected) {
    const lockd::LockServerStatus& locks = server.locks;
    add_table(locks);
    line("epoch", epoch_text(locks));
    const char* const stop =
        server.was_clean ? "last stop was clean; " : "last stop was not clean; ";
    line("recovery", is_elected ? "" : stop, locks.expired, " leases ended, ", locks.recovered,
         " logs replayed");
    if (!server.last_replay_error.empty()) line("ERROR", server.last_replay_error);
    for (const lockd::ServerStatus& one : locks.servers) {
      const char* const first = is_elected ? "the coordinator" : "this server";
      line(one.address.empty() && !is_elected ? "coordinator" : "lock server",
           one.address.empty() ? first : one.address, ": ", one.groups, " of ", lock::group_count,
           " groups, ", locks_text(one.locks), version_text(one.version));
    }
    for (const lockd::LeaseStatus& one : locks.leases) {
      const bool has_certificate = one.certificate != CertificateId::none;
      // The lease of a read-only certificate has no slot, whether it is a mount's or a program's.
      line(one.is_read_only ? "reader" : kind_of(one), lease_text(one),
           has_certificate ? ", certificate " + to_string(one.certificate) : "",
           one.machine.empty() ? "" : " of " + one.machine, ", ", locks_text(one.locks), ", ",
           one.left == 0s && one.silence > 0s ? "silent for " + seconds(one.silence)
                                              : seconds(one.left) + " left",
           version_text(one.version));
    }
    for (const CertificateId id : locks.revoked) line("revoked", "certificate ", to_string(id));
  }

  void add(const admin::ScrubResult& scrub) {
    const auto text_of = [](WallTime time) {
      return absl::FormatTime("%Y-%m-%d %H:%M:%S UTC", absl::FromUnixNanos(raw(time)),
                              absl::UTCTimeZone());
    };
    if (scrub.finished != WallTime{}) {
      line("scrub", text_of(scrub.finished),
           scrub.bytes ? ": " : ", of metadata: ", scrub.verdict());
    }
    if (const auto& later = scrub.unfinished) {
      line("scrub", text_of(later->updated), ": unfinished, at inode ", later->inode,
           later->reads_data
               ? absl::StrCat(", ", size(later->bytes), " of ", size(later->bytes_total), " read")
               : "",
           later->unreadable.empty() ? ""
                                     : absl::StrCat(", ", later->unreadable.size(), " unreadable"));
    }
  }

  void add(const lockd::MemberStatus& member) {
    line("groups", member.groups, " of ", lock::group_count, ", epoch ", epoch_text(member));
    add_table(member);
    if (!member.why_not.empty()) line("ERROR", "not wanted: ", member.why_not);
  }

  void add(const std::optional<admin::CoordinatorReport>& one) {
    if (!one) return line("coordinator", "none");
    line("coordinator", one->label, one->address.empty() ? "" : " at ", one->address,
         one->is_provisional ? ", provisional" : "", ", epoch ", raw(one->epoch));
  }

  void add(const admin::StoreReport& store) {
    const format::Superblock& made = store.superblock;
    line("store", store.path, " \"", made.label, "\", log ", size(made.log_size),
         " a mount, lease ", seconds(made.lease_milliseconds * 1ms), " by default");
    if (store.data_pool) line("data pool", *store.data_pool);
    if (!store.late_changes) return;
    for (const admin::StoreReport::LateChanges& late : *store.late_changes) {
      line("fence", "lease ", raw(late.lease), " is over: tried ", late.tried, " changes since, ",
           late.refused, " refused");
    }
  }

  std::string text_;
};

}  // namespace

std::string status_text(const admin::StatusReport& report) { return StatusText().of(report); }

}  // namespace plumeria::cli
