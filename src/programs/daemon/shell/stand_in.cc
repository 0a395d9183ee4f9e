#include "programs/daemon/shell/stand_in.h"

#include <absl/container/flat_hash_set.h>
#include <absl/strings/str_cat.h>

#include <algorithm>
#include <csignal>
#include <memory>
#include <optional>

#include "node/fuse/cache/policy/inode_names.h"
#include "node/fuse/connection/thread_state.h"
#include "node/fuse/mounting/mount_table.h"
#include "node/fuse/timeouts.h"
#include "programs/access/local/journal_file.h"
#include "programs/access/local/sockets.h"
#include "runtime/base/coro/alarm.h"
#include "runtime/base/log/log.h"
#include "runtime/os/net/peer_user.h"
#include "runtime/os/process/detached_process.h"
#include "runtime/os/process/signals.h"

namespace plumeria::daemon::take_over {
namespace {

// The mount is given up at this many failures within `failure_period`. A request that is sent again
// to each successor may be what kills them.
constexpr std::size_t failures_max = 10;
constexpr Duration failure_period = 1min;
constexpr Duration attempt_pause = 1s;
constexpr Duration unmount_check_interval = 500ms;

class StandIn {
 public:
  StandIn(const Launch& launch, fuse::KeptConnection& kept, Offer offer)
      : unreachable_code_(launch.exit_code_of(Error(Errc::unavailable, ""))),
        kept_(kept),
        offer_(std::move(offer)) {}
  // A successor that is waiting for the store would otherwise stay until its timeout.
  ~StandIn() {
    if (command_ != nullptr && !is_handed_over_) command_->kill(SIGTERM);
  }

  // The executor goes on after this object, so no conversation may be left waiting.
  Task<Status> run() {
    const Status passed = co_await find_successor();
    listener_.reset();
    for (os::PacketSocket* socket : conversations_) socket->shut_down();
    while (!conversations_.empty()) co_await changed_.next();
    co_return is_handed_over_ ? Status() : passed;
  }

 private:
  Task<Status> find_successor() {
    signals_.watch(executor_, [this](int signal) {
      if (signal == SIGTERM) end(fail_because(Errc::interrupted, "the watchdog has got SIGTERM"));
    });
    count_failure();
    CO_TRY_STATUS(status_);
    CO_TRY_STATUS(co_await kept_.begin(offer_.device, !offer_.snapshot.empty(),
                                       std::bind_front(&StandIn::find_unsafe, this)));
    offer_.death->position = kept_.risks().position;
    offer_.death->open_files = kept_.open_files();
    // A successor that gets the offer abandons the dead lease, so this must follow the purge.
    listener_.emplace(executor_, access::take_over_socket(offer_.device.connection));
    CO_TRY_STATUS(listener_->listen(
        [this](os::PacketSocket socket) { tasks_.spawn(converse(std::move(socket))); }));
    Alarm next_look(executor_, [this] { changed_.notify_all(); });
    while (!is_handed_over_) {
      CO_TRY_STATUS(status_);
      CO_TRY(const std::string directory, find_directory());
      const bool has_successor = is_busy_ || (command_ != nullptr && !command_->has_ended());
      if (!has_successor && executor_.now() >= next_attempt_) start_successor(directory);
      next_look.set(executor_.now() + unmount_check_interval);
      co_await changed_.next();
    }
    co_return Status();
  }

  // The files of which the journal lacks changes.
  fuse::KeptConnection::Files find_unsafe(const mount::Risks& risks) const {
    const auto file = access::JournalFile::share(offer_.journal);
    if (offer_.syncs_close || !file) return std::nullopt;
    fs::Journal& journal = (*file)->journal();
    if (!journal.open({risks.uuid, risks.restore_version}) || journal.is_incomplete()) {
      return std::nullopt;
    }
    absl::flat_hash_set<fs::InodeNumber> files;
    for (const fs::JournalEntry& gap : journal.pending_gaps()) files.insert(gap.file().inode);
    return files;
  }

  void end(Status why) {
    status_ = std::move(why);
    changed_.notify_all();
  }

  void count_failure() {
    const TimePoint now = executor_.now();
    std::erase_if(offer_.failures, [now](TimePoint then) { return now - then > failure_period; });
    offer_.failures.push_back(now);
    if (offer_.failures.size() < failures_max) return;
    end(fail_because(Errc::io, absl::StrCat("its daemons have died or failed ", failures_max,
                                            " times within a minute")));
  }

  // The mount may have been moved. A path at which another mount covers it must not be used,
  // because the successor would take that one over.
  Result<std::string> find_directory() const {
    const std::uint32_t connection = offer_.device.connection;
    std::vector<std::string> places{offer_.directory};
    for (const fuse::MountEntry& one : fuse::mounts_of(connection)) places.push_back(one.directory);
    for (const std::string& place : places) {
      const std::optional<fuse::MountEntry> top = fuse::find_mount(place);
      // The number of a connection that has ended may be another mount's by now.
      if (top && top->connection == connection && fuse::is_device_connected(kept_.fd()))
        return place;
    }
    return fail_because(Errc::no_entry, "it has been unmounted, covered or aborted");
  }

