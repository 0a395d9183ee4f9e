// Puts questions to daemons from a command: an admin::Client on real sockets, which blocks.
//
// Ownership  Has an executor and a transport of its own.
// Threads    One at a time.
// Errors     Those of admin/client.h. They are not logged as well. It fails at the first refusal to
//            connect, and an address cannot be used after it has given no answer.
#pragma once

#include <functional>
#include <memory>
#include <set>
#include <string>
#include <utility>

#include "programs/access/identity.h"
#include "programs/admin/client.h"
#include "programs/admin/inquiry.h"
#include "programs/admin/message.h"
#include "runtime/net/transport.h"
#include "runtime/os/loop/real_world.h"
#include "runtime/os/net/asio_transport.h"

namespace plumeria::access {

// How long a daemon may take to report its status.
constexpr Duration status_timeout = 5s;

class Asker {
 public:
  // Unix sockets need no `tls`.
  explicit Asker(Tls tls = nullptr);

  Result<std::string> exchange(const std::string& address, admin::Request request,
                               Duration timeout);
  template <class Question>
  admin::AnswerTo<Question> ask(const std::string& address, Question question, Duration timeout) {
    return admin::decode_answer<Question>(
        exchange(address, admin::Request::of(std::move(question)), timeout));
  }
  // Has `meanwhile` called at this interval whenever a question has no answer. It may block.
  void while_waiting(Duration interval, std::function<void()> meanwhile) {
    interval_ = interval;
    meanwhile_ = std::move(meanwhile);
  }
  // Waits for the second answer to admin::AskEnd, for what is left of that question's timeout.
  Status await_end(const std::string& address);
  // Whether the last daemon that has given no answer speaks another version of the protocol.
  bool has_met_other_version() const { return has_met_other_version_; }

 private:
  Error no_answer(const std::string& address, net::PeerId peer);
  Result<std::string> run_with_pauses(Task<Result<std::string>> asking);

  os::RealExecutor executor_;
  os::RealRandom random_;
  os::AsioTransport transport_;
  admin::Client client_;
  std::set<std::string> probed_;
  TimePoint deadline_{};
  Duration interval_{};
  std::function<void()> meanwhile_;
  bool has_met_other_version_ = false;
};

// For one question to a daemon of this machine.
template <class Question>
admin::AnswerTo<Question> ask_daemon(const std::string& socket, Question question,
                                     Duration timeout) {
  return Asker().ask(socket, std::move(question), timeout);
}

// Where a coordinator is asked, and with which certificate.
struct Approach {
  admin::Whereabouts whereabouts;
  Tls tls;
};

// `explain_silence` may be empty.
std::unique_ptr<admin::Inquiry> make_inquiry(std::string store,
                                             std::function<Result<Approach>()> find,
                                             std::function<Error(const Error&)> explain_silence);

}  // namespace plumeria::access
