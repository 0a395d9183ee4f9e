#include "programs/access/asker.h"

#include "programs/access/served/contact.h"
#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/log/muted_log.h"

namespace plumeria::access {
namespace {

class RealInquiry final : public admin::Inquiry {
 public:
  RealInquiry(std::string store, std::function<Result<Approach>()> find,
              std::function<Error(const Error&)> explain)
      : store_(std::move(store)), find_(std::move(find)), explain_(std::move(explain)) {}

  std::string store() const override { return store_; }
  Result<admin::Whereabouts> find_coordinator() override {
    asker_.reset();
    TRY(const Approach found, find_());
    asker_.emplace(found.tls);
    return found.whereabouts;
  }
  Error explain_silence(Error error) const override { return explain_ ? explain_(error) : error; }
  Result<std::string> exchange(const std::string& address, admin::Request request,
                               Duration timeout) override {
    return asker_->exchange(address, std::move(request), timeout);
  }
  TimePoint now() const override { return timer_.now(); }
  void pause(Duration duration) override {
    timer_.run_until_done(sleep_until(timer_, now() + duration));
  }

 private:
  const std::string store_;
  const std::function<Result<Approach>()> find_;
  const std::function<Error(const Error&)> explain_;
  os::RealExecutor timer_;
  std::optional<Asker> asker_;
};

}  // namespace

Asker::Asker(Tls tls)
    : transport_(executor_, random_, {.tls = std::move(tls)}),
      client_({executor_, random_, executor_}, transport_,
              {.no_answer = std::bind_front(&Asker::no_answer, this)}) {}

Result<std::string> Asker::exchange(const std::string& address, admin::Request request,
                                    Duration timeout) {
  const MutedLog muted;
  deadline_ = executor_.now() + timeout;
  if (is_socket_address(address) && probed_.insert(address).second) {
    TRY_STATUS(os::probe_socket(socket_path_of(address)));  // Fails without a wait.
  }
  Task<Result<std::string>> asking = client_.exchange(address, std::move(request), timeout);
  return meanwhile_ ? run_with_pauses(std::move(asking))
                    : executor_.run_until_done(std::move(asking));
}

Result<std::string> Asker::run_with_pauses(Task<Result<std::string>> asking) {
  struct Wait {
    Task<void> keep(Task<Result<std::string>> task) {
      answer = co_await task;
      woken.notify_all();
    }
    Task<void> next() {
      if (!answer) co_await woken.next();
    }
    Event woken;
    std::optional<Result<std::string>> answer = {};
  } wait{Event(executor_)};
  Alarm pause(executor_, [&wait] { wait.woken.notify_all(); });
  TaskScope scope;
  scope.spawn(wait.keep(std::move(asking)));
  for (;; meanwhile_()) {
    pause.set(executor_.now() + interval_);
    executor_.run_until_done(wait.next());
    if (wait.answer) return *std::move(wait.answer);
  }
}

Status Asker::await_end(const std::string& address) {
  const MutedLog muted;
  TRY_STATUS(executor_.run_until_done(client_.next_answer(address, deadline_ - executor_.now())));
  return {};
}

Error Asker::no_answer(const std::string& address, net::PeerId peer) {
  const os::AsioTransport::Failure failure = transport_.last_failure(peer);
  has_met_other_version_ = failure.cause == os::AsioTransport::Failure::Cause::version;
  Error error = unreachable_at(address, failure);
  // A local daemon of another version must not be reported as silent or dead.
  if (has_met_other_version_ && is_socket_address(address)) error.code = Errc::version;
  return error;
}

std::unique_ptr<admin::Inquiry> make_inquiry(std::string store,
                                             std::function<Result<Approach>()> find,
                                             std::function<Error(const Error&)> explain_silence) {
  return std::make_unique<RealInquiry>(std::move(store), std::move(find),
                                       std::move(explain_silence));
}

}  // namespace plumeria::access
