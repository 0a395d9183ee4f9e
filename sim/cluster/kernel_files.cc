// What the model of the kernel does with open files: their pages, mappings and locks.
#include <absl/strings/str_cat.h>
#include <linux/falloc.h>
#include <sys/stat.h>

#include <algorithm>

#include "base/number.h"
#include "sim/cluster/kernel_model.h"

namespace plumeria::sim {
namespace {

// Numbers of the interface between kernel and daemon.
constexpr std::uint32_t open_read_write = 2, open_append = 02000, open_exclusive = 0200,
                        open_truncate = 01000, open_durable = 010000;
constexpr int retries_max = 40;  // of an open that races with others

}  // namespace

// --- Files ---------------------------------------------------------------------------------------

Result<Kernel::File> Kernel::file_of(Descriptor descriptor) const {
  const auto found = files_.find(descriptor);
  if (found == files_.end()) return fail(Errc::bad_handle);
  return found->second;
}

InodeNumber Kernel::inode_of(Descriptor descriptor) const { return files_.at(descriptor).inode; }

std::string Kernel::what_is_cached(InodeNumber number) const {
  const auto found = inodes_.find(number);
  if (found == inodes_.end()) return "";
  const Inode& inode = *found->second;
  if (inode.attributes || inode.size_valid) return "attributes";
  if (!inode.entries.empty() || inode.listing) return "names";
  // A write(2) puts its bytes into the cache before the mount orders it.
  if (!inode.pages.empty() && !inode.changing.is_locked()) return "pages";
  return "";
}

Task<Result<Descriptor>> Kernel::open(std::string path, OpenFlags flags, std::uint32_t mode) {
  if (flags.nameless) {
    CO_TRY(const Found in, co_await find(path));
    if (in.type != S_IFDIR) co_return fail(in.inode ? Errc::not_directory : Errc::no_entry);
    co_return co_await create(*in.inode, "", flags, mode);
  }
  auto at = co_await resolve(path);
  if (!at) co_return fail(std::move(at).error());
  if (at->name.empty()) co_return fail(Errc::is_directory);
  for (int attempt = 0; attempt < retries_max; ++attempt) {
    auto found = co_await look_up(at->parent, at->name);
    if (!found) co_return fail(std::move(found).error());
    if (found->inode) {
      if (flags.create && flags.exclusive) co_return fail(Errc::exist);
      if (found->type == S_IFDIR) co_return fail(Errc::is_directory);
      if (found->type == S_IFLNK) co_return fail(Errc::loop);
      if (found->type != S_IFREG) co_return fail(Errc::no_device);
      auto opened = co_await open_found(*found->inode, flags);
      if (opened || opened.error().code != Errc::stale) co_return opened;
      inode_at(at->parent).entries.erase(at->name);  // Removed meanwhile: look again.
      continue;
    }
    if (!flags.create) co_return fail(Errc::no_entry);
    auto created = co_await create(at->parent, at->name, flags, mode);
    const bool lost_race = !created && created.error().code == Errc::exist && !flags.exclusive;
    if (!lost_race) co_return created;
    inode_at(at->parent).entries.erase(at->name);
  }
  co_return fail(Errc::stale, path);
}

Task<Result<Descriptor>> Kernel::create(InodeNumber parent, std::string name, OpenFlags flags,
                                        std::uint32_t mode) {
  auto guard = co_await inode_at(parent).changing.lock();
  if (!flags.nameless) {
    CO_TRY(const Found found, co_await look_up(parent, name));
    if (found.inode) co_return fail(Errc::exist);
  }
  co_await request_time();
  std::uint32_t number = open_read_write;
  if (flags.durable) number |= open_durable;
  if (flags.append) number |= open_append;
  if (flags.exclusive) number |= open_exclusive;
  if (flags.truncate) number |= open_truncate;
  auto made = co_await operations_->create(parent, name, mode, number, caller());
  if (!made) co_return fail(std::move(made).error());
  if (flags.nameless) {
    take_attributes(made->entry.value, covered(made->entry.pins, made->entry.value.inode));
  } else {
    entry_made(parent, name, made->entry);
  }
  co_return add_file(File{made->entry.value.inode, made->handle, flags});
}

Descriptor Kernel::add_file(File file) {
  const Descriptor descriptor{++last_descriptor_};
  files_.emplace(descriptor, file);
  return descriptor;
}

Task<Result<Descriptor>> Kernel::open_found(InodeNumber inode, OpenFlags flags) {
  co_await request_time();
  std::uint32_t number = flags.writable ? open_read_write : 0;
  if (flags.durable) number |= open_durable;
  if (flags.append) number |= open_append;
  auto handle = co_await operations_->open(inode, number);
  if (!handle) co_return fail(std::move(handle).error());
  const Descriptor descriptor = add_file(File{inode, *handle, flags});
  if (!flags.truncate) co_return descriptor;
  auto emptied = co_await set_size(inode, 0);
  if (emptied) co_return descriptor;
  (void)co_await close(descriptor);
  co_return fail(std::move(emptied).error());
}

Task<Status> Kernel::close(Descriptor descriptor) {
  ++count_.calls;
  auto file = file_of(descriptor);
  if (!file) co_return fail(std::move(file).error());
  Status written;
  if (file->flags.writable) written = co_await write_back(file->inode);
  const bool locked = files_.at(descriptor).has_file_lock;
  files_.erase(descriptor);
  co_await request_time();
  if (locked) {
    (void)co_await operations_->drop_file_locks(file->inode, true, raw(descriptor));
  }
  if (file->has_byte_locks) {
    (void)co_await operations_->drop_file_locks(file->inode, false, raw(descriptor));
  }
  auto released = co_await operations_->release(file->handle);
  co_return written ? released : written;
}

Task<Result<Bytes>> Kernel::pread(Descriptor descriptor, std::uint64_t offset, std::uint32_t size) {
  ++count_.calls;
  auto file = file_of(descriptor);
  if (!file) co_return fail(std::move(file).error());
  Bytes result;
  while (size > 0) {
    const std::uint64_t inside = offset % page_size;
    const auto part = static_cast<std::uint32_t>(std::min<std::uint64_t>(size, page_size - inside));
    auto bytes = co_await read_in_page(file->inode, offset, part);
    if (!bytes) co_return fail(std::move(bytes).error());
    result.insert(result.end(), bytes->begin(), bytes->end());
    if (bytes->size() < part) break;
    offset += part;
    size -= part;
  }
  co_return result;
}

// Of one page; what it has is decided at one moment.
Task<Result<Bytes>> Kernel::read_in_page(InodeNumber number, std::uint64_t offset,
                                         std::uint32_t size) {
  Inode& inode = inode_at(number);
  if (offset + size > inode.size) {
    auto refreshed = co_await refresh_size(number);
    if (!refreshed) co_return fail(std::move(refreshed).error());
  }
  if (offset >= inode.size) co_return Bytes{};
  const auto page = inode.pages.find(offset / page_size);
  if (page == inode.pages.end()) co_return co_await fill_page(number, offset, size);
  ++count_.served_pages;
  const std::uint64_t length = std::min<std::uint64_t>(size, inode.size - offset);
  const auto from = page->second.bytes.begin() + static_cast<std::ptrdiff_t>(offset % page_size);
  co_return Bytes(from, from + static_cast<std::ptrdiff_t>(length));
}

// Sends a READ for the page of `offset` and some after it. What the reply has for the caller is
// returned: the page may be dropped again before the caller looks at the cache.
Task<Result<Bytes>> Kernel::fill_page(InodeNumber number, std::uint64_t offset,
                                      std::uint32_t size) {
  Inode& inode = inode_at(number);
  const std::uint64_t first = offset / page_size;
  const std::uint64_t wanted = random_.between(1, options_.read_ahead_pages);
  const std::uint64_t start = first * page_size;
  co_await request_time();
  std::shared_ptr<Kept> kept;
  std::uint64_t pages = 0, length = 0, writes_before = 0;
  Result<Bytes> reply;
  for (;;) {
    // A page's WRITE can be under way longer than the page is in the cache (fuse_readahead waits).
    const auto is_written = [&] {
      const auto written = inode.writing.lower_bound(first);
      return written != inode.writing.end() && *written < first + wanted;
    };
    while (is_written()) co_await inode.answered.next();
    const fs::Access access = co_await turn(number, RequestKind::read, &kept);
    if (access == fs::Access::normal) ++inode.reading;
    trace("sends READ", number, start);
    // It ends before the next page that is there (page_cache_ra_unbounded in Linux).
    for (pages = 1; pages < wanted && !inode.pages.contains(first + pages);) ++pages;
    length = pages * page_size;
    writes_before = inode.writes_sent;
    reply = co_await operations_->read(number, start, static_cast<std::uint32_t>(length), access);
    if (access == fs::Access::normal && --inode.reading == 0) inode.answered.notify_all();
    trace(access == fs::Access::normal ? "READ" : "READ under revoke", number, start);
    if (reply || reply.error().code != Errc::again) break;
    turn_over(kept);
    kept.reset();
    co_await repeat_later();
  }
  if (!reply) {
    turn_over(kept);
    co_return fail(std::move(reply).error());
  }
  const std::uint64_t end = start + reply->size();
  if (reply->size() < length && end < inode.size && !inode.changing.is_locked()) {
    inode.size = end;
    inode.size_valid = false;
  }
  // Linux keeps the pages locked while they are read, so that nobody has written to them since.
  const bool may_fill = inode.writes_sent == writes_before;
  for (std::uint64_t i = 0; may_fill && i < pages && i * page_size < reply->size(); ++i) {
    const auto [page, is_new] = inode.pages.try_emplace(first + i);
    if (!is_new) continue;  // A mapping or a WRITE was faster.
    const std::uint64_t part = std::min<std::uint64_t>(page_size, reply->size() - i * page_size);
    std::copy_n(reply->begin() + static_cast<std::ptrdiff_t>(i * page_size), part,
                page->second.bytes.begin());
  }
  turn_over(kept);
  const std::uint64_t stop = std::min(offset + size, end);
  if (stop <= offset) co_return Bytes{};
  const auto from = reply->begin() + static_cast<std::ptrdiff_t>(offset - start);
  co_return Bytes(from, from + static_cast<std::ptrdiff_t>(stop - offset));
}

Task<Result<std::uint64_t>> Kernel::pwrite(Descriptor descriptor, std::uint64_t offset,
                                           Bytes data) {
  ++count_.calls;
  auto file = file_of(descriptor);
  if (!file) co_return fail(std::move(file).error());
  if (!file->flags.writable) co_return fail(Errc::bad_handle);
  auto guard = co_await inode_at(file->inode).changing.lock();
  const std::uint64_t size = data.size();
  auto written = co_await write_through(file->inode, offset, std::move(data), file->flags);
  if (!written) co_return fail(std::move(written).error());
  co_return size;
}

Task<Status> Kernel::write_through(InodeNumber number, std::uint64_t offset, Bytes data,
                                   OpenFlags flags) {
  const bool append = flags.append;
  Inode& inode = inode_at(number);
  const SharedBytes bytes(std::move(data));
  const auto is_touched = [&](std::uint64_t page) {
    return page >= offset / page_size && page * page_size < offset + bytes.size();
  };
  std::uint64_t drops_before = 0;
  for (;;) {
    if (!append) copy_into_pages(inode, offset, bytes.view(), PagesMissing::made);
    drops_before = inode.pages_dropped;
    co_await request_time();
    // It does not overtake a mapping's page that is on its way (fuse_send_write_pages() in Linux).
    while (!append && std::ranges::any_of(inode.writing, is_touched)) {
      co_await inode.answered.next();
    }
    std::shared_ptr<Kept> kept;
    const fs::Access access = co_await turn(number, RequestKind::write, &kept);
    trace("sends WRITE", number, offset);
    ++inode.writes_sent;
    auto reply =
        co_await operations_->write(number, offset, bytes, append, &user_, flags.durable, access);
    trace(access == fs::Access::normal ? "WRITE" : "WRITE under revoke", number, offset);
    if (!reply && reply.error().code == Errc::again) {
      turn_over(kept);
      co_await repeat_later();
      continue;
    }
    if (!reply) {
      erase_pages(inode, offset, bytes.size());
      turn_over(kept);
      co_return fail(std::move(reply).error());
    }
    inode.attributes.reset();
    if (append) {
      erase_pages(inode, reply->offset, bytes.size());
      // Those that a mapping has changed stay, and would be written without what was appended.
      if (drops_before == inode.pages_dropped) {
        copy_into_pages(inode, reply->offset, bytes.view(), PagesMissing::left_out);
      }
      inode.size_valid = false;
    } else {
      // The range's pages may be those of somebody else by now.
      if (drops_before != inode.pages_dropped) erase_pages(inode, offset, bytes.size());
      inode.size = std::max(inode.size, offset + bytes.size());
    }
    turn_over(kept);
    co_return Status{};
  }
}

// What a WRITE changes in the cache before it is sent: pages that are there, and whole ones.
void Kernel::copy_into_pages(Inode& inode, std::uint64_t offset, ByteView data,
                             PagesMissing missing) {
  while (!data.empty()) {
    const std::uint64_t inside = offset % page_size;
    const std::uint64_t part = std::min<std::uint64_t>(data.size(), page_size - inside);
    auto page = inode.pages.find(offset / page_size);
    if (page == inode.pages.end() && part == page_size && missing == PagesMissing::made) {
      page = inode.pages.try_emplace(offset / page_size).first;
    }
    if (page != inode.pages.end()) {
      std::copy_n(data.begin(), part,
                  page->second.bytes.begin() + static_cast<std::ptrdiff_t>(inside));
    }
    data = data.subspan(part);
    offset += part;
  }
}

void Kernel::erase_pages(Inode& inode, std::uint64_t offset, std::uint64_t size) {
  const std::uint64_t first = offset / page_size, last = (offset + size - 1) / page_size;
  for (auto page = inode.pages.lower_bound(first);
       page != inode.pages.end() && page->first <= last;) {
    page = page->second.dirty ? std::next(page) : inode.pages.erase(page);
  }
}

Task<Status> Kernel::set_size(InodeNumber number, std::uint64_t size) {
  Inode& inode = inode_at(number);
  auto guard = co_await inode.changing.lock();
  // No dirty page is sent from here until the answer; those under way are awaited.
  inode.truncating = true;
  while (!inode.writing.empty()) co_await inode.answered.next();
  fs::Changes changes;
  changes.size = size;
  changes.kill_suid = true;
  for (;;) {
    co_await request_time();
    std::shared_ptr<Kept> kept;
    const fs::Access access = co_await turn(number, RequestKind::truncate, &kept);
    auto reply = co_await operations_->setattr(number, changes, caller(), access);
    trace(access == fs::Access::normal ? "truncate" : "truncate under revoke", number, size);
    const bool again = !reply && reply.error().code == Errc::again;
    if (reply) {
      truncate_pages(inode, size);
      take_attributes(reply->value, covered(reply->pins, number));
    }
    if (!again) inode.truncating = false;
    turn_over(kept);
    inode.answered.notify_all();
    if (again) {
      co_await repeat_later();
      continue;
    }
    if (!reply) co_return fail(std::move(reply).error());
    co_return Status{};
  }
}

// As set_size(): what is dirty goes out first, what is zeroed is forgotten afterwards.
Task<Status> Kernel::change_space(InodeNumber number, std::uint64_t offset, std::uint64_t length,
                                  std::uint32_t mode) {
  Inode& inode = inode_at(number);
  auto guard = co_await inode.changing.lock();
  CO_TRY_STATUS(co_await write_back(number));
  for (;;) {
    co_await request_time();
    std::shared_ptr<Kept> kept;
    const fs::Access access = co_await turn(number, RequestKind::truncate, &kept);
    auto done = co_await operations_->fallocate(number, offset, length, mode, &user_, access);
    trace(access == fs::Access::normal ? "fallocate" : "fallocate under revoke", number, offset);
    const bool again = !done && done.error().code == Errc::again;
    if (done) {
      const bool zeroes = (mode & (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE)) != 0;
      if (zeroes) erase_pages(inode, offset, length);
      if ((mode & FALLOC_FL_KEEP_SIZE) == 0) inode.size = std::max(inode.size, offset + length);
      forget_attributes(number);
    }
    turn_over(kept);
    inode.answered.notify_all();
    if (!again) co_return done;
    co_await repeat_later();
  }
}

Task<Status> Kernel::fallocate(Descriptor descriptor, std::uint64_t offset, std::uint64_t length,
                               std::uint32_t mode) {
  ++count_.calls;
  CO_TRY(const File file, file_of(descriptor));
  if (!file.flags.writable) co_return fail(Errc::invalid);
  co_return co_await change_space(file.inode, offset, length, mode);
}

Task<Status> Kernel::ftruncate(Descriptor descriptor, std::uint64_t size) {
  ++count_.calls;
  auto file = file_of(descriptor);
  if (!file) co_return fail(std::move(file).error());
  if (!file->flags.writable) co_return fail(Errc::invalid);
  co_return co_await set_size(file->inode, size);
}

Task<Status> Kernel::truncate(std::string path, std::uint64_t size) {
  auto found = co_await find(path);
  if (!found) co_return fail(std::move(found).error());
  if (!found->inode) co_return fail(Errc::no_entry);
  if (found->type == S_IFDIR) co_return fail(Errc::is_directory);
  if (found->type != S_IFREG) co_return fail(Errc::invalid);
  co_return co_await set_size(*found->inode, size);
}

// What mappings have stored into holes is sent first, which Linux does not do.
Task<Result<std::uint64_t>> Kernel::seek(Descriptor descriptor, std::uint64_t offset, bool hole) {
  ++count_.calls;
  CO_TRY(const File file, file_of(descriptor));
  CO_TRY_STATUS(co_await write_back(file.inode));
  for (;;) {
    co_await request_time();
    auto found = co_await operations_->seek(file.inode, offset, hole, fs::Access::normal);
    if (found || found.error().code != Errc::again) co_return found;
    co_await repeat_later();
  }
}

Task<Status> Kernel::fsync(Descriptor descriptor, bool data_only) {
  ++count_.calls;
  auto file = file_of(descriptor);
  if (!file) co_return fail(std::move(file).error());
  CO_TRY_STATUS(co_await write_back(file->inode));
  co_await request_time();
  co_return co_await operations_->fsync(file->inode, data_only);
}

Task<Status> Kernel::fsync_directory(std::string path) {
  auto inode = co_await must_find(path);
  if (!inode) co_return fail(std::move(inode).error());
  co_await request_time();
  co_return co_await operations_->fsync(*inode, false);
}

Task<Status> Kernel::sync() {
  ++count_.calls;
  std::vector<InodeNumber> numbers;
  for (const auto& [number, inode] : inodes_) numbers.push_back(number);
  for (const InodeNumber number : numbers) CO_TRY_STATUS(co_await write_back(number));
  co_await request_time();
  co_return co_await operations_->sync_everything();
}

// --- Shared mappings -----------------------------------------------------------------------------

Task<Result<Bytes>> Kernel::load(Descriptor descriptor, std::uint64_t offset, std::uint32_t size) {
  ++count_.calls;
  CHECK(offset / page_size == (offset + size - 1) / page_size);
  auto file = file_of(descriptor);
  if (!file) co_return fail(std::move(file).error());
  auto bytes = co_await read_in_page(file->inode, offset, size);
  if (!bytes) co_return fail(std::move(bytes).error());
  if (bytes->empty()) co_return fail(Errc::range);
  bytes->resize(size);  // The rest of the last page is zero.
  co_return bytes;
}

Task<Status> Kernel::store(Descriptor descriptor, std::uint64_t offset, Bytes data) {
  ++count_.calls;
  CHECK(offset / page_size == (offset + data.size() - 1) / page_size);
  auto file = file_of(descriptor);
  if (!file) co_return fail(std::move(file).error());
  if (!file->flags.writable) co_return fail(Errc::bad_handle);
  Inode& inode = inode_at(file->inode);
  for (;;) {
    auto refreshed = co_await refresh_size(file->inode);
    if (!refreshed) co_return refreshed;
    if (offset >= inode.size) co_return fail(Errc::range);
    const auto page = inode.pages.find(offset / page_size);
    if (page != inode.pages.end()) {
      // Bytes behind the end are no part of the file. Whether they show when it grows POSIX leaves
      // open (mmap); here they never do.
      const std::uint64_t within = std::min<std::uint64_t>(data.size(), inode.size - offset);
      copy_into_pages(inode, offset, ByteView(data).first(within), PagesMissing::made);
      page->second.dirty = true;
      const Duration delay = random_.between(Duration{0}, options_.write_back_max);
      tasks_.spawn(write_back_later(file->inode, delay));
      co_return Status{};
    }
    auto filled = co_await fill_page(file->inode, offset, 1);
    if (!filled) co_return fail(std::move(filled).error());
  }
}

Task<Status> Kernel::msync(Descriptor descriptor) { return fsync(descriptor); }

Task<void> Kernel::write_back_later(InodeNumber number, Duration delay) {
  co_await sleep_for(world_, delay);
  (void)co_await write_back(number);
}

Task<Status> Kernel::write_back(InodeNumber number) {
  Inode& inode = inode_at(number);
  std::vector<std::uint64_t> dirty;
  for (const auto& [index, page] : inode.pages) {
    if (page.dirty) dirty.push_back(index);
  }
  Status status;
  for (const std::uint64_t index : dirty) {
    auto written = co_await write_back_page(number, index);
    if (!written) status = written;
  }
  while (!inode.writing.empty()) co_await inode.answered.next();
  co_return status;
}

Task<Status> Kernel::write_back_page(InodeNumber number, std::uint64_t index) {
  Inode& inode = inode_at(number);
  while (inode.writing.contains(index) || inode.truncating) {
    // A kept truncation holds the page up, and a drop waits for the page: it goes first.
    if (inode.truncating && inode.drops > 0) co_await answer_kept(number, RequestKind::truncate);
    if (inode.writing.contains(index) || inode.truncating) co_await inode.answered.next();
  }
  const auto page = inode.pages.find(index);
  if (page == inode.pages.end() || !page->second.dirty) co_return Status{};
  page->second.dirty = false;
  const std::uint64_t start = index * page_size;
  if (inode.size <= start) co_return Status{};
  const std::uint64_t length = std::min(page_size, inode.size - start);
  const SharedBytes bytes =
      SharedBytes::copy_of(ByteView(page->second.bytes).first(static_cast<std::size_t>(length)));
  inode.writing.insert(index);
  for (;;) {
    std::shared_ptr<Kept> kept;
    const fs::Access access = co_await turn(number, RequestKind::write_page, &kept);
    ++inode.writes_sent;
    trace("sends page", number, start);
    auto reply = co_await operations_->write_mapped(number, start, bytes, access);
    trace(access == fs::Access::normal ? "page written" : "page written under revoke", number,
          start);
    turn_over(kept);
    if (!reply && reply.error().code == Errc::again) {
      co_await repeat_later();
      continue;
    }
    inode.writing.erase(index);
    inode.attributes.reset();
    if (!reply) inode.pages.erase(index);
    inode.answered.notify_all();
    if (!reply) co_return fail(std::move(reply).error());
    co_return Status{};
  }
}

// --- File locks ----------------------------------------------------------------------------------

Task<Status> Kernel::flock(Descriptor descriptor, lock::Mode mode, bool wait) {
  ++count_.calls;
  auto file = file_of(descriptor);
  if (!file) co_return fail(std::move(file).error());
  files_.at(descriptor).has_file_lock = true;
  clerk::FileLock wanted;
  wanted.inode = raw(file->inode);
  wanted.is_flock = true;
  wanted.owner = raw(descriptor);
  wanted.mode = mode;
  co_await request_time();
  const std::uint64_t request = ++last_lock_request_;
  co_return co_await operations_->set_file_lock(wanted, wait, request);
}

Task<Status> Kernel::lock_bytes(Descriptor descriptor, std::uint64_t first, std::uint64_t last,
                                lock::Mode mode) {
  ++count_.calls;
  CO_TRY(const File file, file_of(descriptor));
  files_.at(descriptor).has_byte_locks = true;
  const clerk::FileLock wanted{raw(file.inode), false, raw(descriptor), first, last, mode};
  co_await request_time();
  co_return co_await operations_->set_file_lock(wanted, false, ++last_lock_request_);
}

Task<Result<bool>> Kernel::could_lock_bytes(Descriptor descriptor, std::uint64_t first,
                                            std::uint64_t last, lock::Mode mode) {
  ++count_.calls;
  CO_TRY(const File file, file_of(descriptor));
  const clerk::FileLock wanted{raw(file.inode), false, raw(descriptor), first, last, mode};
  co_await request_time();
  CO_TRY(const clerk::FileLock in_the_way, co_await operations_->test_file_lock(wanted));
  co_return in_the_way.mode == lock::Mode::none;
}

}  // namespace plumeria::sim
