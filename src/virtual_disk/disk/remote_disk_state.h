// The state of RemoteDisk, private to its two source files. remote_disk.h has the contract.
#pragma once

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <deque>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "runtime/base/coro/async.h"
#include "virtual_disk/disk/remote_disk.h"
#include "virtual_disk/disk/retained.h"
#include "virtual_disk/disk/wire.h"

namespace plumeria::disk {

struct RemoteDisk::State {
  using Reply = wire::Reply;
  using Request = wire::Request;

  struct Answer {
    Reply reply;
    Bytes payload;
    std::uint64_t incarnation = 0;
  };
  enum class Phase {
    disconnected,
    opening,    // asked for a session
    replaying,  // resending retained changes to a new incarnation; other requests wait
    ready,
  };
  // A request that is not answered yet.
  struct Call {
    std::uint64_t order = 0;  // grows with each call to the RemoteDisk
    Request request;
    SharedBytes payload;
    std::optional<Promise<Answer>> promise;  // empty: a replay
    TimePoint began{};
    TimePoint sent{};            // when it was last sent in this session
    Duration timeout{};          // until it is sent again
    std::uint32_t sessions = 0;  // number of sessions in which it was sent
    std::uint64_t covers = 0;    // a flush: Retained::last_acknowledgement() when it was sent
  };

  State(World w, net::Transport& t, std::string a, Options o)
      : world(w),
        transport(t),
        address(std::move(a)),
        options(o),
        window(w.executor, std::max(o.window, std::size_t{2} * transfer_max)) {}

  // Calls.
  static bool is_kept(const Request& request);  // whether it is retained until a flush
  Task<Answer> call(Request request, SharedBytes payload);
  Task<Answer> call(Request request) { return call(std::move(request), SharedBytes()); }
  Task<Status> change(Request request, SharedBytes payload);
  Task<Status> flush(std::vector<Segment> segments);  // none: all
  Task<Result<std::uint64_t>> make_durable(Request flushing, SharedBytes payload);
  Task<void> flush_in_background();
  Task<Result<std::uint64_t>> update_register(Request request, SharedBytes value);
  Task<Result<Bytes>> read(Request request);
  Task<Result<std::optional<Extent>>> next_extent(Request request);
  Task<Result<std::vector<Segment>>> list_segments(Request request);
  Task<Result<Register>> read_register(Request request);
  Task<Result<std::vector<Snapshot>>> list_snapshots();
  Task<Result<SnapshotId>> create_snapshot(Request request);
  Task<Status> delete_snapshot(Request request);
  Error unreadable() const { return Error{Errc::corrupt, absl::StrCat("answer of ", address)}; }

  // Sessions (remote_disk_session.cc).
  void connection(bool connected);
  void ask_for_session();
  void send_open();
  void opened(const wire::Opened& message);
  void continue_session();
  void start_replay();
  void pump_replay();
  bool may_replay(const Retained::Change& change) const;
  void replay_answered(const Call& call, const Reply& reply);
  void become_ready();
  void end_after_rollback();
  Answer rollback_answer() const;
  Answer revocation_answer() const;

  // Messages (remote_disk_session.cc).
  void receive(ByteView message, Bytes payload);
  void answered(Reply reply, Bytes payload);
  void send_first_time(Call& call);
  void send_or_withhold(Call& call);
  void transmit(Call& call);
  void tick();
  void arm_timer();
  void watch_silence();
  void send_probe();
  void fail_expired_calls();

  const World world;
  net::Transport& transport;
  const std::string address;
  Options options;
  net::PeerId server{};

  Phase phase = Phase::disconnected;
  wire::SessionId session;
  lock::SeenPosition seen;
  std::uint64_t connection_incarnation = 0;  // of `seen`, when the server last accepted or opened
  std::uint64_t nonce = 0;
  TimePoint asked{};
  Duration ask_timeout{};
  std::uint64_t last_number = 0;  // of this session
  std::uint64_t answers = 0;      // replies, and confirmations of a session that was open already
  TimePoint last_reply{};
  int silent_ticks = 0;  // since the server's last message, while something has waited for one
  int replacements = 0;  // of a silent connection, since nothing waited last
  TimePoint answered_up_to{};  // the latest Call::sent of those that were answered

  std::uint64_t last_order = 0;
  std::map<std::uint64_t, Call> calls;        // by order, unanswered
  std::map<std::uint64_t, Call> replays;      // by order, those under way
  std::map<std::uint64_t, Call*> under_way;   // by number in this session
  std::deque<std::uint64_t> replays_to_send;  // orders
  std::size_t replay_bytes = 0;               // under way

  Retained retained;
  std::map<LeaseNumber, Error> losses;  // acknowledged changes that a restarted server refused
  Semaphore window;
  bool flushing_in_background = false;
  std::optional<Error> background_flush_error;
  Event retained_shrunk{world.executor};
  Event ready_again{world.executor};
  Event call_ended{world.executor};
  TimerId timer{};
  bool timer_armed = false;
  Counters counters;
  TaskScope scope;
};

}  // namespace plumeria::disk
