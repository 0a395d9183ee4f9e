#include "sim/cluster/kernel/model.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "lock_service/clerk/changes/notices.h"
#include "node/fuse/page_size.h"
#include "runtime/base/number.h"

const std::uint64_t plumeria::fuse::page_size = plumeria::sim::Kernel::page_size;

namespace plumeria::sim {

Kernel::Kernel(Node& node, KernelOptions options, std::uint64_t seed, TaskScope& tasks)
    : node_(node),
      world_(node.world()),
      options_(options),
      random_(seed),
      last_unique_(options.requests_before.value_or(0)),
      renaming_(world_.executor),
      dentries_({.timeout = options.cache_timeout}),
      old_files_({options.cache_timeout, is_alone() ? std::nullopt : options.old_file_age}, names_),
      handles_({.is_alone = is_alone(), .direct_may_map = options.direct_may_map}),
      tasks_(tasks) {
  CHECK(options.direct_may_map || !is_alone());  // An append through the pages is not modelled.
}
Kernel::~Kernel() = default;

// --- Caches --------------------------------------------------------------------------------------

Kernel::Inode& Kernel::inode_at(InodeNumber number) {
  auto& inode = inodes_[number];
  if (!inode) inode = std::make_unique<Inode>(world_, number, count_.gates);
  return *inode;
}

TimePoint Kernel::valid_until(Duration timeout) const {
  return timeout == fuse::for_ever ? TimePoint::max() : now() + timeout;
}

bool Kernel::is_old(const Attributes& file) const {
  return old_files_.is_old(world_.clock.wall(), file) && !handles_.has_writer(file.inode);
}

bool Kernel::covered(const Pins& pins, InodeNumber inode) {
  const lock::LockName name{lock::LockClass::inode, raw(inode)};
  return std::any_of(pins.begin(), pins.end(),
                     [&](const clerk::Pin& pin) { return pin.holds() && pin.name() == name; });
}

Task<void> Kernel::request_time() {
  ++count_.requests;
  const Duration time = random_.between(Duration{0}, options_.request_time_max);
  co_await sleep_for(world_, time);
}

Kernel::Request Kernel::new_request(fs::Caller by) {
  if (!options_.requests_before) return {by};
  by.request = ++last_unique_;
  return {by, await_answer(by.request)};
}

std::shared_ptr<const void> Kernel::await_answer(std::uint64_t request) {
  unanswered_->insert(request);
  return {nullptr, [all = unanswered_, request](const void*) { all->erase(request); }};
}

void Kernel::trace(const char* what, InodeNumber inode, std::uint64_t number) {
  Simulation& simulation = node_.simulation();
  if (!simulation.tracing()) return;
  simulation.trace(node_.name(),
                   absl::StrCat("kernel: ", what, ", inode ", raw(inode), ", ", number));
}

void Kernel::take_attributes(const Attributes& attributes, bool is_covered) {
  Inode& inode = inode_at(attributes.inode);
  if (!is_covered && inode.size_valid) return;  // What is cached under a lock is not older.
  // The number is used again. Linux has another inode for it, and nobody finds what the old one
  // has.
  if (std::exchange(inode.generation, attributes.generation) != attributes.generation) {
    inode.cut_pages(0);
    inode.entries.clear();
  }
  if (attributes.size < inode.size) {
    trace("cuts pages", attributes.inode, attributes.size);
    inode.cut_pages(attributes.size);
    // The last page may have lost the bytes of a WRITE that is under way.
    inode.erase_clean_pages(fuse::Range::of(attributes.size, 1));
    inode.gate.policy().disturb();
  }
  inode.size = attributes.size;
  inode.invalidate_attributes();
  old_files_.attributes_outdated(inode.number);
  // Every path through a directory whose dentries are unchecked has to begin with a GETATTR.
  if (!is_covered || !dentries_.is_checked(now(), inode.number, dentries_.stamp())) return;
  inode.size_valid = true;
  inode.attributes = attributes;
  const Duration timeout = is_old(attributes) ? fuse::long_timeout : options_.cache_timeout;
  inode.attributes_valid_until = valid_until(old_files_.limit(now(), inode.number, timeout));
  if (is_old(attributes)) old_files_.attributes_cached(inode.number);
}

void Kernel::forget_attributes(InodeNumber inode) {
  inode_at(inode).attributes.reset();
  old_files_.attributes_outdated(inode);
}

void Kernel::Inode::invalidate_attributes() {
  attributes.reset();
  size_valid = false;
}

bool Kernel::Inode::is_dirty(std::uint64_t page) const {
  const auto found = pages.find(page);
  return found != pages.end() && found->second.dirty;
}

bool Kernel::Inode::has_dirty_pages() const {
  return std::ranges::any_of(pages, [](const auto& page) { return page.second.dirty; });
}

void Kernel::Inode::erase_clean_pages(fuse::Range range) {
  if (range.empty()) return;
  for (auto page = pages.lower_bound(range.begin / page_size);
       page != pages.end() && page->first * page_size < range.end;) {
    page = page->second.dirty ? std::next(page) : pages.erase(page);
  }
}

void Kernel::Inode::cut_pages(std::uint64_t end) {
  pages.erase(pages.lower_bound((end + page_size - 1) / page_size), pages.end());
  const auto last = pages.find(end / page_size);
  if (last == pages.end()) return;
  auto& bytes = last->second.bytes;
  std::fill(bytes.begin() + static_cast<std::ptrdiff_t>(end % page_size), bytes.end(),
            std::byte{0});
}

void Kernel::Inode::copy_into_pages(std::uint64_t offset, ByteView data) {
  while (!data.empty()) {
    const std::uint64_t inside = offset % page_size;
    const std::uint64_t part = std::min<std::uint64_t>(data.size(), page_size - inside);
    if (part == page_size || pages.contains(offset / page_size)) {
      std::copy_n(data.begin(), part,
                  pages[offset / page_size].bytes.begin() + static_cast<std::ptrdiff_t>(inside));
    }
    data = data.subspan(part);
    offset += part;
  }
}

void Kernel::shrink() {
  for (auto& [number, inode] : inodes_) {
    if (random_.with_probability(1, 2)) inode->attributes.reset();
    if (random_.with_probability(1, 2)) inode->entries.clear();
    std::erase_if(inode->pages, [&](const auto& page) {
      return !page.second.dirty && random_.with_probability(1, 2);
    });
  }
}

// --- Attributes ----------------------------------------------------------------------------------

Task<Result<Attributes>> Kernel::attributes_of(InodeNumber number) {
  if (const Inode& inode = inode_at(number);
      inode.attributes && now() < inode.attributes_valid_until) {
    ++count_.served_attributes;
    co_return *inode.attributes;
  }
  co_await request_time();
  trace("sends GETATTR", number);
  CO_TRY_STATUS(co_await check_entries(number));
  expire_old_names(number);
  auto reply = co_await operations_->getattr(number);
  if (!reply) co_return fail(std::move(reply).error());
  if (old_files_.is_overdue(number)) expire_old_names(number);
  take_attributes(reply->value, covered(reply->pins, number));
  co_return reply->value;
}

Task<Status> Kernel::refresh_size(InodeNumber number) {
  if (inode_at(number).size_valid) co_return Status{};
  auto attributes = co_await attributes_of(number);
  if (!attributes) co_return fail(std::move(attributes).error());
  co_return Status{};
}

void Kernel::catch_up() {
  std::vector<InodeNumber> files = handles_.open_files();
  std::ranges::sort(files);
  for (const InodeNumber number : files) follow_file({raw(number)}, [] {});
}

void Kernel::follow_file(const lock::FileChange& change, Callback done) {
  const InodeNumber number{change.inode};
  Inode& inode = inode_at(number);
  if (change.kind != lock::FileChangeKind::grown || inode.size_valid ||
      operations_->has_lock(number)) {
    return tasks_.spawn(reload(number, std::move(done)));
  }
  trace("raises the size", number, change.size);
  inode.size = std::max(inode.size, change.size);
  done();
}

Task<void> Kernel::reload(InodeNumber number, Callback done) {
  co_await request_time();
  if (handles_.is_open(number)) {
    const Use use = use_of(number);
    (void)co_await attributes_of(number);
  }
  done();
}

// Unlike the daemon, the model waits after the reply, so no request holds the pages up meanwhile.
Task<void> Kernel::wait_for_listeners(InodeNumber number) {
  const std::shared_ptr<clerk::Announcement> notice = operations_->pending_notice(number);
  while (notice != nullptr && !notice->has_ended) co_await notice->ended.next();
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
  auto reply =
      co_await operations_->setattr(*inode, changes, new_request(caller()), fs::Access::normal);
  if (!reply) co_return fail(std::move(reply).error());
  take_attributes(reply->value, covered(reply->pins, *inode));
  reply->pins.clear();
  co_await wait_for_listeners(*inode);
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
  auto done =
      co_await operations_->setxattr(inode, name, std::move(value), flags, false, new_request());
  forget_attributes(inode);
  co_return done;
}

Task<Status> Kernel::removexattr(std::string path, std::string name) {
  CO_TRY(const Used inode, co_await must_find(path));
  auto guard = co_await inode_at(inode).changing.lock();
  co_await request_time();
  auto done = co_await operations_->removexattr(inode, name, new_request());
  forget_attributes(inode);
  co_return done;
}

}  // namespace plumeria::sim
