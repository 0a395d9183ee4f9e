#include "lock_service/library/client.h"

#include <absl/strings/str_cat.h>
#include <plumeria/lock.h>

#include <cerrno>
#include <utility>

#include "runtime/base/check.h"
#include "runtime/base/log/log.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::library {

using clerk::ProgramPin;
using lock::LockName;
using lock::Mode;
using os::Monitor;

namespace {

constexpr Duration try_timeout = 10s;  // for any answer at all
constexpr Duration leave_timeout = 2s;
constexpr Duration reconnect_pause_max = 400ms;
constexpr Duration join_pause_if_denied = 1s;  // such a join fails at once

clerk::ClerkOptions clerk_options(const std::string& label) {
  clerk::ClerkOptions options;
  options.label = label;
  options.has_log = false;
  // No linger: a program is told at once when its lock is revoked.
  options.linger_idle = options.linger_max = Duration::zero();
  return options;
}

std::vector<net::PeerId> connect_to_all(os::AsioTransport& transport,
                                        const std::vector<std::string>& addresses,
                                        std::uint64_t store_identity) {
  std::vector<net::PeerId> peers;
  for (const std::string& address : addresses) {
    peers.push_back(transport.connect_to_store(address, store_identity));
  }
  return peers;
}

int event_for(Mode keep) {
  return keep == Mode::none ? PLUMERIA_LOCK_REVOKE : PLUMERIA_LOCK_DOWNGRADE;
}

}  // namespace

// ---- One hold ----

Held::Held(std::shared_ptr<Client> client, ProgramPin pin, std::uint64_t term, Handler handler)
    : client_(std::move(client)), pin_(std::move(pin)), term_(term), handler_(std::move(handler)) {}

int Held::check() {
  const Monitor::Guard guard(client_->monitor_);
  if (!pin_ || !client_->is_of_now(term_)) return ESTALE;
  return pin_.holds() ? 0 : EAGAIN;
}

int Held::downgrade() {
  const Monitor::Guard guard(client_->monitor_);
  if (!pin_ || !client_->is_of_now(term_)) return ESTALE;
  clerk::weaken(client_->term_->clerk, pin_);
  return 0;
}

int Held::release() {
  if (is_released_.exchange(true)) return ESTALE;
  const Monitor::Guard guard(client_->monitor_);
  const bool is_ours = client_->is_of_now(term_);
  if (handler_) client_->unlink(*this);
  pin_.drop();
  return is_ours ? 0 : ESTALE;
}

// ---- Threads ----

Client::~Client() {
  end_threads();
  // No thread runs any more. Waiting coroutines are destroyed before the things that they use.
  if (term_) term_->clerk.abandon_calls();
}

void Client::end_threads() {
  monitor_.stop();
  callbacks_.stop();
}

// ---- Leases ----

Client::Term::Term(Client& client, std::uint64_t term)
    : number(term),
      transport(client.loop_, client.random_,
                {.retry_max = reconnect_pause_max, .tls = client.options_.tls}),
      guarded(client.monitor_, transport),
      servers(guarded, connect_to_all(transport, client.addresses_, client.store_identity_),
              lock::MachineId{os::network_stack_id()}),
      clerk(World{client.loop_, client.random_, client.monitor_}, servers, servers.coordinator(),
            clerk_options(client.options_.label)) {
  clerk.set_handler(&client);
}

int Client::open() {
  callbacks_.start();
  monitor_.start();
  int error = 0;
  monitor_.run_and_wait(
      [&](Monitor::Done done) { monitor_.post([&, done] { scope_.spawn(begin(&error, done)); }); });
  if (error != 0) end_threads();
  return error;
}

Task<void> Client::begin(int* error, std::function<void()> done) {
  auto term = std::make_unique<Term>(*this, ++last_term_);
  Task<Result<clerk::JoinResult>> joining = term->clerk.join(options_.timeout);
  const Result<clerk::JoinResult> joined = co_await joining;
  // Even if the join failed, the term lives as long as the client, because its clerk is still on
  // the call stack.
  term_ = std::move(term);
  store_identity_ = term_->transport.identity_of(term_->servers.present());
  if (!joined) {
    log_warning(joined.error().message());
    const bool is_foreign =
        term_->transport.contact(term_->servers.present()) == os::AsioTransport::Contact::foreign;
    *error = is_foreign ? EPROTO : ETIMEDOUT;
  }
  changed_.notify_all();
  done();
}

