#include "fuse/moved_directories.h"

#include <errno.h>

#include <algorithm>

#include "base/number.h"
#include "fuse/thread_state.h"

namespace plumeria::fuse {

namespace {

constexpr std::size_t threads_max = 8;
constexpr std::size_t tries_max = 1024;  // of threads that have not come back
constexpr Duration move_patience = 2s;

}  // namespace

MovedDirectories::MovedDirectories(os::RealExecutor& executor, const Device& device)
    : executor_(executor), device_(device), notifier_(executor, device, threads_max) {}

bool MovedDirectories::is_ours(std::uint32_t thread) const {
  return std::any_of(moves_.begin(), moves_.end(), [thread](const auto& entry) {
    return Notifier::thread(*entry.second.job) == thread;
  });
}

void MovedDirectories::told(fs::InodeNumber directory, fs::InodeNumber parent) {
  const auto place = places_.try_emplace(directory, parent).first;
  if (place->second != parent) place->second = unsure;
}

void MovedDirectories::moved(fs::InodeNumber directory, fs::InodeNumber parent) {
  const auto place = places_.find(directory);
  if (place != places_.end()) place->second = parent;
}

bool MovedDirectories::is_in(fs::InodeNumber directory, fs::InodeNumber parent) const {
  const auto place = places_.find(directory);
  return place != places_.end() && place->second == parent;
}

void MovedDirectories::found(const Request& request, const Parent& parent, const std::string& name,
                             fs::InodeNumber directory) {
  told(directory, parent.inode);
  if (places_[directory] != unsure || request.thread == 0 || is_ours(request.thread)) return;
  if (tries_.size() >= tries_max) tries_.clear();
  tries_.insert_or_assign(request.thread, Try{parent, name, directory});
  // For a name without a path nothing but permissions is asked for at the second try.
  device_.notify(forget_attributes(raw(parent.inode)));
}

Task<void> MovedDirectories::settle(Request request, std::string name) {
  auto node = tries_.extract(request.thread);
  const Try& last = node.mapped();
  // This is the second try already, and we would wait for each other.
  if (request.inode == last.parent.inode && name == last.name) co_return;
  const Move under_way = move(last);
  const TimePoint end = executor_.now() + move_patience;
  while (!under_way.watch->done && executor_.now() < end) {
    co_await Watch::wait(&executor_, under_way.watch);
    if (under_way.watch->done || !Notifier::sleeps_without_progress(*under_way.job)) continue;
    // The first try got through, and goes on with the locks that our thread needs.
    if (changes_names(request.thread)) co_return;
    // To find the parent by its number the kernel looks its name up, which may be this one.
    if (!name.empty() && waits_for_lookup(Notifier::thread(*under_way.job))) {
      tries_.insert(std::move(node));
      co_return;
    }
  }
}

MovedDirectories::Move MovedDirectories::move(const Try& last) {
  const auto [entry, is_new] = moves_.try_emplace(last.directory, executor_);
  const std::shared_ptr<Watch> watch = entry->second.watch;
  if (!is_new) return entry->second;
  const auto there = std::make_shared<std::optional<std::uint64_t>>();  // the job's, until it ends
  const auto work = [this, last, there, end = executor_.now() + move_patience] {
    int error = ESTALE;
    while (error == ESTALE && executor_.now() < end) {
      *there = device_.look_up(raw(last.parent.inode), last.parent.generation, last.name, error);
    }
  };
  entry->second.job = notifier_.start(work, [this, last, there, watch] {
    if (*there == raw(last.directory)) moved(last.directory, last.parent.inode);
    moves_.erase(last.directory);
    watch->done = true;
    watch->changed.notify_all();
  });
  return entry->second;
}

void MovedDirectories::stop() {
  tries_.clear();
  for (const auto& [directory, move] : moves_) {
    move.watch->done = true;
    move.watch->changed.notify_all();
  }
}

}  // namespace plumeria::fuse
