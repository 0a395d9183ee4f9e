#include "fuse/onlookers.h"

#include <condition_variable>
#include <mutex>

#include "base/time.h"
#include "fuse/try_thread.h"

namespace plumeria::fuse {

namespace {

constexpr Duration onlooker_patience = 10ms;
constexpr std::size_t onlookers_max = 16;

}  // namespace

struct Onlookers::Onlooker {
  std::mutex mutex;
  std::condition_variable changed;
  std::function<void()> work;  // empty: it is free
  std::uint32_t thread = 0;    // that `work` looks at
  bool ends = false;

  void serve() {
    for (;;) {
      std::unique_lock lock(mutex);
      changed.wait(lock, [this] { return work || ends; });
      if (ends) return;
      lock.unlock();
      work();
      lock.lock();
      work = nullptr;
      lock.unlock();
      changed.notify_all();
    }
  }
};

Onlookers::~Onlookers() {
  for (const auto& one : all_) {
    const std::lock_guard lock(one->mutex);
    one->ends = true;
    one->changed.notify_all();
  }
}

Onlookers::Onlooker* Onlookers::free_for(std::uint32_t thread) {
  Onlooker* free = nullptr;
  for (const auto& one : all_) {
    const std::lock_guard lock(one->mutex);
    if (one->work && one->thread == thread) return nullptr;
    if (!one->work) free = one.get();
  }
  if (free != nullptr || all_.size() == onlookers_max) return free;
  const auto one = std::make_shared<Onlooker>();
  auto made = try_thread([one] { one->serve(); });
  if (!made) return nullptr;
  made->detach();
  all_.push_back(one);
  return all_.back().get();
}

bool Onlookers::run(std::uint32_t thread, std::function<void()> work) {
  Onlooker* one = free_for(thread);
  if (one == nullptr) return false;
  std::unique_lock lock(one->mutex);
  one->work = std::move(work);
  one->thread = thread;
  one->changed.notify_all();
  return one->changed.wait_for(lock, onlooker_patience, [one] { return !one->work; });
}

}  // namespace plumeria::fuse
