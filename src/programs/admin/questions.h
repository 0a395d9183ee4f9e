// Everything that a running daemon can be asked. These are plain values.
//
// A question has its name and the right that it needs (base/rights.h) in `kind`, and the type of
// its answer in `Answer`. One that needs Right::write or more is an act, which the daemon logs with
// its arguments(). A new question is a structure here and one call of admin::Server::answer().
// It needs a sample in tests/protocol. A daemon of the previous release hangs up on it.
#pragma once

#include <absl/strings/str_cat.h>

#include <array>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "node/mount/snapshot.h"
#include "programs/admin/lock_list.h"
#include "programs/admin/message.h"
#include "programs/admin/stats_json.h"
#include "programs/admin/status.h"
#include "runtime/base/number.h"
#include "runtime/json/json.h"
#include "schema/lock/lease.h"
#include "schema/lock/name.h"
#include "schema/lock/parties.h"
#include "schema/stats/cluster_view.h"
#include "schema/stats/quota.h"
#include "schema/stats/wait_chain.h"
#include "virtual_disk/disk/disk.h"

namespace plumeria::admin {

struct Nothing {
  void json_fields(json::Coder) {}
};

// ---- To any daemon ----

struct AskStatus : Nothing {
  static constexpr QuestionKind kind{"status", Right::inquire};
  using Answer = StatusReport;
};

// Answered twice: at once, and again when the daemon has ended its work.
struct AskEnd : Nothing {
  static constexpr QuestionKind kind{"end", Right::administer};
  struct Answer {
    bool is_waiting = false;
    void json_fields(json::Coder coder) { coder.sparse("waiting", is_waiting); }
  };
};

// ---- To a lock server ----

// One page of the locks of programs; see lockd::ListQuestion.
struct AskLocks {
  static constexpr QuestionKind kind{"locks", Right::inquire};
  using Answer = LockList;
  LockList::Place from;
  std::optional<std::uint64_t> chain_of;
  void json_fields(json::Coder coder) {
    coder.value(from);
    coder.sparse("chain_of", chain_of);
  }
};

struct AskParties {
  static constexpr QuestionKind kind{"parties", Right::read, AnswerForm::numbered};
  using Answer = lock::Parties;
  lock::LockName name;
  void json_fields(json::Coder coder) { coder.field("lock", name); }
};

// ---- To the coordinator ----

// A mount passes it on, and answers for itself alone if it reaches no coordinator.
struct AskCluster {
  static constexpr QuestionKind kind{"cluster", Right::read, AnswerForm::numbered};
  using Answer = stats::ClusterView;
  static AskCluster without_figures() { return {{lock::LeaseNumber::none}}; }
  std::vector<lock::LeaseNumber> leases;  // whose figures are wanted; empty: all
  bool refresh = false;     // Those mounts are first asked to report, for up to a second.
  std::uint64_t inode = 0;  // They report all that they know about it.
  bool with_quotas = false;
  void json_fields(json::Coder coder) {
    coder.sparse("leases", leases);
    coder.field("refresh", refresh);
    coder.sparse("inode", inode);
    coder.sparse("quotas", with_quotas);
  }
};

// Answered when the eviction has begun.
struct AskEvict {
  static constexpr QuestionKind kind{"evict", Right::administer, AnswerForm::numbered};
  using Answer = Nothing;
  lock::LeaseNumber lease{};
  bool now = false;
  std::string arguments() const {
    return absl::StrCat("lease=", raw(lease), " now=", now ? "true" : "false");
  }
  void json_fields(json::Coder coder) {
    coder.field("lease", lease);
    coder.field("now", now);
  }
};

// Only `plumeria serve` answers this, when the revocation is durable.
struct AskRevoke {
  static constexpr QuestionKind kind{"cert revoke", Right::administer, AnswerForm::coded};
  struct Answer {
    std::string certificate;
    std::vector<lock::LeaseNumber> ended_leases;
    void json_fields(json::Coder coder) {
      coder.field("certificate", certificate);
      coder.field("ended_leases", ended_leases);
    }
  };
  std::string certificate;
  std::string arguments() const { return certificate; }
  void json_fields(json::Coder coder) { coder.field("certificate", certificate); }
};

// A mount that holds its store answers this too; see lockd::LockServer::upgrade().
struct AskUpgrade {
  static constexpr QuestionKind kind{"upgrade", Right::administer, AnswerForm::numbered};
  using Answer = lockd::UpgradeReport;
  ReleaseNumber release{};  // the asker's, which may be later than the daemon's
  std::string arguments() const {
    return absl::StrCat("release=", absl::Hex(std::to_underlying(release)));
  }
  void json_fields(json::Coder coder) { coder.field("features", release); }
};

// Only an elected coordinator answers this; see serve::Candidate::hand_over().
struct AskHandOver {
  static constexpr QuestionKind kind{"hand over", Right::administer};
  using Answer = Nothing;
  std::string to;
  std::string arguments() const { return to; }
  void json_fields(json::Coder coder) { coder.field("to", to); }
};

// ---- To a mount. The inode 0 stands for its root. ----

// Answered when all is durable.
struct AskSync : Nothing {
  static constexpr QuestionKind kind{"sync", Right::read};
  struct Answer {
    bool is_ending = false;  // It has been unmounted, so only AskEnd tells the outcome.
    void json_fields(json::Coder coder) { coder.sparse("ending", is_ending); }
  };
};

// Does what syncfs(2) does, which also writes mappings back and reports earlier losses.
struct AskSyncfs {
  static constexpr QuestionKind kind{"syncfs", Right::read};
  using Answer = Nothing;
  bool is_root = false;  // It is believed, because only root and the daemon's user can ask.
  void json_fields(json::Coder coder) { coder.field("is_root", is_root); }
};

// The unacknowledged losses of all users, as a text that names the files. It never waits.
struct AskLosses {
  static constexpr QuestionKind kind{"losses", Right::read};
  struct Answer {
    std::string text;  // empty if there is none
    void json_fields(json::Coder coder) { coder.field("text", text); }
  };
  bool acknowledges = false;
  void json_fields(json::Coder coder) { coder.field("acknowledge", acknowledges); }
};

// How the mount reaches Ceph. The answer may contain a key, so it is no part of a status.
struct AskCeph : Nothing {
  static constexpr QuestionKind kind{"ceph", Right::read};
  static constexpr std::array variables = {"CEPH_CONF", "CEPH_KEYRING", "CEPH_ARGS"};
  struct Answer {
    std::string config, user, keyring;
    std::array<std::optional<std::string>, variables.size()> environment;
    void json_fields(json::Coder coder) {
      coder.field("conf", config);
      coder.field("user", user);
      coder.field("keyring", keyring);
      for (std::size_t i = 0; i < variables.size(); ++i) coder.sparse(variables[i], environment[i]);
    }
  };
};

// What a name leads to, without that inode's lock. Names and links are escaped as in C.
struct AskEntry {
  static constexpr QuestionKind kind{"entry", Right::read};
  struct Answer {
    std::uint64_t inode = 0;  // 0: nothing
    std::optional<std::string> link;
    std::uint64_t blocked = 0;  // the directory or link whose lock was not to be had in time
    void json_fields(json::Coder coder) {
      coder.sparse("inode", inode);
      coder.sparse("link", link);
      coder.sparse("blocked", blocked);
    }
  };
  std::uint64_t directory = 0;
  std::string name;
  void json_fields(json::Coder coder) {
    coder.field("directory", directory);
    coder.field("name", name);
  }
};

struct AskChain {
  static constexpr QuestionKind kind{"chain", Right::read};
  struct Answer {
    stats::WaitChain chain;
    stats::Party own;                 // the mount itself
    std::uint64_t waiting_count = 0;  // of all its calls
    void json_fields(json::Coder coder) {
      coder.value(chain);
      coder.field("own", own);
      coder.field("waiting_count", waiting_count);
    }
  };
  std::uint64_t inode = 0;
  void json_fields(json::Coder coder) { coder.field("inode", inode); }
};

// ---- To a mount, about quotas. An inode is named by its st_ino. ----

// A limit that is absent stays as it is, and 0 lifts it.
struct QuotaLimits {
  std::optional<std::uint64_t> bytes, inodes;
  bool detaches = false;  // See fs::QuotaLimits.
};

// Answered when the tree is counted, and the limits are durable.
struct AskSetQuota {
  static constexpr QuestionKind kind{"quota set", Right::write, AnswerForm::coded};
  using Answer = stats::Quota;
  std::uint64_t inode = 0;
  QuotaLimits limits;
  std::string arguments() const { return json::encode(*this); }
  void json_fields(json::Coder coder) {
    coder.field("inode", inode);
    coder.sparse("bytes", limits.bytes);
    coder.sparse("inodes", limits.inodes);
    coder.sparse("detach", limits.detaches);
  }
};

struct AskRemoveQuota {
  static constexpr QuestionKind kind{"quota remove", Right::write, AnswerForm::coded};
  using Answer = Nothing;
  std::uint64_t inode = 0;
  std::string arguments() const { return json::encode(*this); }
  void json_fields(json::Coder coder) { coder.field("inode", inode); }
};

// How many inodes the walks for `quota set` and `quota remove` of this directory have visited.
struct AskWalk {
  static constexpr QuestionKind kind{"quota walk", Right::read, AnswerForm::coded};
  struct Answer {
    std::uint64_t visited = 0;
    void json_fields(json::Coder coder) { coder.field("visited", visited); }
  };
  std::uint64_t inode = 0;
  void json_fields(json::Coder coder) { coder.field("inode", inode); }
};

// Makes those walks fail with Errc::interrupted at their next step.
struct AskStopWalk {
  static constexpr QuestionKind kind{"quota stop", Right::write, AnswerForm::coded};
  using Answer = Nothing;
  std::uint64_t inode = 0;
  std::string arguments() const { return json::encode(*this); }
  void json_fields(json::Coder coder) { coder.field("inode", inode); }
};

// The quota of the tree that has the inode, or Errc::no_data.
struct AskQuota {
  static constexpr QuestionKind kind{"quota show", Right::read, AnswerForm::coded};
  static constexpr const char* none = "no quota applies to it; `plumeria quota set` makes one";
  using Answer = stats::Quota;
  std::uint64_t inode = 0;
  void json_fields(json::Coder coder) { coder.field("inode", inode); }
};

struct AskQuotas : Nothing {
  static constexpr QuestionKind kind{"quota list", Right::read, AnswerForm::coded};
  struct Answer {
    std::vector<stats::Quota> quotas;
    void json_fields(json::Coder coder) { coder.field("quotas", quotas); }
  };
};

// ---- To a mount that holds its store ----

struct AboutSnapshot {
  std::string name;
  std::string arguments() const { return name; }
  void json_fields(json::Coder coder) { coder.field("name", name); }
};

struct NewSnapshot {
  static NewSnapshot of(const mount::SnapshotMade& made, std::string name) {
    using Milliseconds = std::chrono::duration<double, std::milli>;
    return {std::move(name), made.id, Milliseconds(made.prepared).count(),
            Milliseconds(made.paused).count()};
  }
  std::string name;
  disk::SnapshotId id{};
  // For how long the mounts wrote back while work continued, and for how long changes had to wait
  // at most.
  double prepared_ms = 0, paused_ms = 0;
  void json_fields(json::Coder coder) {
    coder.field("name", name);
    coder.field("id", id);
    coder.field("prepared_ms", prepared_ms);
    coder.field("paused_ms", paused_ms);
  }
};

struct AskCreateSnapshot : AboutSnapshot {
  static constexpr QuestionKind kind{"snapshot create", Right::write, AnswerForm::coded};
  using Answer = NewSnapshot;
};

struct AskDeleteSnapshot : AboutSnapshot {
  static constexpr QuestionKind kind{"snapshot delete", Right::administer, AnswerForm::coded};
  using Answer = Nothing;
};

// `plumeria serve` answers this too. The answer comes when the result is durable.
struct AskRecordScrub : ScrubResult {
  static constexpr QuestionKind kind{"scrub result", Right::administer, AnswerForm::coded};
  using Answer = Nothing;
  std::string arguments() const { return verdict(); }
};

// The same, for a result whose only news is ScrubResult::unfinished.
struct AskRecordScrubPosition : ScrubResult {
  static constexpr QuestionKind kind{"scrub position", Right::administer, AnswerForm::coded};
  using Answer = Nothing;
  std::string arguments() const {
    return absl::StrCat("inode ", unfinished ? unfinished->inode : 0);
  }
};

}  // namespace plumeria::admin
