#include "fuse/writers.h"

#include <fcntl.h>

#include <algorithm>
#include <utility>

#include "base/number.h"

namespace plumeria::fuse {

namespace {

constexpr Duration barrier_patience = 200ms, parked_patience = 2ms;
constexpr std::size_t barrier_threads_kept = 16;

}  // namespace

Writers::Writers(os::RealExecutor& executor, const Device& device)
    : executor_(executor),
      device_(device),
      changed_(executor),
      notifier_(executor, device, barrier_threads_kept) {}

void Writers::opened(fs::InodeNumber inode, std::uint32_t flags) {
  if ((flags & O_ACCMODE) == O_RDONLY) return;
  File& file = files_[inode];
  ++file.handles;
  if ((flags & O_ACCMODE) != O_RDWR) return;
  ++file.mappable;
  file.may_map_directly |= (flags & O_APPEND) != 0;
}

void Writers::closed(fs::InodeNumber inode, std::uint32_t flags) {
  const auto file = files_.find(inode);
  if ((flags & O_ACCMODE) == O_RDONLY || file == files_.end()) return;
  if ((flags & O_ACCMODE) == O_RDWR) --file->second.mappable;
  if (--file->second.handles == 0) files_.erase(file);
}

bool Writers::may_map(fs::InodeNumber inode) const {
  const auto file = files_.find(inode);
  return file != files_.end() && file->second.mappable > 0;
}

bool Writers::may_map_directly(fs::InodeNumber inode) const {
  const auto file = files_.find(inode);
  return file != files_.end() && file->second.may_map_directly;
}

void Writers::suspect_all() {
  for (auto& [inode, file] : files_) file.is_suspect |= file.mappable > 0;
}

bool Writers::take_suspicion(fs::InodeNumber inode) {
  const auto file = files_.find(inode);
  return file != files_.end() && std::exchange(file->second.is_suspect, false);
}

void Writers::let_in(fs::InodeNumber inode) {
  const auto file = files_.find(inode);
  if (file != files_.end()) file->second.let_in = true;
}

bool Writers::are_let_in(fs::InodeNumber inode) const {
  const auto file = files_.find(inode);
  return file != files_.end() && file->second.let_in;
}

void Writers::set_barrier(fs::InodeNumber inode, std::uint64_t generation) {
  auto barrier = std::make_shared<Barrier>();
  barriers_.emplace(inode, barrier);
  const auto work = [this, inode, generation] { device_.make_take(raw(inode), generation); };
  barrier->job = notifier_.start(work, [this, inode, weak = std::weak_ptr(barrier)] {
    if (weak.expired()) return;  // It was passed.
    barriers_.erase(inode);
    changed_.notify_all();
  });
}

Task<void> Writers::shut_out(fs::InodeNumber inode, std::uint64_t generation,
                             const PageGate& gate) {
  if (!has_barrier(inode)) set_barrier(inode, generation);
  const TimePoint patience = executor_.now() + barrier_patience;
  while (has_barrier(inode) && !barriers_.at(inode)->overdue) {
    const TimePoint look_at = executor_.now() + parked_patience;
    const TimerId timer = executor_.at(look_at, [this] { changed_.notify_all(); });
    while (has_barrier(inode) && executor_.now() < look_at) co_await changed_.next();
    executor_.cancel(timer);
    if (!has_barrier(inode) || parked_.contains(inode) || !gate.passing()) break;
    barriers_.at(inode)->overdue = executor_.now() > patience;
  }
}

bool Writers::is_barrier(std::uint32_t thread) const {
  return thread != 0 && std::any_of(barriers_.begin(), barriers_.end(), [&](const auto& entry) {
           return Notifier::thread(*entry.second->job) == thread;
         });
}

void Writers::passed(fs::InodeNumber inode) {
  const auto file = files_.find(inode);
  if (file != files_.end()) file->second.let_in = false;
  barriers_.erase(inode);
  changed_.notify_all();
}

}  // namespace plumeria::fuse
