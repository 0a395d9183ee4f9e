// `plumeria mount`: starts a mount::Mount under a kernel, answers questions about it, and writes
// everything back when it is unmounted. See daemon/process.h for ownership and threads.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "file_system/fs/operations.h"
#include "node/mount/mount.h"
#include "programs/access/link.h"
#include "programs/admin/message.h"
#include "programs/admin/questions.h"
#include "programs/admin/server.h"
#include "programs/admin/status.h"
#include "programs/daemon/process.h"
#include "programs/daemon/quota_answers.h"
#include "programs/observe/metrics/daemon_metrics.h"
#include "programs/observe/mount/call_source.h"
#include "programs/observe/mount/mount_observer.h"
#include "programs/observe/quota_watch.h"
#include "programs/observe/scrub_watch.h"
#include "programs/observe/space_watch.h"
#include "runtime/base/coro/async.h"
#include "runtime/net/transport.h"

namespace plumeria::daemon {

// What a mount's daemon needs of its machine: the FUSE session, the watchdog and the admin socket.
// It is an interface so that the simulator can run the daemon too.
class MountHost : public observe::CallSource {
 public:
  // These are as in fuse::Session. sync() acts for root, or else for the daemon's own user.
  virtual Task<Status> show_only(fs::Operations& operations, std::string path) = 0;
  virtual void start(fs::Operations& operations, Duration lease_margin, Callback ended) = 0;
  virtual Task<Status> sync(bool is_for_root) = 0;
  virtual Task<Status> unmount(bool lazily) = 0;
  virtual Task<void> flush_mappings() = 0;
  virtual void abort() = 0;
  virtual bool is_connected() = 0;
  virtual std::size_t running() const = 0;

  // If the daemon dies, a watchdog tries for so long to end its lease. Zero: it does not, and
  // does not stand in for the daemon either.
  virtual void arm_watchdog(Duration timeout) = 0;
  // Questions arrive on the transport once listen() has been called.
  virtual net::Transport& admin_transport() = 0;
  virtual void listen() = 0;
  // Fills in those fields of the report that the host knows.
  virtual void report_to(admin::StatusReport& report) = 0;

  // Fails if the options ask for something that the mount, which has its lease now, cannot do.
  virtual Status check_options() { return {}; }
  // In a take-over: gets the kernel's connection from the old daemon, in place of show_only().
  virtual Task<Status> take_device(Duration /*lease_margin*/) {
    co_return fail(Errc::not_supported);
  }
  // The last step before the daemon is ready.
  virtual Task<void> finish_start() { co_return; }
  // The link is about to be stopped, so the host's tasks must not use it any more.
  virtual void leave_link() {}
};

struct MountDaemonOptions {
  std::string store, directory;  // for messages
  std::string snapshot;          // its name; empty: the store itself
  std::string subdirectory;      // empty: the whole tree
  mount::MountOptions mount;
  admin::AskCeph::Answer ceph;  // how this daemon reaches Ceph, for processes that ask
  bool takes_over = false;      // It replaces the daemon of an existing mount.
  // For reports: whether the mount outlives this daemon, and how many others it has outlived.
  bool survives = false;
  std::uint64_t deaths = 0;
};

class MountDaemon {
 public:
  MountDaemon(Process& process, MountHost& host, access::Link& link, MountDaemonOptions options);

  // Returns after the unmount. Fails unless everything is written.
  Task<Status> run();
  // Unmounts. If files are open, the mount is detached, and they stay usable for a grace period of
  // five seconds. Requires: run() has called Process::ready().
  void stop();
  // Like stop(), for a signal that the user may repeat. The second call ends the grace period. The
  // second call during the final write-back ends the process, and loses what is not written.
  void insist_on_stop();

  admin::StatusReport status();

  // For a take-over by another daemon. After handed_over() this one leaves, and run() returns.
  mount::Mount& mount() { return *mount_; }
  bool is_ending() const { return is_stop_asked_ || phase_ != Phase::mounted; }
  void handed_over() { has_no_kernel(); }

 private:
  Task<Status> start();
  Task<Status> leave_unless(Task<Status> step);
  void has_no_kernel();
  void answer_questions();
  Task<admin::AnswerTo<admin::AskSync>> answer_sync();
  Task<Result<admin::NewSnapshot>> create_snapshot(std::string name);
  observe::DaemonSample metrics_sample();
  std::string what() const;

  void begins_to_end();
  Task<void> unmount_when_asked();
  Task<Status> write_back();
  Task<void> exit_if_server_is_away();
  // Fails if changes have been lost since the mount began to end.
  Status check_nothing_lost() const;
  void give_up(const Error& error);

  Process& process_;
  const World world_ = process_.world();
  MountHost& host_;
  access::Link& link_;
  const MountDaemonOptions options_;
  std::optional<mount::Mount> mount_;
  observe::ScrubWatch scrub_watch_{world_};
  observe::QuotaWatch quota_watch_{world_, link_.disk()};
  std::optional<observe::SpaceWatch> space_watch_;
  observe::MountObserver observer_{world_, host_, link_, quota_watch_};
  std::optional<QuotaAnswers> quota_answers_;
  admin::Server admin_{world_, host_.admin_transport()};

  enum class Phase { mounted, flushing_mappings, unmounted, left };
  Phase phase_ = Phase::mounted;
  bool is_stop_asked_ = false, is_grace_over_ = false;
  bool has_synced_at_end_ = false;
  int demands_ = 0, demands_in_write_back_ = 0;     // calls of insist_on_stop()
  std::optional<std::uint64_t> losses_before_end_;  // MountStatus::losses_of_changes
  Event changed_{world_.executor};
  TaskScope tasks_;
};

}  // namespace plumeria::daemon
