// How the kernel is made to forget what no revoke takes: at the end of a lease or of the
// connection, and after a write that has not happened (docs/kernel.md, "Leases", "Writes that
// fail").
#include <algorithm>
#include <span>

#include "base/number.h"
#include "fuse/kernel_cache.h"
#include "fuse/watch.h"

namespace plumeria::fuse {

namespace {

constexpr std::size_t batch_size = 256;

// Drops that run side by side, and go on if nobody waits for them any more.
class Drops {
 public:
  Drops(os::RealExecutor& executor, TaskScope& tasks)
      : executor_(executor), tasks_(tasks), state_(std::make_shared<State>(executor)) {}

  void add(Task<void> drop) {
    ++state_->left;
    tasks_.spawn(run(std::move(drop), state_));
  }
  // Whether all have ended by then.
  Task<bool> wait_until(TimePoint deadline) {
    const TimerId timer = executor_.at(deadline, [state = state_] { state->ended.notify_all(); });
    while (state_->left > 0 && executor_.now() < deadline) co_await state_->ended.next();
    executor_.cancel(timer);
    co_return state_->left == 0;
  }

 private:
  struct State {
    explicit State(Executor& executor) : ended(executor) {}
    Event ended;
    std::size_t left = 0;
  };
  static Task<void> run(Task<void> drop, std::shared_ptr<State> state) {
    co_await drop;
    if (--state->left == 0) state->ended.notify_all();
  }

