// A program's part in the lock service: what lies behind include/plumeria/lock.h.
//
// One clerk under a monitor (os/loop/monitor.h), so that a lock that this program has already is
// acquired and released on the caller's own thread. What has to wait is a *call*, served by a
// coroutine on the loop's thread; a second thread runs the program's callbacks, so that they can
// take their time while the lease is renewed.
//
// When the lease is lost its clerk, with its connection, is replaced by a new one (a new *term*):
// what was held is lost, what waits asks again.
//
// Ownership   Handles (Held) may outlive the client; they hold nothing then.
// Errors      Numbers of errno.h, as that header says.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/flat_hash_map.h>

#include <atomic>
#include <functional>
#include <memory>
#include <string>

#include "base/async.h"
#include "clerk/clerk.h"
#include "clerk/program_pin.h"
#include "lock/program_name.h"
#include "os/loop/library_threads.h"
#include "os/loop/monitor.h"
#include "os/loop/real_world.h"
#include "os/net/asio_transport.h"

namespace plumeria::library {

class Client;
class Held;

// Told what happens to a lock that is held, on the client's thread for callbacks.
using Handler = std::function<void(Held& held, int event)>;

struct Request {
  lock::ProgramName name;
  lock::Mode mode = lock::Mode::exclusive;
  std::optional<lock::Range> range;  // none: the lock as a whole
  int timeout_ms = 0;                // as in lock.h
  Handler handler;                   // or none
};

// One hold on one lock, also after its end. Made by the client.
class Held : public std::enable_shared_from_this<Held> {
 public:
  Held(std::shared_ptr<Client> client, clerk::ProgramPin pin, std::uint64_t term, Handler handler);
  ~Held() { (void)release(); }

  std::uint64_t fence() const { return pin_.fence; }
  int check();
  int downgrade();
  int release();

 private:
  friend class Client;
  const std::shared_ptr<Client> client_;
  clerk::ProgramPin pin_;                       // this and the links under the monitor
  Held *next_ = nullptr, *previous_ = nullptr;  // of those who listen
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
  Client(std::string address, Options options)
      : address_(std::move(address)), options_(std::move(options)) {}
  ~Client() override;

  // Gets the first lease; the client is only to be destroyed after an error.
  int open();
  int close();

  // The lock at once, on this thread, or nothing: then it has to be asked for.
  std::shared_ptr<Held> acquire_now(const Request& request);
  // Answers exactly once, on the loop's thread under the monitor: `done` hands over and returns.
  // The number that is returned is for cancel().
  using Done = std::function<void(int error, std::shared_ptr<Held> held)>;
  std::uint64_t acquire(Request request, Done done);
  // The answer comes soon: `error`, or a lock that was quicker.
  void cancel(std::uint64_t call, int error);
  // Runs this on the thread for callbacks, after all that was given before.
  void call_back(std::function<void()> callback) { callbacks_.post(std::move(callback)); }

 private:
  friend class Held;
  // From one lease to the next.
  struct Term {
    Term(Client& client, std::uint64_t number);
    const std::uint64_t number;
    os::AsioTransport transport;
    os::GuardedTransport guarded;
    const net::PeerId coordinator;
    clerk::Clerk clerk;
    int users = 0;  // coroutines that wait in it
  };
  struct Call {
    std::uint64_t number = 0;
    Request request;
    Done done;
    int ended = 0;  // why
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

  const std::string address_;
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
