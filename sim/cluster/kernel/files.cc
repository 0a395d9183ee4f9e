// What the model of the kernel does with open files: their pages, mappings and locks.
#include <absl/strings/str_cat.h>
#include <fcntl.h>
#include <linux/falloc.h>
#include <linux/fuse.h>
#include <sys/stat.h>

#include <algorithm>

#include "runtime/base/number.h"
#include "sim/cluster/kernel/model.h"

namespace plumeria::sim {
namespace {

constexpr int retries_max = 40;  // of an open that races with others

// The flags that stay with a handle.
std::uint32_t host_flags_of(OpenFlags flags) {
  const std::uint32_t writes = flags.write_only ? O_WRONLY : O_RDWR;
  return (flags.writable ? writes : O_RDONLY) | (flags.durable ? O_DSYNC : 0) |
         (flags.append ? O_APPEND : 0);
}

// Whether one of these pages has a byte of the range.
bool touches(const std::set<std::uint64_t>& pages, fuse::Range range) {
  const auto page = pages.lower_bound(range.begin / Kernel::page_size);
  return page != pages.end() && *page * Kernel::page_size < range.end;
}

}  // namespace

// --- Files ---------------------------------------------------------------------------------------

Result<Kernel::File> Kernel::file_of(Descriptor descriptor) const {
  const auto found = files_.find(descriptor);
  if (found == files_.end()) return fail(Errc::bad_handle);
  return found->second;
}

InodeNumber Kernel::inode_of(Descriptor descriptor) const { return files_.at(descriptor).inode; }

bool Kernel::may_have_pages(InodeNumber number) const {
  const auto found = inodes_.find(number);
  return found != inodes_.end() && !found->second->pages.empty() && !retained_.is_stale(number);
}

bool Kernel::may_have_dirty_pages(InodeNumber number) const {
  return handles_.may_be_mapped(number) && inodes_.at(number)->gate.policy().may_have_cached();
}

std::string Kernel::what_is_cached(InodeNumber number) const {
  for (const fuse::Name& name : is_alone() ? std::vector<fuse::Name>() : names_.names_of(number)) {
    const Inode& parent = *inodes_.at(name.parent);
    const auto entry = parent.entries.find(name.text);
    const bool is_long =
        entry != parent.entries.end() && entry->second.valid_until > now() + options_.cache_timeout;
    const bool is_passable = (parent.attributes && now() < parent.attributes_valid_until) ||
                             now() < old_files_.due_at(name.parent);
    if (is_long && is_passable) return "name";
  }
  const auto found = inodes_.find(number);
  if (found == inodes_.end()) return "";
  const Inode& inode = *found->second;
  if (inode.attributes || inode.size_valid) return "attributes";
  if (retained_.may_be_stale(number)) return "";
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
      expire_entry({at->parent, at->name});  // Removed meanwhile: look again.
      continue;
    }
    if (!flags.create) co_return fail(Errc::no_entry);
    auto created = co_await create(at->parent, at->name, flags, mode);
    const bool lost_race = !created && created.error().code == Errc::exist && !flags.exclusive;
    if (!lost_race) co_return created;
    expire_entry({at->parent, at->name});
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
  OpenFlags writing = flags;
  writing.writable = true;
  const std::uint32_t host_flags =
      host_flags_of(writing) | (flags.exclusive ? O_EXCL : 0) | (flags.truncate ? O_TRUNC : 0);
  const Request request = new_request(caller());
  CO_TRY(const auto made, co_await operations_->create(parent, name, mode, host_flags, request));
  const Found found = flags.nameless ? take_inode(made.entry.value, made.entry.pins)
                                     : entry_made({parent, name}, made.entry);
  handles_.opening(*found.inode);
  // Without FOPEN_KEEP_CACHE the kernel drops the pages itself.
  if (retained_.may_be_stale(*found.inode)) inode_at(*found.inode).erase_clean_pages(fuse::Range());
  retained_.dropped(*found.inode);
  const Descriptor descriptor = add_file(*found.inode, made.handle, flags, host_flags, false);
  handles_.created(*found.inode);
  co_return descriptor;
}

Descriptor Kernel::add_file(InodeNumber inode, fs::HandleId handle, OpenFlags flags,
                            std::uint32_t host_flags, bool is_changing) {
  if (!handles_.has_writer(inode)) {
    inode_at(inode).gate.policy().no_write_has_begun(/*drops_pages=*/options_.direct_may_map);
  }
  handles_.opened(inode, handle, host_flags);
  if ((host_flags & O_ACCMODE) == O_RDWR) processes_.opened_for_mapping(inode, handle);
  const bool is_direct = (handles_.reply_flags(host_flags, is_changing) & FOPEN_DIRECT_IO) != 0;
  const Descriptor descriptor{++last_descriptor_};
  files_.emplace(descriptor, File{inode, use_of(inode), handle, flags, is_direct});
  return descriptor;
}

