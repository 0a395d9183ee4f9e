// The functions of include/plumeria/lock.h, implemented with Client.
#include <absl/strings/str_split.h>
#include <plumeria/lock.h>

#include <atomic>
#include <cerrno>
#include <cstdlib>
#include <string>
#include <vector>

#include "lock_service/library/client.h"
#include "runtime/base/log/log.h"
#include "runtime/os/loop/library_threads.h"
#include "runtime/os/process/this_process.h"

using plumeria::library::Client;
using plumeria::library::Held;
using plumeria::library::Request;
using plumeria::os::fork_depth;

struct plumeria_lock_client {
  std::shared_ptr<Client> client;
  int forks = 0;  // the process's fork count when the client was opened
};

struct plumeria_lock_stop {
  plumeria::os::Bell bell;
};

// A handle is a Held with one more owner, which saves an allocation.
struct plumeria_lock {
  std::shared_ptr<Held> held;
  int forks = 0;
};

namespace plumeria::library {
namespace {

constexpr const char* default_table = "default";

// A path may contain commas, so only addresses of hosts can be listed.
std::vector<std::string> addresses_in(const std::string& store) {
  if (store.starts_with("unix:")) return {store};
  return absl::StrSplit(store, ',');
}

std::atomic<void (*)(const char*)> log_line_of_program = nullptr;

void log_to_program(Severity severity, std::string_view text) {
  void (*const line)(const char*) = log_line_of_program;
  if (line != nullptr && severity >= Severity::info) line(std::string(text).c_str());
}

void prepare_process() {
  static const bool done = [] {
    set_log_sink(log_to_program);
    return true;
  }();
  (void)done;
}

// What the program gave with a request; its `forget` is called when the last copy goes.
struct Context {
  explicit Context(const plumeria_lock_request& from)
      : handler(from.handler), context(from.context), forget(from.forget) {}
  ~Context() {
    if (forget != nullptr) forget(context);
  }
  Context(const Context&) = delete;
  Context& operator=(const Context&) = delete;

  const plumeria_lock_handler handler;
  void* const context;
  void (*const forget)(void* context);
};

// Returns 0 or an errno value.
int read_request(const plumeria_lock_request& from, const std::shared_ptr<Context>& context,
                 Request& to) {
  if (from.name == nullptr) return EINVAL;
  if (from.mode != PLUMERIA_LOCK_EXCLUSIVE && from.mode != PLUMERIA_LOCK_SHARED) return EINVAL;
  if (from.timeout_ms < PLUMERIA_LOCK_TRY) return EINVAL;
  to.name.name = from.name;
  to.name.table = from.table != nullptr ? from.table : default_table;
  if (!lock::is_valid(to.name)) return EINVAL;
  if (from.mode == PLUMERIA_LOCK_SHARED) to.mode = lock::Mode::shared;
  if (from.offset != 0 || from.length != 0) {
    to.range = {from.offset, from.length == 0 ? lock::last_byte : from.offset + (from.length - 1)};
    if (to.range->last < to.range->first) return EINVAL;
  }
  to.timeout_ms = from.timeout_ms;
  if (from.handler == nullptr) return 0;
  to.handler = [context](Held& held, int event) {
    plumeria_lock handle{held.shared_from_this(), fork_depth()};
    context->handler(context->context, &handle, event);
  };
  return 0;
}

plumeria_lock* handle_of(std::shared_ptr<Held> held) {
  return held ? new plumeria_lock{std::move(held), fork_depth()} : nullptr;
}

int wait_for_lock(Client& client, Request request, const plumeria_lock_stop* stop,
                  std::shared_ptr<Held>& held) {
  os::Bell answered;
  if (!answered.works()) return errno;
  int result = 0;
  const std::uint64_t call =
      client.acquire(std::move(request), [&](int error, std::shared_ptr<Held> answer) {
        result = error;
        held = std::move(answer);
        answered.ring();
      });
  const int why = answered.wait(stop != nullptr ? &stop->bell : nullptr);
  if (why != 0) client.cancel(call, why);
  answered.take();
  return result;
}

}  // namespace
}  // namespace plumeria::library

using namespace plumeria::library;  // NOLINT: the functions below have C's names

