// How questions and answers travel on net::Channel::admin. Each is one JSON object, which has the
// members of an Envelope beside its own. A long one is sent in several fragments.
//
// Threads  The transport's executor.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>

#include "runtime/base/bytes.h"
#include "runtime/base/result.h"
#include "runtime/base/rights.h"
#include "runtime/json/json.h"
#include "runtime/net/transport.h"

namespace plumeria::admin {

// What an answer has besides its own members, or besides the text of its error.
enum class AnswerForm {
  plain,     // nothing; an error arrives as Errc::io
  coded,     // the code of the error
  numbered,  // the code of the error, and the number of the question
};

struct QuestionKind {
  const char* name;
  Right needed;
  AnswerForm form = AnswerForm::plain;
};

struct Envelope {
  std::string ask;  // the name of a question
  std::optional<std::uint64_t> id;
  std::optional<std::string> error, denied;
  std::optional<Errc> code;
  void json_fields(json::Coder coder);
};

// Writes the members of a question or an answer.
using Body = std::function<void(json::Coder)>;

template <class T>
Body body_of(T value) {
  return [kept = std::move(value)](json::Coder coder) { coder.put(kept); };
}

// Any question, for the code that only carries it.
struct Request {
  template <class Question>
  static Request of(Question question) {
    return {Question::kind.name, body_of(std::move(question))};
  }

  std::string name;
  Body body;
};

template <class Question>
using AnswerTo = Result<typename Question::Answer>;

template <class Question>
AnswerTo<Question> decode_answer(const Result<std::string>& text) {
  if (!text) return fail(text.error());
  using Answer = typename Question::Answer;
  return json::decode<Answer>(*text).value_or(Answer());
}

void send_message(net::Transport& transport, net::PeerId to, const Envelope& envelope,
                  const Body& body = {});
// Appends one fragment to `begun`. Returns true if the message is complete now.
bool append_fragment(std::string& begun, ByteView fragment);

}  // namespace plumeria::admin