// Begins a new term after the lease was lost. Destroys the old clerk once no coroutine is inside
// it, then retries the join as long as it takes.
Task<void> Client::begin_again(std::unique_ptr<Term> lost) {
  while (lost->users > 0) co_await changed_.next();
  Task<void> settling = lost->clerk.wait_for_handler();
  co_await settling;
  while (!is_closing_) {
    auto term = std::make_unique<Term>(*this, ++last_term_);
    Task<Result<clerk::JoinResult>> joining = term->clerk.join(options_.timeout);
    const Result<clerk::JoinResult> joined = co_await joining;
    if (joined && !is_closing_) {
      term_ = std::move(term);
      break;
    }
    // Destroy the term later, because one of its own calls has resumed this coroutine.
    loop_.post([this, gone = std::shared_ptr<Term>(std::move(term))]() mutable {
      const Monitor::Guard guard(monitor_);
      gone.reset();
    });
    if (!joined && joined.error().code == Errc::not_permitted) {
      co_await sleep_until(monitor_, loop_.now() + join_pause_if_denied);
    }
  }
  loop_.post([this, gone = std::shared_ptr<Term>(std::move(lost))]() mutable {
    const Monitor::Guard guard(monitor_);
    gone.reset();
  });
  changed_.notify_all();
}

int Client::close() {
  if (callbacks_.is_this_thread()) return EDEADLK;
  monitor_.run_and_wait([&](Monitor::Done done) {
    is_closing_ = true;
    for (const auto& [number, call] : std::exchange(calls_, {})) {
      calls_.emplace(number, call);
      cancel_under_monitor(*call, ECANCELED);
    }
    monitor_.post([&, done] { scope_.spawn(end(done)); });
  });
  end_threads();
  return 0;
}

Task<void> Client::end(std::function<void()> done) {
  while (!calls_.empty()) co_await changed_.next();
  if (term_ != nullptr) {
    struct Leave {
      static Task<void> run(clerk::Clerk* clerk, bool* left, Event* changed) {
        Task<Status> leaving = clerk->leave();
        const Status status = co_await leaving;
        (void)status;
        *left = true;
        changed->notify_all();
      }
    };
    bool left = false, late = false;
    bool* const is_late = &late;
    scope_.spawn(Leave::run(&term_->clerk, &left, &changed_));
    const TimerId timer = monitor_.at(loop_.now() + leave_timeout, [this, is_late] {
      *is_late = true;
      changed_.notify_all();
    });
    while (!left && !late) co_await changed_.next();
    monitor_.cancel(timer);
  }
  done();
}

// ---- Calls ----

std::shared_ptr<Held> Client::make_held(ProgramPin pin, Handler handler) {
  const LockName name = pin.name();
  const Mode mode = pin.whole.mode();
  auto held =
      std::make_shared<Held>(shared_from_this(), std::move(pin), term_->number, std::move(handler));
  if (!held->handler_) return held;
  Held*& first = listening_[name];
  held->next_ = first;
  if (first != nullptr) first->previous_ = held.get();
  first = held.get();
  if (held->pin_.part) {
    held->pin_.part.when_wanted([this, &told = *held](Mode keep) { tell(told, event_for(keep)); });
    return held;
  }
  // The revoke may have come before the lock.
  const auto wanted = wanted_.find(name);
  if (wanted != wanted_.end() && !lock::covers(wanted->second, mode)) {
    tell(*held, event_for(wanted->second));
  }
  return held;
}

void Client::unlink(Held& held) {
  if (held.next_ != nullptr) held.next_->previous_ = held.previous_;
  if (held.previous_ != nullptr) {
    held.previous_->next_ = held.next_;
  } else {
    const auto at = listening_.find(held.pin_.name());
    if (at == listening_.end() || at->second != &held) return;  // It was lost before.
    at->second = held.next_;
    if (held.next_ == nullptr) listening_.erase(at);
  }
  held.next_ = held.previous_ = nullptr;
}

std::shared_ptr<Held> Client::acquire_now(const Request& request) {
  const LockName name = lock::lock_of(request.name);
  const Monitor::Guard guard(monitor_);
  if (term_ == nullptr || is_closing_) return nullptr;
  std::optional<ProgramPin> pin =
      clerk::pin_if_kept(term_->clerk, {name, request.mode, request.range});
  return pin ? make_held(std::move(*pin), request.handler) : nullptr;
}

