// The one place at which the requests of echoes are recognized, and answered without any effect
// (docs/design/events.md, "An echo has no effect"). The dispatcher shows it every request before
// any handler, also if this daemon raises no events, because its dead predecessor may have.
//
// Invariant  A marked thread's request reaches a handler only if it is of a kind that reads. An
//            echo contradicts a dentry only if an ordinary LOOKUP would contradict it too.
// Threads    The executor's.
// Ownership  Borrows the arguments of its constructor.
#pragma once

#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "node/fuse/handlers/attribute_requests.h"

namespace plumeria::fuse::events {

// What the daemon pretends about one name to one system call of an echo.
struct Pretence {
  // With `real_file` an ordinary handler answers, unless the kernel has a directory there.
  enum class As : std::uint8_t { absent, ghost_file, ghost_directory, real_file, real_directory };

  Name name;  // Without a parent it lies in the ghost directory EchoGate::outside_name().
  As as = As::absent;
  fs::InodeNumber directory{};  // for As::real_directory
  // The gate sets these two. `obstacle` is the inode whose true dentry has prevented the pretence.
  bool is_given = false;
  fs::InodeNumber obstacle{};
};
using Pretences = std::shared_ptr<std::vector<Pretence>>;

// A thread that makes echoes, and what is pretended to its present call.
struct EchoCaller {
  std::shared_ptr<BlockingCall> call;
  Pretences pretences;  // null: nothing
  TimePoint began{};    // of that call
};

class EchoGate : private Handler {
 public:
  EchoGate(CacheParts& cache, AttributeRequests& attributes);

  // Returns the task that answers the request, or nothing if that is for the ordinary handlers.
  std::optional<Task<void>> intercept(Request& request, Arguments arguments);
  // Returns `handler`, delayed if the request is the OPEN of an execve(2) and an echo has the file
  // open for writing. The execve(2) would fail with ETXTBSY otherwise.
  Task<void> after_echoes(const Request& request, Task<void> handler);

  // Knows the caller for as long as that exists.
  void add(std::weak_ptr<EchoCaller> caller);
  // A name in every directory, under which echoes find a ghost directory. It is the side of a move
  // that nobody watches.
  const std::string& outside_name() const { return outside_name_; }
  // An echo may open a file for writing only between these two calls, and one file at a time.
  // Returns false if the file is being executed, and must not be opened.
  [[nodiscard]] bool begin_opening(fs::InodeNumber inode);
  void end_opening() { opened_ = no_inode; }

 private:
  std::shared_ptr<EchoCaller> caller_of(std::uint32_t thread) const;
  bool must_give_way(const Request& request, const EchoCaller& caller) const;
  bool may_meet_directory(const Request& request, Arguments arguments,
                          const EchoCaller& caller) const;
  bool is_for_handler(const Request& request, Arguments arguments, const EchoCaller& caller) const;
  Pretence* pretence_for(const Request& request, const std::string& name,
                         const EchoCaller& caller) const;
  Task<void> answer(Request& request, Arguments arguments, const EchoCaller& caller);
  void answer_change_of_names(const Request& request, const Pretences& pretences);
  void reply_ghost(const Request& request, bool is_directory);
  Task<void> pretend(Request request, Pretences all, Pretence* pretence);
  Task<bool> may_contradict(std::uint32_t thread, Pretence* pretence);
  Task<void> give_real_directory(Request request, Pretence* pretence);
  Task<void> open_for_execution(fs::InodeNumber inode, Task<void> handler);

  AttributeRequests& attributes_;
  std::vector<std::weak_ptr<EchoCaller>> callers_;
  std::string outside_name_;
  std::uint64_t last_ghost_ = 0;
  fs::InodeNumber opened_{};
  std::multiset<fs::InodeNumber> being_executed_;  // whose OPEN is not answered yet
};

}  // namespace plumeria::fuse::events