Task<Result<Descriptor>> Kernel::open_found(InodeNumber inode, OpenFlags flags) {
  co_await request_time();
  const std::uint32_t host_flags = host_flags_of(flags);
  handles_.opening(inode);
  std::optional<bool> is_changing = false;
  if (options_.reads_changing_directly && handles_.has_choice(host_flags)) {
    is_changing = handles_.is_changing(inode);
  }
  if (!is_changing) {
    const auto file = co_await operations_->getattr(inode);
    is_changing = file && handles_.is_being_written(file->value, world_.clock.wall());
  }
  const Result<fs::HandleId> handle = co_await operations_->open(inode, host_flags);
  if (!handle) handles_.open_failed(inode);
  CO_TRY_STATUS(handle);
  const Descriptor descriptor = add_file(inode, *handle, flags, host_flags, *is_changing);
  if (retained_.may_be_stale(inode)) {
    Gate& gate = inode_at(inode).gate;
    while (gate.policy().holding()) co_await sleep_for(world_, 100us);
    Task<void> discarding = discard(inode, std::make_shared<std::uint64_t>(1));
    co_await discarding;
    retained_.dropped(inode);
  }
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
  Status finished;
  if (file->flags.writable || locked) finished = co_await operations_->flush(file->handle);
  if (written) written = finished;
  handles_.closed(file->inode, file->handle);
  processes_.released(file->handle);
  holders_.apply({mount::LockHolders::released, {raw(file->inode)}, file->handle});
  if (locked) {
    (void)co_await operations_->drop_file_locks(file->inode, true, raw(descriptor));
  }
  if (file->has_byte_locks) {
    (void)co_await operations_->drop_file_locks(file->inode, false, raw(descriptor));
  }
  auto released = co_await operations_->release(file->handle);
  co_return written ? released : written;
}

// --- Reading and writing -------------------------------------------------------------------------

Gate::Turn Kernel::new_turn(fuse::DataKind kind, fuse::Range range) {
  return {fuse::DataRequest{++last_unique_, kind, range}};
}

Task<Result<Bytes>> Kernel::pread(Descriptor descriptor, std::uint64_t offset, std::uint32_t size) {
  ++count_.calls;
  auto file = file_of(descriptor);
  if (!file) co_return fail(std::move(file).error());
  if (file->flags.write_only) co_return fail(Errc::bad_handle);
  Bytes result;
  if (file->is_direct) {
    CO_TRY(result, co_await read_directly(file->inode, offset, std::exchange(size, 0)));
  }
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
  CO_TRY_STATUS(check_locks(*file));
  co_return result;
}

Task<Result<Bytes>> Kernel::read_directly(InodeNumber number, std::uint64_t offset,
                                          std::uint32_t size) {
  CO_TRY_STATUS(co_await write_back(number, fuse::Range::of(offset, size)));
  Bytes result;
  while (result.size() < size) {
    const auto part =
        static_cast<std::uint32_t>(std::min<std::uint64_t>(size - result.size(), fs::io_size_max));
    co_await request_time();
    ++count_.direct_reads;
    CO_TRY(const Bytes bytes,
           co_await operations_->read_direct(number, offset + result.size(), part));
    trace("direct READ", number, offset + result.size());
    result.insert(result.end(), bytes.begin(), bytes.end());
    if (bytes.size() < part) break;
  }
  co_return result;
}

// Of one page; what it has is decided at one moment.
Task<Result<Bytes>> Kernel::read_in_page(InodeNumber number, std::uint64_t offset,
                                         std::uint32_t size) {
  Inode& inode = inode_at(number);
  const std::uint64_t index = offset / page_size;
  for (;;) {
    if (offset + size > inode.size) {
      CO_TRY_STATUS(co_await refresh_size(number));
    }
    if (offset >= inode.size) co_return Bytes{};
    if (inode.pages.contains(index)) break;
    // A page's WRITE can be under way longer than the page is in the cache (fuse_readahead waits).
    if (!inode.is_busy(index)) co_return co_await fill_page(number, offset, size);
    co_await inode.gate.changed().next();
  }
  ++count_.served_pages;
  const std::uint64_t length = std::min<std::uint64_t>(size, inode.size - offset);
  const auto from =
      inode.pages.at(index).bytes.begin() + static_cast<std::ptrdiff_t>(offset % page_size);
  co_return Bytes(from, from + static_cast<std::ptrdiff_t>(length));
}

