// A daemon's side of the admin channel. It checks the right of whoever asks, passes each question
// (admin/questions.h) to its handler, and logs acts with their outcome. An unknown question ends
// the connection.
//
// Ownership  Borrows the world and the transport. It is destroyed when the executor runs no more.
// Threads    The executor's.
#pragma once

#include <absl/strings/str_cat.h>

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "programs/admin/message.h"
#include "runtime/base/coro/task.h"
#include "runtime/base/log/limited_log.h"
#include "runtime/base/world.h"
#include "runtime/json/json.h"
#include "runtime/net/transport.h"

namespace plumeria::admin {

class Server {
 public:
  Server(World world, net::Transport& transport);
  ~Server();

  // Registers a handler that takes the question and returns an AnswerTo<Question>.
  template <class Question, class Handler>
  void answer(Handler handler) {
    add<Question>([handler](Question question) {
      return Task<Result<Body>>::ready(with_body(AnswerTo<Question>(handler(std::move(question)))));
    });
  }
  // Registers a handler that returns a Task of that.
  template <class Question, class Handler>
  void answer_later(Handler handler) {
    add<Question>(
        [handler](Question question) { return await_body(handler(std::move(question))); });
  }

  // Makes the server deny every question while `knows_revocations` returns false. Until the revoked
  // certificates are known, any asker might have one of them.
  void wait_for_revocations(std::function<bool()> knows_revocations) {
    knows_revocations_ = std::move(knows_revocations);
  }

  // Sends `outcome` to the clients that have put AskEnd, and waits up to 2 s for it to go out.
  Task<void> ended(Status outcome);

 private:
  struct Work {
    std::string act;  // for the log; empty if the question is no act
    Task<Result<Body>> answering;
  };
  struct Known {
    QuestionKind kind;
    std::function<Work(std::string_view question)> begin;
  };

  template <class Answer>
  static Result<Body> with_body(Result<Answer> answer) {
    if (!answer) return fail(answer.error());
    return body_of(*std::move(answer));
  }
  template <class Answer>
  static Task<Result<Body>> await_body(Task<Result<Answer>> answering) {
    Result<Answer> answer = co_await answering;
    co_return with_body(std::move(answer));
  }
  template <class Question, class Handler>
  void add(Handler handler) {
    const auto begin = [handler](std::string_view text) {
      Question question = *json::decode<Question>(text);
      std::string act;
      if constexpr (Question::kind.needed >= Right::write) {
        act = absl::StrCat(Question::kind.name, " ", question.arguments());
      }
      return Work{std::move(act), handler(std::move(question))};
    };
    known_.emplace(Question::kind.name, Known{Question::kind, begin});
  }
  void receive(net::PeerId from, ByteView message);
  Task<void> reply(net::PeerId to, const Known& known, std::string question, std::uint64_t id);

  const World world_;
  net::Transport& transport_;
  std::map<std::string, Known> known_;
  // If it is empty, questions are never denied for that reason.
  std::function<bool()> knows_revocations_;
  LimitedLog refusals_;
  std::map<Principal, std::size_t> open_;  // The number of unanswered questions of each principal.
  std::vector<net::PeerId> waiting_for_end_;
  TaskScope tasks_;
};

}  // namespace plumeria::admin