  void start_successor(const std::string& directory) {
    has_offered_ = false;
    auto started = os::DetachedProcess::start(executor_, {"mount", "--take-over", directory}, {},
                                              std::bind_front(&StandIn::successor_ended, this));
    if (!started) return attempt_failed(started.error().message());
    command_ = *std::move(started);
  }

  void successor_ended(int exit_code) {
    if (is_handed_over_) return;
    // Without the offer it has not even tried to reach the store.
    if (exit_code != unreachable_code_ || !has_offered_) {
      return attempt_failed(
          absl::StrCat("`plumeria mount --take-over` has exited with ", exit_code));
    }
    next_attempt_ = executor_.now() + attempt_pause;
    log_warning("the store does not answer; calls wait, and another daemon is started");
  }

  void attempt_failed(const std::string& why) {
    next_attempt_ = executor_.now() + attempt_pause;
    log_error("no daemon has started: " + why);
    count_failure();
  }

  Task<void> converse(os::PacketSocket socket) {
    conversations_.insert(&socket);
    Status status = co_await admit(&socket);
    if (status) {
      is_busy_ = true;
      status = co_await pass_device(&socket);
      is_busy_ = is_handed_over_ = status.has_value();
      if (!status) kept_.resume();
    }
    if (!status) refuse(socket, status.error());
    conversations_.erase(&socket);
    changed_.notify_all();
  }

  Task<Status> admit(os::PacketSocket* socket) {
    CO_TRY(const os::LocalPeer peer, os::local_peer_of(socket->fd()));
    CO_TRY_STATUS(fuse::check_successor(static_cast<std::uint32_t>(peer.process), peer.user));
    offer_.death->age = executor_.now() - kept_.died_at();
    CO_TRY_STATUS(send(*socket, offer_));
    has_offered_ = true;
    CO_TRY_STATUS(expect<Hello>(co_await socket->receive(executor_, answer_timeout)));
    // The register has no dentries with the short timeout, so they must all have timed out.
    const Duration dentry_lifetime = fuse::cache_timeout_max + fuse::reply_timeout;
    if (offer_.snapshot.empty()) co_await sleep_until(executor_, kept_.died_at() + dentry_lifetime);
    if (is_busy_) co_return fail_because(Errc::busy, "another take-over is under way");
    co_return Status();
  }

  // The watchdog has no lease and no file locks, so it need not wait for anything after Go.
  Task<Status> pass_device(os::PacketSocket* socket) {
    State state{kept_.pause()};
    CO_TRY_STATUS(kept_.sync_loop().send(*socket, Loop::letter));
    state.mount.is_read_only = true;  // A successor with any rights is better than none.
    CO_TRY_STATUS(send(*socket, state, kept_.spill().fd()));
    CO_TRY_STATUS(expect<Ready>(co_await socket->receive(executor_, preparation_timeout)));
    CO_TRY_STATUS(send(*socket, Go(), kept_.fd()));
    log_info(absl::StrCat("another daemon has the mount; calls were paused for ",
                          (executor_.now() - kept_.died_at()) / 1ms, " ms"));
    Bye bye;
    for (const fuse::SavedName& name : state.names) {
      if (name.link.parent == fuse::no_inode) bye.missed_renames.push_back(name.link.inode);
    }
    (void)send(*socket, Freed());
    (void)send(*socket, bye);
    co_return Status();
  }

  const int unreachable_code_;
  fuse::KeptConnection& kept_;
  os::RealExecutor& executor_ = kept_.executor();
  Offer offer_;
  os::EndingSignals signals_;
  std::optional<os::PacketListener> listener_;
  absl::flat_hash_set<os::PacketSocket*> conversations_;
  std::unique_ptr<os::DetachedProcess> command_;  // It ends when its daemon is ready or has failed.
  TimePoint next_attempt_{};
  bool has_offered_ = false;  // since the start of `command_`
  bool is_busy_ = false;      // A successor is getting the state, or has got the device.
  bool is_handed_over_ = false;
  Status status_;  // An error ends the stand-in.
  Event changed_{executor_};
  TaskScope tasks_;
};

}  // namespace

Task<bool> stand_in(Launch* launch, fuse::KeptConnection* kept, Bytes offer, Death death) {
  launch->log_again();
  Offer own = codec::decode_sections<Offer>(offer).value();
  ++own.deaths;
  log_error(absl::StrCat("the daemon (process ", own.pid, ") has died, which is death ", own.deaths,
                         " of this mount; calls wait for another daemon"));
  own.pid = os::process_id();
  own.log = launch->log_for_another();
  own.death = std::move(death);
  StandIn watchdog(*launch, *kept, std::move(own));
  const Status passed = co_await watchdog.run();
  if (!passed) log_error("the mount is given up, and its calls fail: " + passed.error().message());
  co_return passed.has_value();
}

}  // namespace plumeria::daemon::take_over