// Sends a READ for the page of `offset` and some after it, and returns what the reply has for the
// caller. Requires: that page is neither cached nor busy.
Task<Result<Bytes>> Kernel::fill_page(InodeNumber number, std::uint64_t offset,
                                      std::uint32_t size) {
  Inode& inode = inode_at(number);
  const std::uint64_t first = offset / page_size, start = first * page_size;
  const std::uint64_t wanted =
      random_.between(options_.read_ahead_pages_min, options_.read_ahead_pages);
  // It ends before the next page that is there (page_cache_ra_unbounded in Linux).
  std::uint64_t pages = 0;
  while (pages < wanted && !inode.pages.contains(first + pages) && !inode.is_busy(first + pages)) {
    inode.reading.insert(first + pages++);
  }
  const auto length = static_cast<std::uint32_t>(pages * page_size);
  Gate::Turn turn = new_turn(fuse::DataKind::read, fuse::Range::of(start, length));
  co_await request_time();
  trace("sends READ", number, start);
  const auto call = [&](fs::Access access) {
    return operations_->read(number, start, length, access);
  };
  const Result<Bytes> reply = co_await inode.gate.run(&turn, call);
  trace(turn.access == fs::Access::normal ? "READ" : "READ under revoke", number, start);
  inode.reading.erase(inode.reading.find(first), inode.reading.lower_bound(first + pages));
  inode.gate.replied(turn);
  if (!reply) co_return fail(reply.error());
  const std::uint64_t end = start + reply->size();
  if (reply->size() < length && end < inode.size && !inode.changing.is_locked()) {
    inode.size = end;
    inode.size_valid = false;
  }
  for (std::uint64_t at = 0; at < reply->size(); at += page_size) {
    std::copy_n(reply->begin() + static_cast<std::ptrdiff_t>(at),
                std::min<std::uint64_t>(page_size, reply->size() - at),
                inode.pages[first + at / page_size].bytes.begin());
  }
  const std::uint64_t stop = std::min(offset + size, end);
  if (stop <= offset) co_return Bytes{};
  const auto from = reply->begin() + static_cast<std::ptrdiff_t>(offset - start);
  co_return Bytes(from, from + static_cast<std::ptrdiff_t>(stop - offset));
}

Task<Result<std::uint64_t>> Kernel::pwrite(Descriptor descriptor, std::uint64_t offset,
                                           Bytes data) {
  ++count_.calls;
  CO_TRY(const File file, file_of(descriptor));
  if (!file.flags.writable) co_return fail(Errc::bad_handle);
  auto guard = co_await inode_at(file.inode).changing.lock();
  const SharedBytes bytes(std::move(data));
  Task<Status> writing = file.is_direct ? write_directly(file, offset, bytes)
                                        : write_through_pages(file, offset, bytes);
  CO_TRY_STATUS(co_await writing);
  co_await wait_for_listeners(file.inode);
  co_return bytes.size();
}

// Linux 6.6 invalidates the pages where it expects the bytes to go.
Task<Status> Kernel::write_directly(File file, std::uint64_t offset, SharedBytes bytes) {
  // A dirty page around the true end would be written over an append. The daemon finds that page;
  // the model writes them all.
  if (file.flags.append) (void)co_await write_back(file.inode);
  const fuse::Range range =
      fuse::Range::of(file.flags.append ? inode_at(file.inode).size : offset, bytes.size());
  const std::vector<fuse::Range> pages(1, range);
  if (options_.direct_may_map) co_await invalidate_pages(file.inode, pages, /*unblocks=*/false);
  co_await request_time();
  const Gate::Turn turn = new_turn(fuse::DataKind::direct_write, range);
  co_return co_await send_write(file, turn, bytes);
}

// The WRITE reaches the gate as soon as the bytes are in the pages. Linux has the same effect by
// keeping a page locked that it could not fill.
Task<Status> Kernel::write_through_pages(File file, std::uint64_t offset, SharedBytes bytes) {
  Inode& inode = inode_at(file.inode);
  const fuse::Range range = fuse::Range::of(offset, bytes.size());
  co_await request_time();
  while (touches(inode.reading, range) || touches(inode.writing, range)) {
    co_await inode.gate.changed().next();
  }
  ++count_.cached_writes;
  inode.copy_into_pages(offset, bytes.view());
  const Gate::Turn turn = new_turn(fuse::DataKind::write, range);
  co_return co_await send_write(file, turn, bytes);
}