int plumeria_lock_open(plumeria_lock_client** client, const char* store,
                       const plumeria_lock_options* options) {
  prepare_process();
  *client = nullptr;
  if (store == nullptr) store = std::getenv("PLUMERIA_STORE");
  if (store == nullptr) return EINVAL;
  std::vector<std::string> addresses = addresses_in(store);
  for (std::string& address : addresses) {
    // The client connects again later, when the program may have changed its directory.
    const auto absolute = plumeria::os::absolute_address(address);
    if (!absolute) return EINVAL;
    address = *absolute;
  }
  Client::Options ours;
  ours.label = plumeria::os::process_label();
  if (options != nullptr && options->label != nullptr) ours.label = options->label;
  if (options != nullptr && options->timeout_ms < 0) return EINVAL;
  if (options != nullptr && options->timeout_ms > 0) {
    ours.timeout = std::chrono::milliseconds(options->timeout_ms);
  }
  const char* directory = options != nullptr ? options->tls : nullptr;
  if (directory == nullptr) directory = std::getenv("PLUMERIA_TLS");
  if (directory != nullptr && *directory != '\0') {
    auto identity = plumeria::os::TlsIdentity::load(directory);
    if (!identity) return EINVAL;
    ours.tls = *std::move(identity);
  }
  auto made = std::make_shared<Client>(std::move(addresses), std::move(ours));
  const int error = made->open();
  if (error == 0) *client = new plumeria_lock_client{std::move(made), fork_depth()};
  return error;
}

int plumeria_lock_close(plumeria_lock_client* client) {
  if (client == nullptr) return 0;
  if (client->forks != fork_depth()) return EPERM;
  const int error = client->client->close();
  if (error == 0) delete client;
  return error;
}

int plumeria_lock_acquire(plumeria_lock_client* client, const plumeria_lock_request* request,
                          plumeria_lock** lock) {
  *lock = nullptr;
  const auto context = std::make_shared<Context>(*request);
  if (client->forks != fork_depth()) return EPERM;
  const std::shared_ptr<Client> ours = client->client;  // It may be closed while we wait.
  Request wanted;
  if (const int error = read_request(*request, context, wanted); error != 0) return error;
  std::shared_ptr<Held> held = ours->acquire_now(wanted);
  int error = 0;
  if (!held) error = wait_for_lock(*ours, std::move(wanted), request->stop, held);
  *lock = handle_of(std::move(held));
  return error;
}

int plumeria_lock_acquire_later(plumeria_lock_client* client, const plumeria_lock_request* request,
                                plumeria_lock_acquired acquired) {
  auto context = std::make_shared<Context>(*request);
  if (client->forks != fork_depth()) return EPERM;
  Request wanted;
  if (const int error = read_request(*request, context, wanted); error != 0) return error;
  Client* const ours = client->client.get();
  ours->acquire(std::move(wanted),
                [ours, context, acquired](int error, std::shared_ptr<Held> held) {
                  ours->call_back([context, acquired, error, held = std::move(held)]() mutable {
                    acquired(context->context, error, handle_of(std::move(held)));
                  });
                });
  return 0;
}

uint64_t plumeria_lock_fence(const plumeria_lock* lock) { return lock->held->fence(); }

int plumeria_lock_check(plumeria_lock* lock) {
  return lock->forks == fork_depth() ? lock->held->check() : EPERM;
}

int plumeria_lock_downgrade(plumeria_lock* lock) {
  return lock->forks == fork_depth() ? lock->held->downgrade() : EPERM;
}

int plumeria_lock_release(plumeria_lock* lock) {
  return lock->forks == fork_depth() ? lock->held->release() : EPERM;
}

void plumeria_lock_free(plumeria_lock* lock) {
  if (lock == nullptr || lock->forks != fork_depth()) return;
  (void)lock->held->release();
  delete lock;
}

plumeria_lock_stop* plumeria_lock_stop_new(void) {
  auto stop = std::make_unique<plumeria_lock_stop>();
  return stop->bell.works() ? stop.release() : nullptr;
}

void plumeria_lock_stop_now(plumeria_lock_stop* stop) { stop->bell.ring(); }

void plumeria_lock_stop_free(plumeria_lock_stop* stop) { delete stop; }

void plumeria_lock_log(void (*line)(const char* text)) {
  prepare_process();
  log_line_of_program = line;
}
