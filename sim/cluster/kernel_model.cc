#include "sim/cluster/kernel_model.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "base/number.h"

namespace plumeria::sim {

Kernel::Kernel(Node& node, KernelOptions options, std::uint64_t seed, TaskScope& tasks)
    : node_(node),
      world_(node.world()),
      options_(options),
      random_(seed),
      renaming_(world_.executor),
      tasks_(tasks) {}
Kernel::~Kernel() = default;

// --- Caches --------------------------------------------------------------------------------------

Kernel::Inode& Kernel::inode_at(InodeNumber number) {
  auto& inode = inodes_[number];
  if (!inode) inode = std::make_unique<Inode>(world_, number);
  return *inode;
}

bool Kernel::covered(const std::vector<clerk::Pin>& pins, InodeNumber inode) {
  const lock::LockName name{lock::LockClass::inode, raw(inode)};
  return std::any_of(pins.begin(), pins.end(),
                     [&](const clerk::Pin& pin) { return pin.holds() && pin.name() == name; });
}

Task<void> Kernel::request_time() {
  ++count_.requests;
  const Duration time = random_.between(Duration{0}, options_.request_time_max);
  co_await sleep_for(world_, time);
}

void Kernel::trace(const char* what, InodeNumber inode, std::uint64_t number) {
  Simulation& simulation = node_.simulation();
  if (!simulation.tracing()) return;
  simulation.trace(node_.name(),
                   absl::StrCat("kernel: ", what, ", inode ", raw(inode), ", ", number));
}

// The mount is about to give the lock up and has done nothing for a request.
Task<void> Kernel::repeat_later() {
  ++count_.repeated;
  co_await sleep_for(world_, 100us);
}

void Kernel::take_attributes(const Attributes& attributes, bool is_covered) {
  Inode& inode = inode_at(attributes.inode);
  if (!is_covered && inode.size_valid) return;  // What is cached under a lock is not older.
  // The number is used again. Linux has another inode for it, and nobody finds what the old one
  // has.
  if (std::exchange(inode.generation, attributes.generation) != attributes.generation) {
    truncate_pages(inode, 0);
    inode.entries.clear();
    inode.listing.reset();
  }
  if (attributes.size < inode.size) {
    trace("cuts pages", attributes.inode, attributes.size);
    truncate_pages(inode, attributes.size);
    ++inode.pages_dropped;  // A WRITE that is under way drops its own then: PageGate::disturb().
  }
  inode.size = attributes.size;
  inode.size_valid = is_covered;
  inode.attributes.reset();
  if (is_covered) inode.attributes = attributes;
}

void Kernel::forget_attributes(InodeNumber inode) { inode_at(inode).attributes.reset(); }

void Kernel::directory_changed(InodeNumber directory) {
  forget_attributes(directory);
  inode_at(directory).listing.reset();
  ++inode_at(directory).changes;
}

// Linux drops what it has cached below a directory that it removes, and looks nothing up in it.
void Kernel::directory_removed(InodeNumber directory) {
  forget_attributes(directory);
  inode_at(directory).entries.clear();
  inode_at(directory).listing.reset();
  removed_directories_.push_back(directory);
}

void Kernel::forget_removed_directories() {
  std::erase_if(removed_directories_, [this](InodeNumber directory) {
    const bool is_used = inode_at(directory).use.use_count() > 1;
    if (!is_used) operations_->forget(directory);
    return !is_used;
  });
}

std::uint64_t Kernel::cached_generation(InodeNumber number) const {
  const auto found = inodes_.find(number);
  if (found == inodes_.end() || found->second->use.use_count() == 1) return 0;
  return found->second->generation;
}

// The pages beyond `size` go, the last one is zero from there on.
void Kernel::truncate_pages(Inode& inode, std::uint64_t size) {
  const std::uint64_t first_gone = (size + page_size - 1) / page_size;
  inode.pages.erase(inode.pages.lower_bound(first_gone), inode.pages.end());
  const auto last = inode.pages.find(size / page_size);
  if (last == inode.pages.end()) return;
  auto& bytes = last->second.bytes;
  std::fill(bytes.begin() + static_cast<std::ptrdiff_t>(size % page_size), bytes.end(),
            std::byte{0});
}

void Kernel::shrink() {
  for (auto& [number, inode] : inodes_) {
    if (random_.with_probability(1, 2)) inode->attributes.reset();
    if (random_.with_probability(1, 2)) inode->entries.clear();
    if (random_.with_probability(1, 2)) inode->listing.reset();
    std::erase_if(inode->pages, [&](const auto& page) {
      return !page.second.dirty && random_.with_probability(1, 2);
    });
  }
}

// --- Attributes ----------------------------------------------------------------------------------

Task<Result<Attributes>> Kernel::attributes_of(InodeNumber number) {
  if (const auto& cached = inode_at(number).attributes) {
    ++count_.served_attributes;
    co_return *cached;
  }
  co_await request_time();
  trace("sends GETATTR", number);
  auto reply = co_await operations_->getattr(number);
  if (!reply) co_return fail(std::move(reply).error());
  take_attributes(reply->value, covered(reply->pins, number));
  co_return reply->value;
}

Task<Status> Kernel::refresh_size(InodeNumber number) {
  if (inode_at(number).size_valid) co_return Status{};
  auto attributes = co_await attributes_of(number);
  if (!attributes) co_return fail(std::move(attributes).error());
  co_return Status{};
}

Task<Result<Attributes>> Kernel::stat(std::string path) {
  auto inode = co_await must_find(path);
  if (!inode) co_return fail(std::move(inode).error());
  co_return co_await attributes_of(*inode);
}

Task<Result<Attributes>> Kernel::fstat(Descriptor descriptor) {
  ++count_.calls;
  auto file = file_of(descriptor);
  if (!file) co_return fail(std::move(file).error());
  co_return co_await attributes_of(file->inode);
}

Task<Status> Kernel::chmod(std::string path, std::uint32_t mode) {
  return change_attributes(std::move(path), {.mode = mode});
}

Task<Status> Kernel::chown(std::string path, std::optional<std::uint32_t> uid,
                           std::optional<std::uint32_t> gid) {
  return change_attributes(std::move(path), {.uid = uid, .gid = gid, .kill_suid = true});
}

Task<Status> Kernel::utimens(std::string path, std::optional<WallTime> atime,
                             std::optional<WallTime> mtime) {
  return change_attributes(std::move(path), {.atime = atime, .mtime = mtime});
}

Task<Status> Kernel::change_attributes(std::string path, fs::Changes changes) {
  auto inode = co_await must_find(path);
  if (!inode) co_return fail(std::move(inode).error());
  auto guard = co_await inode_at(*inode).changing.lock();
  co_await request_time();
  auto reply = co_await operations_->setattr(*inode, changes, caller(), fs::Access::normal);
  if (!reply) co_return fail(std::move(reply).error());
  take_attributes(reply->value, covered(reply->pins, *inode));
  co_return Status{};
}

Task<Result<std::optional<Bytes>>> Kernel::getxattr(std::string path, std::string name) {
  CO_TRY(const Used inode, co_await must_find(path));
  co_await request_time();
  auto reply = co_await operations_->getxattr(inode, name);
  if (!reply) co_return fail(std::move(reply).error());
  co_return std::move(reply->value);
}

Task<Result<std::vector<std::string>>> Kernel::listxattr(std::string path) {
  CO_TRY(const Used inode, co_await must_find(path));
  co_await request_time();
  co_return co_await operations_->listxattr(inode);
}

Task<Status> Kernel::setxattr(std::string path, std::string name, Bytes value,
                              std::uint32_t flags) {
  CO_TRY(const Used inode, co_await must_find(path));
  auto guard = co_await inode_at(inode).changing.lock();
  co_await request_time();
  auto done = co_await operations_->setxattr(inode, name, std::move(value), flags, false, {});
  forget_attributes(inode);
  co_return done;
}

Task<Status> Kernel::removexattr(std::string path, std::string name) {
  CO_TRY(const Used inode, co_await must_find(path));
  auto guard = co_await inode_at(inode).changing.lock();
  co_await request_time();
  auto done = co_await operations_->removexattr(inode, name, {});
  forget_attributes(inode);
  co_return done;
}

// --- Requests that may be kept back --------------------------------------------------------------

Task<fs::Access> Kernel::turn(InodeNumber number, RequestKind kind, std::shared_ptr<Kept>* kept) {
  for (;;) {
    Inode& inode = inode_at(number);
    if (inode.holds == 0) co_return fs::Access::normal;
    if (kind == RequestKind::write_page && inode.drops > 0) co_return fs::Access::under_revoke;
    const auto request = std::make_shared<Kept>(world_.executor, kind);
    inode.kept.push_back(request);
    ++count_.kept;
    // A drop may wait for a page that this holds up.
    if (kind == RequestKind::truncate && inode.drops > 0) inode.answered.notify_all();
    while (!request->over && !request->under_revoke) co_await request->changed.next();
    if (!request->under_revoke) continue;
    ++count_.answered_under_revoke;
    *kept = request;
    co_return fs::Access::under_revoke;
  }
}

// The request that had its turn under a revoke is answered.
void Kernel::turn_over(const std::shared_ptr<Kept>& kept) {
  if (!kept) return;
  kept->over = true;
  kept->changed.notify_all();
}

Task<void> Kernel::answer_kept(InodeNumber number, RequestKind kind) {
  for (;;) {
    auto& kept = inode_at(number).kept;
    const auto found = std::find_if(kept.begin(), kept.end(),
                                    [&](const auto& request) { return request->kind == kind; });
    if (found == kept.end()) co_return;
    const std::shared_ptr<Kept> request = *found;
    kept.erase(found);
    request->under_revoke = true;
    request->changed.notify_all();
    while (!request->over) co_await request->changed.next();
  }
}

void Kernel::hold(InodeNumber number) {
  trace("hold", number);
  ++inode_at(number).holds;
}

void Kernel::release(InodeNumber number) {
  trace("release", number);
  Inode& inode = inode_at(number);
  CHECK(inode.holds > 0);
  if (--inode.holds > 0) return;
  for (const auto& request : std::exchange(inode.kept, {})) {
    request->over = true;
    request->changed.notify_all();
  }
}

Task<void> Kernel::drop(InodeNumber number, mount::Invalidation what) {
  trace("drop", number, (what.attributes ? 1 : 0) + (what.pages ? 2 : 0) + (what.names ? 4 : 0));
  Inode& inode = inode_at(number);
  ++count_.drops;
  if (what.names) {
    inode.entries.clear();
    inode.listing.reset();
    ++inode.names_dropped;
  }
  if (what.pages) co_await drop_pages(number);
  if (what.attributes) {
    inode.attributes.reset();
    inode.size_valid = false;
  }
  trace("dropped", number);
  co_await sleep_for(world_, random_.between(Duration{0}, options_.request_time_max));
}

Task<void> Kernel::drop_pages(InodeNumber number) {
  Inode& inode = inode_at(number);
  ++inode.drops;
  ++inode.pages_dropped;
  co_await answer_kept(number, RequestKind::write_page);
  for (;;) {
    std::erase_if(inode.pages, [](const auto& page) { return !page.second.dirty; });
    if (inode.pages.empty() && inode.writing.empty() && inode.reading == 0) break;
    if (inode.truncating) co_await answer_kept(number, RequestKind::truncate);
    // Also requests that block nothing may be answered under the lock.
    if (random_.with_probability(1, 4)) co_await answer_kept(number, RequestKind::read);
    if (random_.with_probability(1, 4)) co_await answer_kept(number, RequestKind::write);
    if (!inode.pages.empty()) {
      ++count_.dirty_pages_at_drop;
      (void)co_await write_back_page(number, inode.pages.begin()->first);
    } else if (!inode.writing.empty() || inode.reading > 0) {
      co_await inode.answered.next();
    }
  }
  --inode.drops;
  ++inode.pages_dropped;
}

void Kernel::lost_data(InodeNumber number) {
  tasks_.spawn(forget_pages(number, std::make_shared<std::uint64_t>(1)));
}

// Of one inode whose lock does not go.
Task<void> Kernel::forget_pages(InodeNumber number, std::shared_ptr<std::uint64_t> left) {
  hold(number);
  co_await drop_pages(number);
  inode_at(number).attributes.reset();
  inode_at(number).size_valid = false;
  release(number);
  --*left;
}

Task<void> Kernel::tell_what_is_held_up(Duration after) {
  co_await sleep_for(world_, after);
  for (const auto& [number, inode] : inodes_) {
    if (inode->drops > 0 && held_up_) held_up_(number);
  }
}

Task<bool> Kernel::invalidate_all(TimePoint deadline) {
  tasks_.spawn(tell_what_is_held_up((deadline - world_.clock.now()) / 2));
  const auto left = std::make_shared<std::uint64_t>(0);
  for (auto& [number, inode] : inodes_) {
    inode->entries.clear();
    inode->listing.reset();
    ++inode->names_dropped;
    inode->attributes.reset();
    inode->size_valid = false;
    if (inode->drops > 0) {  // Its own revoke does the rest, unless a request waits for the disk.
      std::erase_if(inode->pages, [](const auto& page) { return !page.second.dirty; });
      ++inode->pages_dropped;
      continue;
    }
    ++*left;
    tasks_.spawn(forget_pages(number, left));
  }
  while (*left > 0 && world_.clock.now() < deadline) co_await sleep_for(world_, 1ms);
  co_return *left == 0;
}

}  // namespace plumeria::sim
