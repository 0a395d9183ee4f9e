// A thread of the connection's pool that makes a series of echoes, one after the other. It is
// marked for as long as it lives (events/echo_marks.h), and a take-over waits for its end.
//
// It works on a private mount. So it does not keep the user's mount busy, and meets nothing that is
// mounted inside. Its mount keeps the file system alive, so a series has to be short.
//
// Threads    The executor's. Jobs run on the thread, and must own everything that they use.
// Ownership  Borrows the connection.
#pragma once

#include <absl/functional/any_invocable.h>

#include <memory>

#include "node/fuse/events/echo_gate.h"

namespace plumeria::fuse::events {

class EchoThread {
 public:
  // Gets the root of the mount, open for reading. Returns 0 or an errno.
  using Job = absl::AnyInvocable<int(const os::FileDescriptor& root)>;

  EchoThread(Connection& connection, EchoGate& gate);
  ~EchoThread();
  EchoThread(const EchoThread&) = delete;
  EchoThread& operator=(const EchoThread&) = delete;

  // Returns the job's result, or ENXIO if the thread has no mark or cannot open the mount.
  // Requires: no other job is running, and finish() has not been called.
  Task<int> run(Job job, Pretences pretences = nullptr);
  // Returns when the thread has closed the mount, and has lost its mark.
  Task<void> finish();
  const std::shared_ptr<BlockingCall>& call() const { return caller_->call; }

 private:
  struct Mailbox;
  static int serve(Connection& connection, Mailbox& mailbox);
  void close_mailbox();

  Connection& connection_;
  const std::shared_ptr<Mailbox> mailbox_;
  const std::shared_ptr<EchoCaller> caller_ = std::make_shared<EchoCaller>();
};

}  // namespace plumeria::fuse::events
