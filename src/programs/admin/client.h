// The asking side of the admin channel, for commands and for daemons. It connects to an address at
// the first question for it.
//
// Ownership  Borrows the world and the transport, whose admin channel it takes. Outlives its tasks,
//            unless the executor was stopped.
// Threads    The executor's.
// Errors     Errc::unavailable: no answer. Errc::not_permitted: the right is lacking.
//            Errc::version: its answer is not understood. Any other is its own (see AnswerForm).
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <string>

#include "programs/admin/message.h"
#include "runtime/base/coro/alarm.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/time.h"
#include "runtime/base/world.h"
#include "runtime/net/transport.h"

namespace plumeria::admin {

struct ClientOptions {
  // A command puts one question at a time, and gives an address up at the first failure. A daemon
  // puts several, all of AnswerForm::numbered. It connects again, and closes idle connections.
  bool is_daemon = false;
  // Makes the error for a missing answer; by default from net::Transport::last_error(). `peer` is
  // none if the connection was made.
  std::function<Error(const std::string& address, net::PeerId peer)> no_answer;
};

class Client {
 public:
  Client(World world, net::Transport& transport, ClientOptions options);
  ~Client();

  // Returns the text for decode_answer().
  Task<Result<std::string>> exchange(std::string address, Request request, Duration timeout);
  // Waits for a further answer to a command's last question. Errc::again after `timeout`.
  Task<Result<std::string>> next_answer(std::string address, Duration timeout);

 private:
  struct Received {
    std::optional<Envelope> envelope;  // nothing if the text is no JSON object
    std::string text;
  };
  struct Line {
    net::PeerId peer{};
    TimePoint used_at{};
    bool is_up = false;
    bool has_closed = false;  // only for a command
    std::string begun;        // the fragments received so far of the next answer
    std::map<std::uint64_t, std::deque<Received>> answers;  // by awaited id; a command's is 0
  };

  Line* line_of(net::PeerId peer);
  void receive(net::PeerId from, ByteView fragment);
  void close_idle_lines();
  Task<void> wait_for_news(TimePoint until);
  Task<std::optional<Received>> take_answer(Line& line, std::uint64_t id, TimePoint until);
  Error no_answer(const std::string& address, const Line& line) const;
  static Result<std::string> outcome_of(const std::string& address, bool may_fail, Received answer);

  const World world_;
  net::Transport& transport_;
  const ClientOptions options_;
  std::map<std::string, Line> lines_;  // by address
  std::uint64_t last_id_ = 0;
  Event news_{world_.executor};
  Alarm deadline_{world_.executor, [this] { news_.notify_all(); }};
  Alarm idle_{world_.executor, [this] { close_idle_lines(); }};
};

}  // namespace plumeria::admin
