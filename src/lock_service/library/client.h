// The implementation of include/plumeria/lock.h: a program's client of the lock service.
//
// A *call* is an acquisition that has to wait. A *term* is the time under one lease. When the lease
// is lost, a new term begins with a new clerk and connection. Held locks are lost, and waiting
// calls ask again.
//
// Ownership   Handles (Held) may outlive the client, and then hold nothing.
// Threads     The clerk is under a monitor (os/loop/monitor.h), so a lock that the program already
//             has is acquired and released on the caller's thread. Coroutines on the loop's thread
//             serve the calls. A second thread runs the program's callbacks, so that slow callbacks
//             do not delay the renewal of the lease.
// Errors      errno values, as lock.h lists them.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/flat_hash_map.h>

#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "lock_service/clerk/clerk.h"
#include "lock_service/clerk/program_pin.h"
#include "lock_service/clerk/servers/coordinator_list.h"
#include "runtime/base/coro/async.h"
#include "runtime/os/loop/library_threads.h"
#include "runtime/os/loop/monitor.h"
#include "runtime/os/loop/real_world.h"
#include "runtime/os/net/asio_transport.h"
#include "schema/lock/program_name.h"

namespace plumeria::library {

class Client;
class Held;

// Receives the events of a held lock, on the client's callback thread.
using Handler = std::function<void(Held& held, int event)>;

struct Request {
  lock::ProgramName name;
  lock::Mode mode = lock::Mode::exclusive;
  std::optional<lock::Range> range;  // none: the lock as a whole
  int timeout_ms = 0;                // as in lock.h
  Handler handler;                   // or none
};

// One hold on one lock. The client creates it, and it stays valid after the release.
class Held : public std::enable_shared_from_this<Held> {
 public:
  Held(std::shared_ptr<Client> client, clerk::ProgramPin pin, std::uint64_t term, Handler handler);
  ~Held() { (void)release(); }

  std::uint64_t fence() const { return pin_.fence; }
  // These return 0, or ESTALE if the lock is released or lost, or the client is closed. check()
  // returns EAGAIN while the clerk is suspended.
  int check();
  int downgrade();
  int release();

 private:
  friend class Client;
  const std::shared_ptr<Client> client_;
  // The monitor guards the pin and the links.
  clerk::ProgramPin pin_;
  Held *next_ = nullptr, *previous_ = nullptr;  // list of the holds that have a handler
  const std::uint64_t term_;
  const Handler handler_;
  std::atomic<bool> is_released_ = false;
};

class Client final : public clerk::RevokeHandler, public std::enable_shared_from_this<Client> {
 public:
  struct Options {
    std::string label;
    Duration timeout = 10s;  // for the first answer
    std::shared_ptr<const os::TlsIdentity> tls;
  };
  // One of `addresses` is the coordinator's at any time. Requires: there is at least one.
  Client(std::vector<std::string> addresses, Options options)
      : addresses_(std::move(addresses)), options_(std::move(options)) {}
  ~Client() override;

  // Gets the first lease. Returns 0 or an errno value. After an error the client may only be
  // destroyed.
  int open();
  // Ends all waiting calls with ECANCELED, gives the lease up, and stops the threads. Returns
  // EDEADLK, and does nothing, if it is called from a callback.
  int close();

  // Returns the lock at once, on this thread, or null if it must be requested with acquire().
  std::shared_ptr<Held> acquire_now(const Request& request);
  // acquire() calls `done` exactly once, on the loop's thread and under the monitor, so `done` must
  // only hand the result over. It returns a number for cancel().
  using Done = std::function<void(int error, std::shared_ptr<Held> held)>;
  std::uint64_t acquire(Request request, Done done);
  // Makes the call end soon, with `error` or with the lock if that came first.
  void cancel(std::uint64_t call, int error);
  // Runs `callback` on the callback thread, after all earlier callbacks.
  void call_back(std::function<void()> callback) { callbacks_.post(std::move(callback)); }

 private:
  friend class Held;
  // The clerk and the connection of one lease.
  struct Term {
    Term(Client& client, std::uint64_t number);
    const std::uint64_t number;
    os::AsioTransport transport;
    os::GuardedTransport guarded;
    clerk::CoordinatorList servers;
    clerk::Clerk clerk;
    int users = 0;  // coroutines that wait in it
  };
  struct Call {
    std::uint64_t number = 0;
    Request request;
    Done done;
    int ended = 0;  // the error with which it was cancelled
    TimerId deadline{};
  };

  Task<void> begin(int* error, std::function<void()> done);
  Task<void> begin_again(std::unique_ptr<Term> lost);
  Task<void> end(std::function<void()> done);
  Task<void> serve(std::shared_ptr<Call> call);
  void answer(Call& call, int error, std::shared_ptr<Held> held);
  std::shared_ptr<Held> make_held(clerk::ProgramPin pin, Handler handler);
  void cancel_under_monitor(Call& call, int error);
  void tell(Held& held, int event);
  void tell_all(int event);
  void unlink(Held& held);
  // Whether what was acquired in that term may still be held.
  bool is_of_now(std::uint64_t term) const {
    return term_ != nullptr && term_->number == term && !is_closing_;
  }
  void end_threads();

  void revoke_begins(lock::LockName name, lock::Mode keep) override;
  Task<void> prepare_release(lock::LockName, lock::Mode) override { co_return; }
  void revoke_ended(lock::LockName name, lock::Mode) override { wanted_.erase(name); }
  // The clerk itself knows whether it is in use.
  bool may_take(lock::LockName) override { return true; }
  Task<void> suspended(TimePoint deadline) override;
  void resumed() override;
  void lost(std::string_view reason) override;

  const std::vector<std::string> addresses_;
  const Options options_;
  os::RealExecutor loop_;
  os::RealRandom random_;
  os::Monitor monitor_{loop_};
  // Under the monitor:
  std::unique_ptr<Term> term_;  // null before the first lease, and between two
  std::uint64_t last_term_ = 0, last_call_ = 0;
  std::uint64_t store_identity_ = 0;  // of the first lease; later ones are of the same store
  bool is_closing_ = false;
  Event changed_{monitor_};
  absl::btree_map<std::uint64_t, std::shared_ptr<Call>> calls_;
  absl::flat_hash_map<lock::LockName, Held*> listening_;    // the first of each name
  absl::flat_hash_map<lock::LockName, lock::Mode> wanted_;  // being revoked: what may be kept
  TaskScope scope_;

  os::CallbackThread callbacks_;
};

}  // namespace plumeria::library
