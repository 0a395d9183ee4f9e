// Lets a mount's daemon put questions to the lock servers of its store.
//
// Ownership  Borrows the link. Outlives its tasks, unless the executor was stopped.
// Threads    The executor's.
// Errors     Errc::unavailable, with a message that names the server, within two seconds.
#pragma once

#include <optional>
#include <string>

#include "programs/access/link.h"
#include "programs/admin/client.h"
#include "programs/admin/message.h"

namespace plumeria::observe {

class LockServiceClient {
 public:
  LockServiceClient(World world, access::Link& link);

  // False if the mount has its lock server in its own process. Nothing can be asked then.
  bool is_remote() const { return client_.has_value(); }
  // An empty `address` means the coordinator. Requires: is_remote().
  template <class Question>
  Task<admin::AnswerTo<Question>> ask(std::string address, Question question) {
    Task<Result<std::string>> asking = exchange(address, admin::Request::of(question));
    const Result<std::string> text = co_await asking;
    co_return admin::decode_answer<Question>(text);
  }

 private:
  Task<Result<std::string>> exchange(std::string address, admin::Request request);

  const access::Link& link_;
  std::optional<admin::Client> client_;
};

}  // namespace plumeria::observe
