// Ends the calls of threads that are being killed, so that SIGKILL works while the store is away.
//
// Once the daemon has read a request, the kernel lets its caller go only when it is answered. For
// the first signal of any kind it sends one INTERRUPT. EINTR would be wrong for a signal that is
// handled, and SIGKILL may follow without another message. So from an INTERRUPT on, the caller is
// looked at in /proc until its request is answered.
//
// The request of a killed caller is answered with EINTR (Replies::kill), while its handler goes on
// waiting. If it is a change, the file system refuses it in the end (fs::Upcalls::may_take_effect).
// docs/guide/limits.md lists the calls that cannot be killed.
#pragma once

#include <cstdint>
#include <map>

#include "node/fuse/handlers/handler.h"

namespace plumeria::fuse {

class KilledCallers : public Handler {
 public:
  using Handler::Handler;

  // From now on, ends this request if its caller is killed.
  void watch(std::uint64_t unique);
  // While this is set no request is ended, because its handler may not have started.
  void set_paused(bool is_paused) { is_paused_ = is_paused; }

 private:
  Task<void> look_while_watched();
  bool look_at(std::uint64_t unique);  // Returns whether the request is still to be watched.

  std::map<std::uint64_t, TimePoint> watched_;  // by Request::unique, and since when
  std::map<std::uint32_t, bool> is_killed_;     // by thread, as seen in the current round
  bool is_paused_ = false;
  TaskScope tasks_;
};

}  // namespace plumeria::fuse