Task<Result<fs::WriteReply>> Kernel::write_once(File file, fuse::DataRequest request,
                                                SharedBytes bytes, fs::Access access) {
  CO_TRY_STATUS(check_locks(file));
  if (file.is_direct && !file.flags.append) {
    pending_writes_.add(request.unique, file.inode, request.range, bytes);
  }
  trace("sends WRITE", file.inode, request.range.begin);
  auto reply =
      co_await operations_->write(file.inode, request.range.begin, bytes, file.flags.append, &user_,
                                  file.flags.durable, access, request.unique);
  trace(access == fs::Access::normal ? "WRITE" : "WRITE under revoke", file.inode);
  if (!reply) pending_writes_.remove(request.unique);
  co_return reply;
}

Task<Status> Kernel::send_write(File file, Gate::Turn turn, SharedBytes bytes) {
  Inode& inode = inode_at(file.inode);
  const auto unanswered = await_answer(turn.request.unique);
  const auto call = [&](fs::Access access) {
    return write_once(file, turn.request, bytes, access);
  };
  const Result<fs::WriteReply> reply = co_await inode.gate.run(&turn, call);
  inode.gate.written(turn);
  if (!reply) {
    inode.erase_clean_pages(turn.request.range);
    inode.gate.replied(turn);
    co_return fail(reply.error());
  }
  const fuse::Range where = fuse::Range::of(reply->offset, bytes.size());
  inode.attributes.reset();
  if (file.flags.append) inode.size_valid = false;
  inode.size = std::max(inode.size, where.end);
  std::vector<fuse::Range> own;
  for (const auto& stale : inode.gate.policy().invalidate_before_reply(turn.request, where)) {
    own.push_back(stale.range);
  }
  if (!own.empty()) {
    pending_writes_.add(turn.request.unique, file.inode, where, bytes);
    co_await invalidate_pages(file.inode, std::move(own), /*unblocks=*/false);
  }
  pending_writes_.remove(turn.request.unique);
  inode.gate.replied(turn);
  co_return Status{};
}

Task<Status> Kernel::set_size(InodeNumber number, std::uint64_t size) {
  Inode& inode = inode_at(number);
  auto guard = co_await inode.changing.lock();
  // No dirty page is sent from here until the answer; those under way are awaited.
  inode.truncating = true;
  while (!inode.writing.empty()) co_await inode.gate.changed().next();
  co_await request_time();
  Gate::Turn turn = new_turn(fuse::DataKind::truncate, {size, fuse::Range::no_end});
  const auto call = [&](fs::Access access) {
    fs::Caller by = caller();
    by.request = turn.request.unique;
    return operations_->setattr(number, {.size = size, .kill_suid = true}, by, access);
  };
  auto reply = co_await inode.gate.run(&turn, call);
  trace(turn.access == fs::Access::normal ? "truncate" : "truncate under revoke", number, size);
  inode.truncating = false;
  inode.gate.replied(turn);
  if (!reply) co_return fail(reply.error());
  inode.cut_pages(size);
  take_attributes(reply->value, covered(reply->pins, number));
  reply->pins.clear();
  co_await wait_for_listeners(number);
  co_return Status{};
}

// As set_size(): what is dirty goes out first, what is zeroed is forgotten afterwards.
Task<Status> Kernel::change_space(InodeNumber number, std::uint64_t offset, std::uint64_t length,
                                  std::uint32_t mode) {
  Inode& inode = inode_at(number);
  auto guard = co_await inode.changing.lock();
  CO_TRY_STATUS(co_await write_back(number));
  co_await request_time();
  const fuse::Range range = fuse::Range::of(offset, length);
  Gate::Turn turn = new_turn(fuse::DataKind::truncate, range);
  const auto call = [&](fs::Access access) {
    return operations_->fallocate(number, offset, length, mode, &user_, access,
                                  turn.request.unique);
  };
  const Status done = co_await inode.gate.run(&turn, call);
  trace(turn.access == fs::Access::normal ? "fallocate" : "fallocate under revoke", number, offset);
  inode.gate.replied(turn);
  if (!done) co_return done;
  if ((mode & (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE)) != 0) inode.erase_clean_pages(range);
  if ((mode & FALLOC_FL_KEEP_SIZE) == 0) inode.size = std::max(inode.size, range.end);
  forget_attributes(number);
  co_await wait_for_listeners(number);
  co_return done;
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
    co_await sleep_for(world_, fuse::poll_interval);
  }
}

