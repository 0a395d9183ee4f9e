// Sends replies to the kernel, knows which requests are still waiting for one, and meters them all.
//
// Killing    A request may be answered twice: by kill(), and later by its handler, which goes on
//            waiting. The second reply is discarded, as if the kernel had refused it.
// Threads    The executor's.
// Ownership  Borrows everything that it is made with.
// Errors     An Errc becomes an errno (fuse/protocol/errno.h). The reason for an EIO goes to the
//            log, one line a second at most.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "node/fuse/connection/caller_calls.h"
#include "node/fuse/connection/device.h"
#include "node/fuse/connection/spill_file.h"
#include "node/fuse/connection/thread_pool.h"
#include "node/fuse/protocol/request.h"
#include "node/fuse/watchdog/cache_register.h"
#include "schema/stats/meters.h"
#include "schema/stats/pending_calls.h"

namespace plumeria::fuse {

// Logs warnings, and only counts those that come within a second of the last line.
class ThrottledLog {
 public:
  template <class MakeLine>
  void warn(TimePoint now, MakeLine make_line) {
    if (is_due(now)) write(make_line());
  }

 private:
  bool is_due(TimePoint now);
  void write(const std::string& line);

  std::optional<TimePoint> last_;
  std::uint64_t suppressed_ = 0;
};

class Replies {
 public:
  struct Unanswered {
    std::uint32_t opcode = 0, thread = 0;
    fs::InodeNumber inode{}, new_parent{};
    bool is_killable = true;
    std::uint32_t uid = 0;
    TimePoint since{};
    bool is_interrupted = false;
    // See describe().
    std::string name;
    Bytes bytes;
    SharedBytes data;
    ByteView arriving;  // The bytes until describe() has copied them.

    Arguments arguments() const {
      return Arguments((bytes.empty() ? arriving : bytes).subspan(sizeof(fuse_in_header)));
    }
  };

  // `threads` send replies. `callers` are the daemon's threads that make calls on its own mount.
  Replies(os::RealExecutor& executor, const Device& device, ThreadPool& threads,
          const ThreadPool& callers, CacheRegister& cache_register)
      : executor_(executor),
        device_(device),
        threads_(threads),
        own_callers_(callers),
        register_(cache_register) {}

  // The filter is called for each reply that a handler sends from the executor's thread, and
  // returns the errno that the reply is to have instead of `error`. It may turn a success into an
  // error only if the reply has no body.
  using Filter = absl::AnyInvocable<int(const Request&, int error, ByteView body)>;
  void set_filter(Filter filter) { filter_ = std::move(filter); }

  // To be called for each request that is going to be answered. Its `bytes` must stay valid until
  // describe().
  void expect(const Request& request, ByteView bytes);
  // Keeps the bytes of a request, the `data` of a WRITE, and the name that it is about, if it is
  // still unanswered. Most are answered at once, and need no copy.
  void describe(std::uint64_t unique, ByteView bytes, const SharedBytes& data);
  // The kernel has sent INTERRUPT for the request, which it does only once.
  void interrupted(std::uint64_t unique);
  bool is_interrupted(std::uint64_t unique) const;  // also true once it is killed
  const absl::flat_hash_map<std::uint64_t, Unanswered>& unanswered() const { return unanswered_; }
  // The data of a WRITE stay there until it is answered.
  SpillFile& spill() { return spill_; }
  // For a take-over: those requests as the kernel has sent them, with their INTERRUPTs, but without
  // the data that are in spill().
  std::vector<Bytes> save() const;
  // For a take-over: leaves all unanswered requests to the successor. For their handlers in this
  // daemon they count as killed.
  void disown_all();
  // Fails all unanswered requests, as an abort would. Their handlers go on, and the kernel refuses
  // the replies that those send later.
  void refuse_all();
  // The unanswered requests, the oldest first, without `named_inode`.
  std::vector<stats::PendingCall> pending_calls() const;
  // Whether an unanswered request other than a GETATTR is about this directory, and has arrived by
  // `time`. Its caller may have the directory locked in the kernel.
  bool may_lock(fs::InodeNumber directory, TimePoint time = TimePoint::max()) const;
  // Whether a request that changes a name or looks one up has been waiting since before then.
  // Those whose `unique` is in `except` do not count.
  bool has_name_request_since(TimePoint then, const std::set<std::uint64_t>& except) const;

  // Null if the request is answered, or must not be killed. Valid until the next call.
  const Unanswered* find_killable(std::uint64_t unique) const;
  // Answers with an error. Requires: find_killable() finds the request.
  void kill(std::uint64_t unique);
  // True from kill() until the handler's own reply.
  bool is_killed(std::uint64_t unique) const {
    return !killed_.empty() && killed_.contains(unique);
  }
  std::size_t killed() const { return killed_.size(); }
  // To be called before a request changes anything. Returns false if the request has been killed,
  // and must have no effect. After it has returned true, the request can no longer be killed.
  bool may_take_effect(std::uint64_t unique);

  // Returns 0, or the errno with which the kernel has refused the reply. ENOENT: nobody waits for
  // it, and the kernel will never release a handle or forget an inode that it names.
  int send(const Request& request, const void* body, std::size_t size);
  template <class Body>
  int with(const Request& request, const Body& body) {
    return send(request, &body, sizeof body);
  }
  void done(const Request& request) { send(request, nullptr, 0); }
  void failed(const Request& request, int error);
  void failed(const Request& request, const Error& error);
  void status(const Request& request, const Status& status);
  // For a direct READ whose reply may block until other requests are answered
  // (docs/design/kernel.md, "Direct handles"): another thread sends it. Returns when it has. With
  // `into_mapping`, it calls store_into_mapped_buffer() first, and sends EFAULT if that fails.
  Task<void> send_from_pool(const Request& request, Result<Bytes> bytes,
                            std::optional<DirectRead> into_mapping);

  std::uint64_t sent() const { return sent_; }
  std::uint64_t errors() const { return errors_; }
  stats::Meters& meters() { return meters_; }
  TimePoint now() const { return executor_.now(); }

 private:
  void finish(std::uint64_t unique, int error, ByteView body);
  std::shared_ptr<BlockingCall> write_in_pool(std::uint64_t unique, int error, SharedBytes body,
                                              std::optional<DirectRead> into_mapping = {});
  CacheRegister::Asked for_register(const Request& request) const;
  int transmit(const Request& request, int error, ByteView body);
  int errno_for(const Request& request, const Error& error);

  os::RealExecutor& executor_;
  const Device& device_;
  ThreadPool& threads_;
  const ThreadPool& own_callers_;
  CacheRegister& register_;
  Filter filter_;
  absl::flat_hash_map<std::uint64_t, Unanswered> unanswered_;  // by Request::unique
  absl::flat_hash_set<std::uint64_t> killed_;
  SpillFile spill_;
  std::uint64_t sent_ = 0, errors_ = 0;
  ThrottledLog log_;
  stats::Meters meters_;
};

}  // namespace plumeria::fuse
