// A store's current instance of librados, and the calls that wait for it. The link replaces an
// instance that has stopped working, or is about to (docs/design/pool.md, "Replacing an instance").
//
// A call that a former instance does not answer is *abandoned*, and its caller repeats it. If it is
// a change it can still land, so the caller must first shut that instance out.
//
// Ownership  An instance lives until its last call has ended, which may be never.
// Threads    The executor's.
#pragma once

#include <deque>
#include <functional>
#include <limits>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "runtime/base/coro/alarm.h"
#include "runtime/os/net/transfer_meter.h"
#include "virtual_disk/store/rados/bridge.h"
#include "virtual_disk/store/rados/ceph_client.h"

namespace plumeria::stores {

class CephLink {
 public:
  static constexpr int abandoned = std::numeric_limits<int>::min();  // in place of a return code

  // `parent` is the link that has connected `client`, or null.
  CephLink(os::RealExecutor& executor, SharedClient client, const CephLink* parent,
           std::function<void()> on_replacement);
  ~CephLink();

  Bridge& bridge() { return bridge_; }
  const SharedClient& client() const { return client_; }

  // Bridge::submit() for a request of client() that concerns `object`. May yield `abandoned`.
  // `is_forced`: it is a change that goes through CephClient::pool_for_forcing().
  Future<int> submit(disk::ObjectName object, std::shared_ptr<void> owned,
                     absl::FunctionRef<int(librados::AioCompletion*)> start,
                     bool is_forced = false);
  // Runs `work`, which blocks, on a thread of its own, and again whenever it is abandoned.
  template <class Work, class T = std::invoke_result_t<Work&, CephClient&>>
  Task<T> run(Work work) {
    while (true) {
      const auto result = std::make_shared<std::optional<T>>();
      Future<int> done = start([work, result](CephClient& client) { *result = work(client); });
      const int code = co_await done;
      if (code != abandoned) co_return std::move(**result);
    }
  }

  // Counts a call as waiting until the promise is set, which the link may do with `abandoned`.
  Promise<int> add_call(disk::ObjectName object, bool is_forced = false);
  // Abandons the calls of former instances that have waited for at least `age`.
  void abandon_calls(Duration age);

  // See stores::awaited_daemons().
  std::string awaited_daemons() const;
  // Logs a problem that a person must solve, unless it is the one that was logged last.
  void complain(const std::string& problem);

 private:
  struct Call {
    Promise<int> promise;
    disk::ObjectName object;  // empty if it concerns no single one
    TimePoint began;
    bool is_forced = false;
  };
  // What the link has found out about the current instance.
  struct Findings {
    std::optional<TimePoint> asked_at;  // The monitors have not answered a question since then.
    bool is_overtaken = false;          // Meanwhile they have answered a new instance.
    std::string awaited;                // their last answer
    bool has_lost_change = false;       // An OSD has dropped one, and takes changes again.
    TimePoint next_question{}, next_trial{}, next_probe{};
    std::string complaint;
  };

  TimePoint now() const { return bridge_.executor().now(); }
  Future<int> start(std::function<void(CephClient&)> work);
  Duration longest_wait() const;
  void tick();
  void adapt_idle_timeout();
  void ask_monitors();
  void look_for_lost_change();
  Task<void> probe_behind(Call change);
  void examine();
  void consider(const Result<SharedClient>& fresh, std::string reason);

  Bridge bridge_;
  SharedClient client_;
  const std::shared_ptr<std::set<const CephLink*>> family_;  // those with the same first ancestor
  const std::function<void()> on_replacement_;
  std::deque<Call> calls_, former_calls_;  // oldest first; some may have ended
  Findings findings_;
  os::TransferMeter meter_;
  Duration expected_silence_{};  // of a connection that works; zero if no call is slow
  bool has_raised_timeout_ = false;
  bool is_examining_ = false;
  Alarm alarm_;
  TaskScope probes_;
};

}  // namespace plumeria::stores
