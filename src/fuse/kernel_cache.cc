#include "fuse/kernel_cache.h"

#include <algorithm>

#include "base/fault.h"
#include "base/number.h"
#include "fuse/thread_state.h"
#include "fuse/watch.h"
#include "fuse/wire.h"

namespace plumeria::fuse {

namespace {

constexpr std::size_t own_threads_kept = 8, spare_threads_kept = 64;
constexpr Duration hole_afterwatch = 20ms;

bool is_dot(std::string_view name) { return name == "." || name == ".."; }

}  // namespace

Bytes KernelCache::forget_range(fs::InodeNumber inode, Range range) {
  const bool to_end = range.end > static_cast<std::uint64_t>(INT64_MAX);
  return forget_inode(raw(inode), static_cast<std::int64_t>(range.begin),
                      to_end ? 0 : static_cast<std::int64_t>(range.end - range.begin));
}

std::optional<KernelCache::PackedGate> KernelCache::PackedGate::of(fs::InodeNumber inode,
                                                                   const PageGate& gate) {
  const std::optional<PageGate::Memory> memory = gate.memory();
  return memory ? std::optional(PackedGate{inode, *memory}) : std::nullopt;
}

void KernelCache::pack() {
  gates_.pack();
  lookups_.pack();
  sizes_.pack();
}

KernelCache::KernelCache(os::RealExecutor& executor, const Device& device, std::size_t threads_kept,
                         NameCache name_cache, absl::AnyInvocable<void()> drain)
    : executor_(executor),
      device_(device),
      drain_(std::move(drain)),
      answered_(executor),
      settled_(executor),
      untaken_listings_(executor),
      names_(executor, device, untaken_listings_, name_cache),
      untaken_creations_(executor),
      second_lookup_(executor),
      moved_directories_(executor, device, names_),
      sizes_(executor, device, *this),
      writers_(executor, device),
      notifier_(executor, device, threads_kept),
      own_notifier_(executor, device, own_threads_kept),
      lease_notifier_(executor, device, threads_kept),
      spare_notifier_(executor, device, spare_threads_kept),
      listing_notifier_(executor, device, spare_threads_kept) {}

CacheStatistics KernelCache::statistics() const {
  CacheStatistics statistics = statistics_;
  statistics.epochs = names_.epochs();
  return statistics;
}

bool KernelCache::lets_paths_pass(const fs::Attributes& attributes) const {
  return !S_ISDIR(attributes.mode) ||
         (!names_.are_expiring(attributes.inode) && !moved_directories_.is_misplaced(attributes));
}

bool KernelCache::writers_are_out(fs::InodeNumber inode) {
  const PageGate* pages = gate(inode);
  return pages != nullptr && pages->dropping() && !pages->passing() && !writers_.are_let_in(inode);
}

void KernelCache::disturb(fs::InodeNumber inode) {
  if (lookups_.contains(inode) || gate(inode) != nullptr) gates_[inode].disturb();
}

void KernelCache::answer_blocked_reads(fs::InodeNumber inode) {
  if (executing_any(inode)) return;  // What we answer already may be what blocks.
  drain_();
  answer_under_revoke(inode, gates_[inode].blocked_reads());
}

PageGate* KernelCache::gate(fs::InodeNumber inode) { return gates_.find(inode); }

void KernelCache::forget_gate_if_idle(fs::InodeNumber inode) {
  const PageGate* pages = gate(inode);
  if (pages != nullptr && pages->idle()) gates_.erase(inode);
}

void KernelCache::hold(fs::InodeNumber inode) { gates_[inode].hold(); }

void KernelCache::release(fs::InodeNumber inode) {
  new_files_.forget(inode);
  answer(gates_[inode].release(), fs::Access::normal);
  forget_gate_if_idle(inode);
  if (lost_while_held_.erase(inode) > 0) lost_data(inode);
}

// Not beside a revoke, which on a full disk may have no end: close(2) waits for pages that go.
void KernelCache::lost_data(fs::InodeNumber inode) {
  if (const PageGate* pages = gate(inode); pages != nullptr && pages->holding()) {
    lost_while_held_.insert(inode);
  } else if (lookups_.contains(inode) && !stopped_) {
    forget_pages(inode);
  }
}

bool KernelCache::keeps_write(fs::InodeNumber inode) const {
  const PageGate* pages = gates_.find(inode);
  return pages != nullptr && pages->keeps_write();
}

void KernelCache::answer(const std::vector<std::uint64_t>& uniques, fs::Access access) {
  for (const std::uint64_t unique : uniques) {
    const auto found = turns_.find(unique);
    if (found == turns_.end()) {
      CHECK(stopped_);  // which has answered it
      continue;
    }
    found->second.set(access);
    turns_.erase(found);
  }
}

void KernelCache::answer_under_revoke(fs::InodeNumber inode,
                                      const std::vector<std::uint64_t>& uniques) {
  if (uniques.empty()) return;
  statistics_.answered += uniques.size();
  Answering& answering = answering_[inode];
  answering.executing += static_cast<std::uint32_t>(uniques.size());
  answering.unreplied += static_cast<std::uint32_t>(uniques.size());
  answer(uniques, fs::Access::under_revoke);
}

bool KernelCache::executing_any(fs::InodeNumber inode) const {
  const auto found = answering_.find(inode);
  return found != answering_.end() && found->second.executing > 0;
}

void KernelCache::handle_ends(fs::InodeNumber inode) {
  const auto count = handles_.find(inode);
  CHECK(count != handles_.end());
  if (--count->second == 0) handles_.erase(count);
}

void KernelCache::opened(fs::InodeNumber inode, std::uint32_t flags) {
  PageGate* pages = gate(inode);
  if (pages != nullptr && drops_before_direct_write_ && !writers_.any(inode)) {
    pages->direct_writes_will_drop();
  }
  writers_.opened(inode, flags);
  new_files_.forget(inode);
}

// A new file has no handle now, so nobody who waits for us has one of its pages locked.
void KernelCache::closed(fs::InodeNumber inode, std::uint32_t flags) {
  writers_.closed(inode, flags);
  const std::vector<SharedBytes> pieces = new_files_.closed(inode);
  std::vector<ByteView> views;
  std::uint64_t size = 0;
  for (const SharedBytes& piece : pieces) size += views.emplace_back(piece.view()).size();
  if (size == 0 || stopped_) return;
  if (!sizes_.is_sure_of_size(inode, size) || !gates_[inode].quiet()) return;
  gates_[inode].stored({0, size});
  device_.store(raw(inode), views);
}

void KernelCache::let_writers_in(fs::InodeNumber inode) {
  if (writers_.are_let_in(inode)) return;
  if (PageGate* pages = gate(inode)) pages->no_write_has_begun();
  writers_.let_in(inode);
}

void KernelCache::barrier_passed(fs::InodeNumber inode) {
  if (PageGate* pages = gate(inode)) pages->end_passing();
  writers_.passed(inode);
}

PageGate::Verdict KernelCache::arrives(fs::InodeNumber inode, const DataRequest& request) {
  if (stopped_) return PageGate::Verdict::run;
  if (request.kind != DataKind::direct_write && request.kind != DataKind::attributes) {
    new_files_.forget(inode);
  }
  const PageGate::Verdict verdict = gates_[inode].arrives(request);
  if (verdict == PageGate::Verdict::keep) {
    turns_.emplace(request.unique, Promise<fs::Access>(executor_));
  } else if (verdict == PageGate::Verdict::run_under_revoke) {
    ++statistics_.answered;
    ++answering_[inode].executing;
    ++answering_[inode].unreplied;
  }
  return verdict;
}

Task<fs::Access> KernelCache::turn(std::uint64_t unique) {
  const auto found = turns_.find(unique);
  CHECK(found != turns_.end());
  auto future = found->second.future();
  const fs::Access access = co_await future;
  co_return access;
}

void KernelCache::withdraw(fs::InodeNumber inode, const DataRequest& request, fs::Access access) {
  if (stopped_) return;
  gates_[inode].withdrawn(request);
  no_longer_awaited(inode, access);
}

bool KernelCache::must_invalidate(fs::InodeNumber inode, const DataRequest& request,
                                  Range where_it_went) {
  PageGate* pages = gate(inode);
  if (pages == nullptr || stopped_) return false;
  // These invalidations do not keep a write(2) out.
  if (request.kind == DataKind::write && (settling(inode) || writers_.may_map_directly(inode))) {
    pages->disturb();
  }
  return !pages->invalidate_before_reply(request, where_it_went).empty();
}

Task<void> KernelCache::invalidate_own(fs::InodeNumber inode, DataRequest request,
                                       Range where_it_went) {
  ++statistics_.own_ranges;
  ++settling_[inode];
  std::vector<Bytes> whole;
  std::vector<Range> parts;
  for (const auto& own : gates_[inode].invalidate_before_reply(request, where_it_went)) {
    if (own.may_wait_for_reply) {
      parts.push_back(own.range);
    } else {
      whole.push_back(forget_range(inode, own.range));
    }
  }
  if (!whole.empty()) co_await drop_batch(std::move(whole));
  for (const Range part : parts) {
    auto watch = std::make_shared<Watch>(executor_);
    std::vector<Bytes> messages;
    messages.push_back(forget_range(inode, part));
    const auto job = Watch::start(own_notifier_, watch, std::move(messages));
    while (!watch->done) {
      co_await Watch::wait(&executor_, watch);
      if (watch->done) break;
      drain_();
      // Then the WRITE itself keeps the page locked, which therefore is not up to date; or a READ
      // does, which comes after the WRITE unless it is answered already.
      if (!Notifier::sleeps_without_progress(*job)) continue;
      if (!untaken_reads_.any(inode, part)) break;
    }
  }
  const auto settling = settling_.find(inode);
  if (--settling->second == 0) settling_.erase(settling);
  settled_.notify_all();
}

Task<void> KernelCache::invalidate_failed(fs::InodeNumber inode, DataRequest request) {
  if (stopped_) co_return;
  gates_[inode].failed(request);
  co_await invalidate_own(inode, request, request.range);
}

Task<void> KernelCache::settled(fs::InodeNumber inode) {
  while (settling(inode)) co_await settled_.next();
}

void KernelCache::replying(fs::InodeNumber inode, const DataRequest& request, fs::Access access) {
  if (stopped_) return;
  gates_[inode].replying(request);
  // After an asynchronous direct WRITE the kernel drops pages itself, and keeps no write(2) out.
  if (request.kind == DataKind::direct_write && writers_.are_let_in(inode)) gates_[inode].disturb();
  forget_gate_if_idle(inode);
  no_longer_awaited(inode, access);
}

void KernelCache::no_longer_awaited(fs::InodeNumber inode, fs::Access access) {
  if (access != fs::Access::under_revoke) return;
  const auto found = answering_.find(inode);
  CHECK(found != answering_.end() && found->second.unreplied > 0);
  if (--found->second.unreplied == 0) answering_.erase(found);
  answered_.notify_all();
}

void KernelCache::executed(fs::InodeNumber inode, fs::Access access) {
  if (access != fs::Access::under_revoke || stopped_) return;
  CHECK(answering_[inode].executing > 0);
  --answering_[inode].executing;
}

void KernelCache::written(fs::InodeNumber inode, const DataRequest& request) {
  PageGate* pages = gate(inode);
  if (pages == nullptr) return;
  const std::vector<std::uint64_t> reads = pages->written(request);
  if (pages->holding()) {
    answer_under_revoke(inode, reads);
  } else {
    answer(reads, fs::Access::normal);
  }
}

void KernelCache::executing(fs::InodeNumber inode, fs::Access access) {
  if (access != fs::Access::under_revoke || stopped_) return;
  ++answering_[inode].executing;
}

bool KernelCache::may_have_dirty_pages(fs::InodeNumber inode) const {
  if (!writers_.may_map(inode)) return false;
  const PageGate* pages = gates_.find(inode);
  return pages != nullptr && pages->may_have_cached();
}

Task<void> KernelCache::flush_pages(fs::InodeNumber inode, Range range) {
  const Range pages = pages_touched(range);
  if (stopped_ || !gates_[inode].may_have_cached(pages) ||
      planted(Fault::fuse_append_not_invalidated)) {
    co_return;
  }
  std::vector<Bytes> messages;
  messages.push_back(forget_range(inode, pages));
  co_await drop_batch(std::move(messages));
}

bool KernelCache::may_cut_pages(fs::InodeNumber inode) {
  if (!writers_.any(inode)) return true;
  const PageGate* pages = gate(inode);
  return pages != nullptr && pages->may_read();
}

bool KernelCache::forgotten(fs::InodeNumber inode, std::uint64_t count) {
  const bool is_directory = lookups_.is_directory(inode);
  // The root is counted when it is found as a parent, but the kernel keeps it regardless.
  if (!lookups_.remove(inode, count) || inode == fs::root_inode) return false;
  if (is_directory) moved_directories_.forgotten(inode);
  names_.forgotten(inode);
  if (is_directory) listed_.erase(inode);
  if (is_directory) listed_in_part_.erase(inode);
  told_.erase(inode);
  with_old_pages_.erase(inode);
  sizes_.forgotten(inode);
  const PageGate* pages = gate(inode);
  if (pages != nullptr && pages->quiet()) gates_.erase(inode);
  return true;
}

void KernelCache::make_ignored_if_harmful(const fs::Attributes& attributes) {
  const fs::InodeNumber inode = attributes.inode;
  const bool harms_writers = writers_.any(inode) && !sizes_.is_sure_of_size(inode, attributes.size);
  if (harms_writers || links_come_early(inode)) make_ignored(inode);
}

bool KernelCache::links_come_early(fs::InodeNumber inode) {
  return std::ranges::count(lost_links_, inode) > 0 ||
         untaken_removals_.any(executor_.now(), inode);
}

void KernelCache::removal_sent(std::uint32_t thread, fs::InodeNumber parent,
                               std::string_view name) {
  for (const fs::InodeNumber inode : lost_links_) {
    lookups_.unnamed(inode, {parent, name});
    untaken_removals_.sent(executor_.now(), thread, inode);
  }
  lost_links_.clear();
}

void KernelCache::attributes_sent(fs::InodeNumber inode, std::uint32_t thread) {
  untaken_attributes_.sent(executor_.now(), thread, inode);
}

void KernelCache::entry_sent(fs::InodeNumber inode, std::uint32_t thread) {
  untaken_entries_.sent(executor_.now(), thread, inode);
}

bool KernelCache::named(const fs::Attributes& attributes, fs::Dentry dentry) {
  if (may_have_old_name(attributes, dentry)) names_.named_twice(attributes.inode);
  const bool is_new = lookups_.add(attributes);
  if (!is_dot(dentry.name)) lookups_.named(attributes.inode, dentry);
  return is_new;
}

// The kernel moves what it has found, which is another file if those names were old.
void KernelCache::renamed(fs::InodeNumber inode, fs::Dentry from, fs::Dentry to) {
  if (names_.are_any_expiring() && lookups_.has_other_name(inode, from)) {
    names_.named_twice(inode);
  }
  lookups_.named(inode, to);
  changed(inode);
}

bool KernelCache::was_renamed_elsewhere(const fs::Attributes& attributes, fs::Dentry dentry) const {
  if (is_alone_ || is_dot(dentry.name)) return false;
  // One with many names is looked up by any of them; but to be renamed its lock must have gone.
  const bool has_many = attributes.links > 1 && !S_ISDIR(attributes.mode);
  if (has_many && told_.contains(attributes.inode)) return false;
  return (lookups_.has_other_name(attributes.inode, dentry) ||
          names_.is_named_twice(attributes.inode)) &&
         lookups_.generation(attributes.inode) == attributes.generation;
}

void KernelCache::changed(fs::InodeNumber inode) {
  if (stopped_) return;
  const auto part = listed_in_part_.find(inode);
  if (part != listed_in_part_.end()) part->second.is_old = true;
  const TimePoint now = executor_.now();
  if (!untaken_attributes_.any(now, inode) && !untaken_entries_.any(now, inode)) return;
  untaken_attributes_.forget(inode);
  untaken_entries_.forget(inode);
  if (lookups_.contains(inode) || inode == fs::root_inode) make_ignored(inode);
}

// Not at the change: a part that has lost its pages is never completed, nor begun anew.
Task<void> KernelCache::listing_ends(fs::InodeNumber directory, std::uint32_t thread) {
  const auto part = listed_in_part_.find(directory);
  if (part == listed_in_part_.end()) co_return;
  if (part->second.is_old) {
    co_await drop_listing(directory);
  } else if (thread == 0 || thread != part->second.thread) {
    co_return;
  }
  listed_in_part_.erase(directory);
}

Task<void> KernelCache::forget_listing(fs::InodeNumber directory) {
  if (listed_.contains(directory)) co_await drop_listing(directory);
}

void KernelCache::hole_sent(fs::InodeNumber inode) {
  if (holes_.try_emplace(inode, false).second) tasks_.spawn(watch_hole(inode));
}

Task<void> KernelCache::watch_hole(fs::InodeNumber inode) {
  co_await yield_to(executor_);  // The reply is out then.
  co_await sizes_.wait_until_set(inode);
  if (holes_.at(inode) && !stopped_) forget_pages(inode);
  // A thread that was seen to run may have been stopped before it came to the page.
  co_await sleep_until(executor_, executor_.now() + hole_afterwatch);
  co_await sizes_.wait_until_set(inode);
  if (holes_.extract(inode).mapped() && !stopped_) forget_pages(inode);
}

void KernelCache::page_written_back(fs::InodeNumber inode) {
  const auto hole = holes_.find(inode);
  if (hole != holes_.end()) hole->second = true;
  if (writers_.any(inode)) changed(inode);
}

// It would wait for an inode that is being evicted with dirty pages; but that of a file that may
// have any is open, or held by the request that we answer.
void KernelCache::make_ignored(fs::InodeNumber inode) {
  device_.notify(forget_attributes(raw(inode)));
}

void KernelCache::attributes_changed(fs::InodeNumber inode) {
  if (!stopped_) make_ignored(inode);
}

void KernelCache::thread_seen(std::uint32_t thread, std::uint32_t opcode) {
  // In the middle of a listing it may refuse an entry, or need a page for its buffer.
  if (opcode != FUSE_FORGET && opcode != FUSE_READ) {
    untaken_listings_.heard_from(thread);
    untaken_entries_.heard_from(thread);
  }
  untaken_creations_.heard_from(thread);
  untaken_attributes_.heard_from(thread);
  names_.heard_from(thread);
  untaken_removals_.heard_from(thread);
  untaken_reads_.heard_from(thread);
}

void KernelCache::stop() {
  stopped_ = true;
  sizes_.stop();
  names_.stop();
  untaken_listings_.stop();
  untaken_creations_.stop();
  second_lookup_.let_go_of_all();
  moved_directories_.stop();
  answered_.notify_all();
  for (auto& [unique, promise] : std::exchange(turns_, {})) promise.set(fs::Access::normal);
}

bool KernelCache::acts_as_owner(const fs::Caller& caller, std::uint32_t uid) const {
  return trusts_kernel_about(caller) || uid == caller.uid || overrides_owner(caller.thread, uid);
}

bool KernelCache::acts_in_group(const fs::Caller& caller, std::uint32_t gid) const {
  return trusts_kernel_about(caller) || gid == caller.gid ||
         std::ranges::count(groups_of(caller.thread), gid) > 0 ||
         overrides_group(caller.thread, gid);
}

bool KernelCache::is_rename_source(const fs::Caller& caller, bool changes_parent,
                                   const fs::Attributes& file, fs::Dentry dentry) const {
  if (is_alone_ || caller.thread == 0) return true;
  return rename_check_(caller.thread, changes_parent, file, dentry);
}

}  // namespace plumeria::fuse
