// The loop device by which sync(2) and syncfs(2) reach a daemon before Linux 6.18
// (docs/design/kernel.md, "The sync page"). It has one page. Its backing file is the only file of a
// second FUSE connection, so the write-back of that page is a WRITE which the daemon answers.
//
// The page holds the number of the last WRITE for which it was made dirty again, its *mark*. So the
// two descriptors are all that a successor needs.
//
// Threads    Any. No call blocks, unless its comment says so.
// Ownership  Owns both descriptors. The kernel detaches the device when they are closed everywhere,
//            and no file system is on it.
#pragma once

#include <cstdint>
#include <functional>
#include <vector>

#include "runtime/base/result.h"
#include "runtime/os/file/host_file.h"

namespace plumeria::os {
class PacketSocket;
}

namespace plumeria::fuse {

class SyncLoop {
 public:
  // Makes a device whose page is clean. It blocks. The result is empty if that is not permitted, or
  // if a trial write-back does not arrive.
  static SyncLoop create();
  // Makes the page dirty for the first time, once the file system is mounted. It blocks.
  Status arm() const;

  explicit operator bool() const { return static_cast<bool>(connection_); }
  int block_device() const { return block_device_.get(); }
  int connection() const { return connection_.get(); }

  // Sends two packets of this kind, or none if the object is empty.
  Status send(os::PacketSocket& socket, char kind) const;
  // Takes the descriptor of the next packet of send(). It is ignored if the object has both.
  void add(os::FileDescriptor received);

  // Reads one request. Returns its number if it is a WRITE, which the caller has to answer, and
  // otherwise 0. Fails if the connection has ended.
  Result<std::uint64_t> read_request() const;
  void answer_write(std::uint64_t request, int error) const;
  // Has the kernel send a WRITE again that a dead daemon has read. That needs Linux 6.9.
  void resend() const;

  // Makes the page dirty, unless that has been done for this WRITE, which is unanswered. Returns an
  // errno, or 0. It can block until the WRITE is answered, and uses only block_device().
  int set_mark(std::uint64_t request) const;
  std::uint64_t mark() const;  // 0 if there is none

 private:
  int write_page(std::uint64_t contents) const;
  int serve_during(const std::vector<int>& descriptors, const std::function<int()>& call,
                   const std::function<void(std::uint64_t)>& on_write) const;

  // Closing the block device waits for a sync(2), and that for the connection. So the connection
  // must be closed first: it is declared last, and has the higher number (see add()).
  os::FileDescriptor block_device_, connection_;
};

}  // namespace plumeria::fuse