Task<Status> Kernel::fsync(Descriptor descriptor, bool data_only) {
  ++count_.calls;
  auto file = file_of(descriptor);
  if (!file) co_return fail(std::move(file).error());
  CO_TRY_STATUS(co_await write_back(file->inode));
  co_await request_time();
  const Status synced = co_await operations_->fsync(file->inode, data_only);
  CO_TRY_STATUS(processes_.check_session());
  co_return synced ? check_locks(*file) : synced;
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
  if (file->flags.write_only) co_return fail(Errc::bad_handle);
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
  if (!file->flags.writable || file->flags.write_only) co_return fail(Errc::bad_handle);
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
      inode.copy_into_pages(offset, ByteView(data).first(within));
      page->second.dirty = true;
      const Duration delay = random_.between(Duration{0}, options_.write_back_max);
      tasks_.spawn(write_back_later(file->inode, delay));
      co_return Status{};
    }
    auto filled = co_await read_in_page(file->inode, offset, 1);
    if (!filled) co_return fail(std::move(filled).error());
  }
}

Task<Status> Kernel::msync(Descriptor descriptor) { return fsync(descriptor); }

Task<void> Kernel::write_back_later(InodeNumber number, Duration delay) {
  co_await sleep_for(world_, delay);
  (void)co_await write_back(number);
}

Task<Status> Kernel::write_back(InodeNumber number, fuse::Range range) {
  Inode& inode = inode_at(number);
  std::vector<std::uint64_t> dirty;
  for (const auto& [index, page] : inode.pages) {
    const bool is_meant = range.overlaps(fuse::Range::of(index * page_size, page_size));
    if (page.dirty && is_meant) dirty.push_back(index);
  }
  Status status;
  for (const std::uint64_t index : dirty) {
    auto written = co_await write_back_page(number, index);
    if (!written) status = written;
  }
  while (touches(inode.writing, range)) co_await inode.gate.changed().next();
  co_return status;
}

Task<Status> Kernel::write_back_page(InodeNumber number, std::uint64_t index) {
  Inode& inode = inode_at(number);
  while (inode.writing.contains(index) || inode.truncating) co_await inode.gate.changed().next();
  const auto page = inode.pages.find(index);
  if (page == inode.pages.end() || !page->second.dirty) co_return Status{};
  page->second.dirty = false;
  const std::uint64_t start = index * page_size;
  if (inode.size <= start) co_return Status{};
  const std::uint64_t length = std::min(page_size, inode.size - start);
  const SharedBytes bytes =
      SharedBytes::copy_of(ByteView(page->second.bytes).first(static_cast<std::size_t>(length)));
  inode.writing.insert(index);
  Gate::Turn turn = new_turn(fuse::DataKind::writepage, fuse::Range::of(start, length));
  trace("sends page", number, start);
  const auto call = [&](fs::Access access) {
    return operations_->write_mapped(number, start, pending_writes_.lay_over(number, start, bytes),
                                     access);
  };
  const auto reply = co_await inode.gate.run(&turn, call);
  trace(turn.access == fs::Access::normal ? "page written" : "page written under revoke", number,
        start);
  inode.writing.erase(index);
  inode.attributes.reset();
  inode.gate.replied(turn);
  if (reply) co_return Status{};
  inode.pages.erase(index);
  co_return fail(reply.error());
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
  co_return co_await set_lock(*file, wanted, wait);
}

// As fuse::LockRequests::set().
Task<Status> Kernel::set_lock(File file, clerk::FileLock wanted, bool wait) {
  co_await request_time();
  const bool is_unlock = wanted.mode == lock::Mode::none;
  if (!is_unlock) CO_TRY_STATUS(check_locks(file));
  holders_.begin_call(wanted);
  CO_TRY_STATUS(co_await operations_->set_file_lock(wanted, wait, ++last_lock_request_));
  if (!is_unlock)
    holders_.apply({mount::LockHolders::granted, wanted, file.handle, processes_.current()});
  co_return check_locks(file);
}

Task<Status> Kernel::lock_bytes(Descriptor descriptor, std::uint64_t first, std::uint64_t last,
                                lock::Mode mode) {
  ++count_.calls;
  CO_TRY(const File file, file_of(descriptor));
  files_.at(descriptor).has_byte_locks = true;
  const clerk::FileLock wanted{raw(file.inode), false, raw(descriptor), first, last, mode};
  co_return co_await set_lock(file, wanted, /*wait=*/false);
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