  os::RealExecutor& executor_;
  TaskScope& tasks_;
  std::shared_ptr<State> state_;
};

}  // namespace

Task<void> KernelCache::drop_one(fs::InodeNumber inode) {
  hold(inode);
  mount::Invalidation everything;
  everything.attributes = everything.pages = true;
  everything.is_exclusive = true;  // or there are no pages, or nobody who changes them
  told_.insert(inode);
  co_await drop(inode, everything, false);
  release(inode);
}

void KernelCache::forget_pages(fs::InodeNumber inode) {
  if (to_forget_.insert_or_assign(inode, true).second) tasks_.spawn(drop_while_wanted(inode));
}

Task<void> KernelCache::drop_while_wanted(fs::InodeNumber inode) {
  while (to_forget_.at(inode) && !stopped_) {
    // A drop that is under way may have passed these pages already.
    if (const PageGate* pages = gate(inode); pages != nullptr && pages->holding()) {
      co_await sleep_until(executor_, executor_.now() + Duration(1ms));
      continue;
    }
    to_forget_.at(inode) = false;
    co_await drop_one(inode);
  }
  to_forget_.erase(inode);
  forgot_.notify_all();
}

bool KernelCache::forgets_pages_at_close(fs::InodeNumber inode) {
  if (writers_.take_suspicion(inode)) forget_pages(inode);
  return to_forget_.contains(inode);
}

Task<void> KernelCache::wait_until_pages_are_forgotten(fs::InodeNumber inode) {
  while (to_forget_.contains(inode)) co_await forgot_.next();
}

Task<void> KernelCache::drop_in_spite_of_requests(fs::InodeNumber inode,
                                                  std::vector<Range> ranges) {
  std::vector<Bytes> messages;
  for (const Range range : ranges) messages.push_back(forget_range(inode, range));
  auto watch = std::make_shared<Watch>(executor_);
  Watch::start(spare_notifier_, watch, std::move(messages));
  co_await Watch::wait_until_done(watch);
  if (!stopped_) disturb(inode);
}

// Many at a time; one by one only where some lister is in the way.
Task<void> KernelCache::drop_listings(std::vector<fs::InodeNumber> directories) {
  for (std::size_t first = 0; first < directories.size(); first += batch_size) {
    const auto batch =
        std::span(directories).subspan(first, std::min(batch_size, directories.size() - first));
    std::vector<Bytes> messages;
    for (const fs::InodeNumber one : batch) messages.push_back(forget_range(one, Range()));
    if (stuck_listings_.empty()) {
      const std::shared_ptr<Watch> watch = co_await invalidate_listings(std::move(messages));
      if (watch->done) continue;
    }
    for (const fs::InodeNumber one : batch) co_await drop_listing(one);
  }
}

// Leaves packed what is: there may be a million.
bool KernelCache::is_in_use(fs::InodeNumber inode) {
  if (handles_.contains(inode) || untaken_creations_.any(inode) || sizes_.setting(inode))
    return true;
  return gates_.contains(inode) &&
         !gates_.look_at(inode, [](const PageGate& pages) { return pages.quiet(); });
}

// Nobody gets at the pages of a file without opening it, so they can wait until then. To drop them
// takes ten times as long as attributes, more than the end of a lease leaves for a large tree.
Bytes KernelCache::forget_unused(fs::InodeNumber inode) {
  if (gates_.contains(inode)) {
    with_old_pages_.insert(inode);
    sizes_.may_change_elsewhere(inode);
  } else if (!listed_.contains(inode)) {
    return forget_range(inode, Range());  // The target of a symbolic link is a page.
  }
  return forget_attributes(raw(inode));
}

Task<void> KernelCache::drop_old_pages(fs::InodeNumber inode) {
  forget_pages(inode);
  co_await wait_until_pages_are_forgotten(inode);
  with_old_pages_.erase(inode);
}

Task<bool> KernelCache::invalidate_all(TimePoint deadline) {
  second_lookup_.let_go_of_all();
  if (stopped_) co_return true;
  names_.raise_epoch();
  const TimePoint half_time = executor_.now() + (deadline - executor_.now()) / 2;
  std::vector<fs::InodeNumber> all = lookups_.all(), with_pages, directories;
  all.push_back(fs::root_inode);
  std::sort(all.begin(), all.end());
  std::vector<Bytes> plain;
  Drops drops(executor_, tasks_);
  bool is_any_revoked = false;
  for (const fs::InodeNumber inode : all) {
    if (listed_.contains(inode)) directories.push_back(inode);
    if (!is_in_use(inode)) {
      plain.push_back(forget_unused(inode));
      if (plain.size() == batch_size) drops.add(drop_batch(std::exchange(plain, {})));
      continue;
    }
    const PageGate* pages = gate(inode);
    with_pages.push_back(inode);
    // Its own revoke does it. One that has begun and waits for a pin may wait for longer than the
    // lease lasts.
    const bool is_revoked = pages != nullptr && pages->dropping();
    is_any_revoked |= is_revoked;
    // A request that waits for a disk which does not answer holds up the drop of its file.
    if (is_revoked || (pages != nullptr && pages->reading())) {
      drops.add(drop_in_spite_of_requests(inode, gates_[inode].invalidate_around_requests()));
    }
    if (!is_revoked) drops.add(drop_one(inode));
  }
  if (!plain.empty()) drops.add(drop_batch(std::move(plain)));
  drops.add(drop_listings(std::move(directories)));
  const bool have_ended = co_await drops.wait_until(half_time);
  if (have_ended && !is_any_revoked) co_return true;
  // So does one that has come since, and was to be answered before the pages go.
  std::erase_if(with_pages, [this](fs::InodeNumber inode) {
    const PageGate* pages = gate(inode);
    return pages == nullptr || !pages->dropping() || stopped_;
  });
  for (const fs::InodeNumber inode : with_pages) {
    if (held_up_) held_up_(inode);
    // The drop answers one thing after the other, and dirty pages wait for a truncation.
    if (executing_any(inode)) answer_under_revoke(inode, gates_[inode].blocked_truncations());
    tasks_.spawn(drop_in_spite_of_requests(inode, gates_[inode].invalidate_around_requests()));
  }
  // Last, and each by itself: these may be locked.
  for (const fs::InodeNumber inode : with_pages) {
    for (const Range range : gates_[inode].cached_under_requests()) {
      tasks_.spawn(drop_in_spite_of_requests(inode, std::vector(1, range)));
    }
  }
  co_return co_await drops.wait_until(deadline);
}

Task<void> KernelCache::flush_mappings() {
  for (const fs::InodeNumber inode : lookups_.all()) {
    if (may_have_dirty_pages(inode)) co_await flush_pages(inode, Range());
  }
}

}  // namespace plumeria::fuse