std::uint64_t Client::acquire(Request request, Done done) {
  auto call = std::make_shared<Call>();
  call->request = std::move(request);
  call->done = std::move(done);
  const Monitor::Guard guard(monitor_);
  call->number = ++last_call_;
  calls_.emplace(call->number, call);
  if (is_closing_) call->ended = ECANCELED;
  if (call->request.timeout_ms != PLUMERIA_LOCK_FOR_EVER) {
    const Duration timeout = call->request.timeout_ms == PLUMERIA_LOCK_TRY
                                 ? try_timeout
                                 : std::chrono::milliseconds(call->request.timeout_ms);
    call->deadline = monitor_.at(loop_.now() + timeout, [this, raw_call = call.get()] {
      raw_call->deadline = TimerId::none;
      cancel_under_monitor(*raw_call, ETIMEDOUT);
    });
  }
  monitor_.post([this, call] { scope_.spawn(serve(call)); });
  return call->number;
}

void Client::cancel(std::uint64_t number, int error) {
  const Monitor::Guard guard(monitor_);
  const auto call = calls_.find(number);
  if (call != calls_.end()) cancel_under_monitor(*call->second, error);
}

void Client::cancel_under_monitor(Call& call, int error) {
  if (call.ended != 0) return;
  call.ended = error;
  if (term_ != nullptr) term_->clerk.cancel(call.number);
  changed_.notify_all();
}

Task<void> Client::serve(std::shared_ptr<Call> call) {
  const bool is_try = call->request.timeout_ms == PLUMERIA_LOCK_TRY;
  for (;;) {
    while (term_ == nullptr && call->ended == 0) co_await changed_.next();
    if (call->ended != 0) break;
    Term* const term = term_.get();
    ++term->users;
    const LockName name = term->clerk.program_lock(call->request.name);
    Task<Result<ProgramPin>> asking = clerk::pin_for_program(
        term->clerk, {name, call->request.mode, call->request.range}, is_try, call->number);
    Result<ProgramPin> pin = co_await asking;
    --term->users;
    if (term != term_.get()) {  // It was lost meanwhile, whatever the answer was.
      if (pin) pin->drop();
      changed_.notify_all();
      continue;
    }
    if (pin) {
      answer(*call, 0, make_held(std::move(*pin), std::move(call->request.handler)));
      co_return;
    }
    if (pin.error().code == Errc::again) call->ended = EBUSY;
    if (pin.error().code == Errc::shut_down) call->ended = ECANCELED;
    if (pin.error().code == Errc::read_only) call->ended = EROFS;
    if (pin.error().code == Errc::no_lock) call->ended = ENOLCK;
  }
  answer(*call, call->ended, nullptr);
}

void Client::answer(Call& call, int error, std::shared_ptr<Held> held) {
  monitor_.cancel(call.deadline);
  call.done(error, std::move(held));
  calls_.erase(call.number);
  changed_.notify_all();
}

// ---- Calls from the clerk ----

void Client::tell(Held& held, int event) {
  // A hold that is being destroyed gets no more events.
  std::shared_ptr<Held> alive = held.weak_from_this().lock();
  if (alive == nullptr) return;
  call_back([alive = std::move(alive), event] {
    if (!alive->is_released_) alive->handler_(*alive, event);
  });
}

void Client::tell_all(int event) {
  for (const auto& [name, first] : listening_) {
    for (Held* held = first; held != nullptr; held = held->next_) tell(*held, event);
  }
}

void Client::revoke_begins(LockName name, Mode keep) {
  wanted_[name] = keep;
  const auto first = listening_.find(name);
  if (first == listening_.end()) return;
  for (Held* held = first->second; held != nullptr; held = held->next_) {
    if (!lock::covers(keep, held->pin_.whole.mode())) tell(*held, event_for(keep));
  }
}

Task<void> Client::suspended(TimePoint) {
  tell_all(PLUMERIA_LOCK_SUSPENDED);
  co_return;
}

void Client::resumed() { tell_all(PLUMERIA_LOCK_RESUMED); }

void Client::lost(std::string_view) {
  tell_all(PLUMERIA_LOCK_LOST);
  for (const auto& [name, first] : std::exchange(listening_, {})) {
    for (Held* held = first; held != nullptr;) {
      held->previous_ = nullptr;
      held = std::exchange(held->next_, nullptr);
    }
  }
  wanted_.clear();
  if (term_ != nullptr) scope_.spawn(begin_again(std::move(term_)));
}

}  // namespace plumeria::library
