#include "programs/access/runtime.h"

#include <csignal>

#include "runtime/os/process/this_process.h"

namespace plumeria::access {
namespace {

constexpr std::size_t pool_threads = 4;
// How long a command may go on after a signal. What takes longer waits for somebody who is away.
constexpr Duration wind_up_time = 2s;

}  // namespace

Runtime::Runtime() : pool(executor, pool_threads) {
  // A server has a descriptor for each connection, and the store's files besides.
  os::raise_open_files_max();
}

void Runtime::on_signal(std::function<void(int)> handler) {
  const bool is_watching = signal_handler_ != nullptr;
  signal_handler_ = std::move(handler);
  if (!is_watching) signals.watch(executor, [this](int signal) { signal_handler_(signal); });
}

void Runtime::wind_up_at_signal(std::function<void()> handler) {
  on_signal([this, wind_up = std::move(handler)](int signal) {
    end_soon(signal);
    wind_up();
  });
}

void Runtime::end_soon(int signal) {
  signals.let_through();
  os::raise_after(signal == SIGHUP ? SIGTERM : signal, wind_up_time);  // nohup(1) ignores SIGHUP.
}

}  // namespace plumeria::access
