#include "fuse/moved_directories.h"

#include <errno.h>
#include <sys/stat.h>

#include <algorithm>

#include "base/number.h"
#include "fuse/thread_state.h"

namespace plumeria::fuse {

namespace {

constexpr std::size_t threads_kept = 8;
constexpr std::size_t tries_max = 1024;  // of threads that have not come back
constexpr Duration move_patience = 2s, pause_after_failure = 10s;
constexpr std::size_t entries_at_once = 1024;
constexpr std::size_t depth_max =
    2048;  // Parents that are read at different times may form a ring.

// Empty if it has none there.
Task<Result<std::string>> name_in_parent(fs::Operations* operations, fs::Attributes directory) {
  for (std::uint64_t cookie = 0;;) {
    CO_TRY(const auto listing,
           co_await operations->readdir(directory.parent, cookie, entries_at_once, false));
    const auto& entries = listing.value;
    if (entries.empty()) co_return std::string();
    const auto entry = std::ranges::find(entries, directory.inode, &fs::DirectoryEntry::inode);
    if (entry != entries.end()) co_return entry->name == ".." ? std::string() : entry->name;
    cookie = entries.back().cookie;
  }
}

}  // namespace

MovedDirectories::MovedDirectories(os::RealExecutor& executor, const Device& device,
                                   KernelNames& names)
    : executor_(executor),
      device_(device),
      names_(names),
      notifier_(executor, device, threads_kept) {}

bool MovedDirectories::is_ours(std::uint32_t thread) const {
  return std::any_of(moves_.begin(), moves_.end(), [thread](const auto& entry) {
    return Notifier::thread(*entry.second.job) == thread;
  });
}

void MovedDirectories::told(const fs::Attributes& directory, fs::InodeNumber parent,
                            std::string_view name) {
  const auto [entry, is_new] = places_.try_emplace(directory.inode);
  Place& place = entry->second;
  if (is_new || place.generation != directory.generation) place = {parent, directory.generation};
  if (place.is_sure && place.parent == parent) return;
  place.is_sure = false;
  place.name = std::make_unique<std::string>(name);
  names_.may_move(directory.inode, parent);
}

void MovedDirectories::moved(fs::InodeNumber directory, fs::InodeNumber parent) {
  const auto place = places_.find(directory);
  if (place != places_.end()) place->second = {parent, place->second.generation};
}

void MovedDirectories::doubt(fs::InodeNumber directory) {
  const auto place = places_.find(directory);
  if (place != places_.end()) place->second.is_sure = false;
}

bool MovedDirectories::is_in(fs::InodeNumber directory, fs::InodeNumber parent) const {
  const auto place = places_.find(directory);
  return place != places_.end() && place->second.is_sure && place->second.parent == parent;
}

void MovedDirectories::found(const Request& request, const Parent& parent, const std::string& name,
                             const fs::Attributes& directory) {
  told(directory, parent.inode, name);
  if (is_in(directory.inode, parent.inode) || request.thread == 0 || is_ours(request.thread))
    return;
  if (tries_.size() >= tries_max) tries_.clear();
  tries_.insert_or_assign(request.thread, Try{parent, name, directory.inode});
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
    // To find the parent by its number the kernel looks its name up, which may be this one. And
    // names do not expire beside a LOOKUP.
    if (!name.empty() && (names_.are_expiring(request.inode) ||
                          waits_for_lookup(Notifier::thread(*under_way.job)))) {
      tries_.insert(std::move(node));
      co_return;
    }
  }
}

bool MovedDirectories::is_misplaced(const fs::Attributes& directory) const {
  if (directory.parent == fs::InodeNumber{} || directory.links == 0) return false;
  const auto place = places_.find(directory.inode);
  return place != places_.end() && place->second.generation == directory.generation &&
         !is_in(directory.inode, directory.parent);
}

bool MovedDirectories::is_held_back(const fs::Attributes& directory) const {
  if (!is_misplaced(directory)) return false;
  const fs::InodeNumber old = places_.at(directory.inode).parent;
  return old != directory.parent && names_.are_expiring(old);
}

// From the top, because the kernel moves nothing into what it takes to lie below it.
Task<void> MovedDirectories::put_in_place(fs::Operations* operations, fs::Attributes directory) {
  const auto place = places_.find(directory.inode);
  if (place == places_.end() || executor_.now() < place->second.next_try) co_return;
  std::vector<fs::Attributes> way_up(1, directory);
  while (way_up.back().inode != fs::root_inode) {
    const auto parent = co_await operations->getattr(way_up.back().parent);
    if (!parent || !S_ISDIR(parent->value.mode) || way_up.size() == depth_max) co_return;
    way_up.push_back(parent->value);
  }
  for (std::size_t i = way_up.size() - 1; i > 0; --i) {
    const Parent parent{way_up[i].inode, way_up[i].generation};
    if (is_misplaced(way_up[i - 1])) co_await put_into(operations, way_up[i - 1], parent);
  }
}

Task<void> MovedDirectories::put_into(fs::Operations* operations, fs::Attributes directory,
                                      Parent parent) {
  Place& place = places_.at(directory.inode);
  if (executor_.now() < place.next_try) co_return;
  Result<std::string> name;
  if (place.name) {
    name = *std::exchange(place.name, nullptr);
  } else {
    name = co_await name_in_parent(operations, directory);
  }
  if (!name || name->empty() || is_stopped_) co_return;
  const Move under_way = move({parent, *name, directory.inode});
  const TimePoint end = executor_.now() + move_patience;
  while (!under_way.watch->done && executor_.now() < end) {
    co_await Watch::wait(&executor_, under_way.watch);
  }
}

void MovedDirectories::give_up(fs::InodeNumber directory) {
  const auto place = places_.find(directory);
  if (place != places_.end()) place->second.next_try = executor_.now() + pause_after_failure;
}

MovedDirectories::Move MovedDirectories::move(const Try& last) {
  const auto [entry, is_new] = moves_.try_emplace(last.directory, executor_);
  const std::shared_ptr<Watch> watch = entry->second.watch;
  if (!is_new) return entry->second;
  struct Outcome {
    std::optional<std::uint64_t> inode;
    int error = ESTALE;
  };
  const auto there = std::make_shared<Outcome>();  // the job's, until it ends
  const auto work = [this, last, there, end = executor_.now() + move_patience] {
    while (there->error == ESTALE && executor_.now() < end) {
      there->inode =
          device_.look_up(raw(last.parent.inode), last.parent.generation, last.name, there->error);
    }
  };
  entry->second.job = notifier_.start(work, [this, last, there, watch] {
    if (there->inode == raw(last.directory)) moved(last.directory, last.parent.inode);
    if (there->error != 0 && there->error != ENOENT) give_up(last.directory);
    moves_.erase(last.directory);
    watch->done = true;
    watch->changed.notify_all();
  });
  return entry->second;
}

void MovedDirectories::stop() {
  is_stopped_ = true;
  tries_.clear();
  for (const auto& [directory, move] : moves_) {
    move.watch->done = true;
    move.watch->changed.notify_all();
  }
}

}  // namespace plumeria::fuse
