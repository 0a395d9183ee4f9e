// Threads that look at the threads of applications on behalf of the executor.
//
// To read /proc/THREAD/stack, syscall or stat takes a lock that execve(2) holds while it closes
// files (exec_update_lock; fs/exec.c and fs/proc/base.c of Linux 6.x), and closing waits for our
// reply to FLUSH. So the thread that replies must not be the one that waits there.
//
// Threads     One caller. Onlookers begin when needed, and end after this object, when they can.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <vector>

namespace plumeria::fuse {

class Onlookers {
 public:
  Onlookers() = default;
  ~Onlookers();
  Onlookers(const Onlookers&) = delete;
  Onlookers& operator=(const Onlookers&) = delete;

  // What `see(thread)` returns; `unseen` if that takes more than a few milliseconds, and at once
  // while such a look at the same thread has not ended.
  template <class Seen>
  Seen look(std::uint32_t thread, Seen (*see)(std::uint32_t), Seen unseen) {
    const auto seen = std::make_shared<Seen>(unseen);
    return run(thread, [=] { *seen = see(thread); }) ? *seen : unseen;
  }

 private:
  struct Onlooker;
  bool run(std::uint32_t thread, std::function<void()> work);
  Onlooker* free_for(std::uint32_t thread);

  std::vector<std::shared_ptr<Onlooker>> all_;
};

}  // namespace plumeria::fuse
