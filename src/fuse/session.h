// One mount as the kernel sees it: requests of /dev/fuse become calls of fs::Operations, and their
// results replies. No policy of its own but the rules of docs/kernel.md.
//
// Life        open() mounts (requests queue in the kernel), start() serves, until the file system
//             is unmounted from outside or abort() ends it; then `ended` is called once. Destroy
//             it only when no operation runs any more, or with the executor stopped.
// Replies     One thread reads and answers. A reply is handed to the kernel before the pins that
//             cover it are dropped; but for Request::reply_may_wait, of which it caches nothing.
// Threads     The executor's. Ownership: borrows executor and operations.
// Errors      Errc becomes an errno (fuse/errno.h); what EIO hides goes to the log.
#pragma once

#include <memory>
#include <vector>

#include "base/task.h"
#include "fs/operations.h"
#include "fuse/device.h"
#include "fuse/kernel_cache.h"
#include "fuse/replies.h"
#include "fuse/request_numbers.h"
#include "os/loop/real_world.h"
#include "os/process/huge_heap.h"

namespace plumeria::fuse {

struct SessionOptions {
  MountPoint mount_point;
  std::size_t notification_threads_kept = 16;
  NameCache name_cache = NameCache::automatic;
  // Nobody else works on the same files: the kernel keeps their locks itself, as of a local disk.
  bool keeps_locks = false;
  // Ask the device before the executor goes to sleep. At most one session of an executor.
  bool poll_before_sleeping = false;
  // The disk needs many reads in flight to reach its bandwidth (disk::Traits::is_write_through).
  bool reads_far_ahead = false;
};

struct SessionStatistics {
  std::uint64_t requests = 0, errors = 0, interrupts = 0;
  CacheStatistics cache;
};

class Session {
 public:
  static Result<std::unique_ptr<Session>> open(os::RealExecutor& executor, SessionOptions options);
  ~Session();
  Session(const Session&) = delete;
  Session& operator=(const Session&) = delete;

  mount::KernelCache& kernel_cache() { return cache_; }

  void start(fs::Operations& operations, Callback ended);

  // Asks the kernel to unmount; `lazily` also while files are open. The answer comes when the
  // kernel is done, which may need our replies.
  Task<Status> unmount(bool lazily);
  // False once the last mount of it has gone, in whatever namespace, or it was aborted; `ended`
  // follows then.
  bool is_connected();
  // What mappings have changed reaches the file system; abort() would lose it.
  Task<void> flush_mappings() { return cache_.flush_mappings(); }
  // Makes everything durable, as syncfs(2) does where it reaches the daemon. Requires: start().
  Task<Status> sync();
  bool receives_syncfs() const { return device_->syncfs_route() != SyncfsRoute::none; }
  // Ends the connection at once; whatever the applications wait for fails.
  Status abort() { return device_->abort(); }

  std::uint32_t connection() const { return device_->connection(); }
  SessionStatistics statistics() const;
  // Requests being worked on; after `ended` they only become fewer.
  std::size_t running() const { return tasks_.running(); }

 private:
  struct Parts;

  Session(os::RealExecutor& executor, std::unique_ptr<Device> device, SessionOptions options);

  bool drain();
  void drain_what_waits();
  Bytes take_buffer();
  void handle(ByteView bytes);
  void handle_names(Request request, Arguments& arguments);
  void handle_data(Request request, Arguments& arguments);
  void handle_xattrs(Request request, Arguments& arguments);
  void handle_locks(Request request, Arguments& arguments);
  void handle_rest(Request request, Arguments& arguments);
  void initialize(Request request, Arguments& arguments);
  void end();

  os::RealExecutor& executor_;
  const SessionOptions options_;
  std::unique_ptr<Device> device_;
  KernelCache cache_;
  Replies replies_;
  RequestNumbers numbers_;
  std::unique_ptr<Parts> parts_;
  Callback ended_;
  bool setxattr_is_extended_ = false;  // what INIT agreed on
  bool serving_ = false;
  int draining_ = 0;
  std::vector<Bytes> spare_buffers_;
  os::HugeHeap heap_;
  SessionStatistics statistics_;
  TaskScope tasks_;
};

}  // namespace plumeria::fuse
