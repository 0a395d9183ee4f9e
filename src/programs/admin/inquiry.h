// The interface through which a command puts questions to the lock servers of one store, whatever
// kind of store that is. It takes no lease, and starts no coordinator. access::Store::ask() returns
// the real one, and the simulator has its own.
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

// The result of looking for the coordinator.
struct Whereabouts {
  // The address at which to ask. It is empty if nobody answers.
  std::string coordinator;
  // Whether that address is the local socket of a directory store or a mount, which is not shown to
  // the user.
  bool is_local = false;
  // These two tell why nobody answers.
  std::optional<stats::Outage> outage;
  lock::View view;
};

class Inquiry {
 public:
  virtual ~Inquiry() = default;

  // The store as messages name it.
  virtual std::string store() const = 0;
  // To be called before the first question, and after each error. It drops all connections.
  virtual Result<Whereabouts> find_coordinator() = 0;
  // Puts the Errc::unavailable of a silent coordinator into the terms in which the user has named
  // the store. The result is Errc::again if a successor may be elected.
  virtual Error explain_silence(Error error) const { return error; }

  // Sends one question, and returns the answer as JSON text. ask() also decodes it.
  virtual Result<std::string> exchange(const std::string& address, Request request,
                                       Duration timeout) = 0;
  template <class Question>
  AnswerTo<Question> ask(const std::string& address, Question question, Duration timeout) {
    return decode_answer<Question>(exchange(address, Request::of(std::move(question)), timeout));
  }

  // The clock and the sleep for a caller that tries again, so that the simulator can replace them.
  virtual TimePoint now() const = 0;
  virtual void pause(Duration duration) = 0;
};

// A client of the store as a user has named it, for an eviction. It is looked for by `lease` if
// that is set, else by `daemon_id` if that is set, and else by `label`.
struct NamedClient {
  std::optional<lock::LeaseNumber> lease;
  // Identifies a mount's daemon across its leases (lock::daemon_id_shift).
  std::optional<std::uint32_t> daemon_id;
  std::string label;
  // The user has given a mount point. Unless `lease` is set, only a mount can match.
  bool is_named_by_path = false;
};

}  // namespace plumeria::admin
