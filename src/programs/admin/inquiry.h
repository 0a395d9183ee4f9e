// A command's line to the lock servers of one store, of any kind. It takes no lease, and starts no
// coordinator. access::Store::ask() returns the real one, and the simulator has its own.
//
// Threads  Every call blocks, and comes from one thread at a time.
// Errors   Those of admin/client.h.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "programs/admin/message.h"
#include "runtime/base/time.h"
#include "schema/lock/lease.h"
#include "schema/lock/view.h"
#include "schema/stats/outage.h"

namespace plumeria::admin {

struct Whereabouts {
  std::string coordinator;  // where to ask; empty if nobody answers
  bool is_local = false;    // That is the socket of a directory or a mount, which people never see.
  // These two tell why nobody answers.
  std::optional<stats::Outage> outage;
  lock::View view;
};

class Inquiry {
 public:
  virtual ~Inquiry() = default;

  // The store as messages name it.
  virtual std::string store() const = 0;
  // Comes before the first question, and after each error. It drops all connections.
  virtual Result<Whereabouts> find_coordinator() = 0;
  // Puts the Errc::unavailable of a silent coordinator into the terms in which the user has named
  // the store. The result is Errc::again if a successor may be elected.
  virtual Error explain_silence(Error error) const { return error; }

  virtual Result<std::string> exchange(const std::string& address, Request request,
                                       Duration timeout) = 0;
  template <class Question>
  AnswerTo<Question> ask(const std::string& address, Question question, Duration timeout) {
    return decode_answer<Question>(exchange(address, Request::of(std::move(question)), timeout));
  }

  virtual TimePoint now() const = 0;
  virtual void pause(Duration duration) = 0;
};

// A client of the store as a user has named it. The first of lease, daemon and label that is known
// decides.
struct NamedClient {
  std::optional<lock::LeaseNumber> lease;
  std::optional<std::uint32_t> daemon_id;
  std::string label;
  bool is_named_by_path = false;
};

}  // namespace plumeria::admin
