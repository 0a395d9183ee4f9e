#include "file_system/fs/alloc/allocator.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <iterator>
#include <utility>

#include "runtime/base/check.h"
#include "runtime/base/log/log.h"
#include "runtime/base/testing/fault.h"
#include "runtime/base/testing/rare.h"
#include "schema/format/directory.h"
#include "schema/format/layout.h"
#include "virtual_disk/disk/discard_and_flush.h"

namespace plumeria::fs {
namespace {

constexpr std::uint64_t prefetch_batch = 256, batches_passed_over = 4, looks_per_known_inode = 32;
// Operations that may be between pin() and the transaction that takes directory blocks.
constexpr std::uint32_t operations_side_by_side = 32;
// The search for one file skips at most this many free small blocks whose data are in the log.
constexpr std::size_t held_blocks_passed_over = 256;

// The pause after a fruitless search, which takes allocation groups away from other mounts.
constexpr Duration placed_search_pause = 1s;
constexpr Duration alloc_group_idle_max = 5s;
// A search restarts at the first allocation group only so often that it costs this many looks for
// each group found. So one in this many groups may be begun although others have free space.
constexpr std::uint64_t looks_per_alloc_group_found = 64, alloc_groups_read_max = 256;

// A search goes through the allocation groups in order until other mounts have refused it so many.
// After each further refusal it skips a random number of groups, below a bound that doubles. The
// last bound exceeds the most mounts that a store can have.
constexpr std::uint64_t refusals_in_order = 4, skips_max = 14;

std::uint64_t alloc_groups_to_skip(std::uint64_t refusals, Random& random) {
  if (refusals <= refusals_in_order || refusals > refusals_in_order + skips_max) return 0;
  return random.below(std::uint64_t{1} << (refusals - refusals_in_order));
}

// On a pool, an allocation group gives out no segment once it may have the second number of them.
// They are counted then, and the group is left if it has the first. The rest of the 65,536 keys of
// an index object is for files that have several.
constexpr std::uint64_t segments_many = 48u << 10, segments_max = 56u << 10;

// What one allocation group takes of the longest region.
constexpr std::uint64_t alloc_group_bytes_max =
    format::units_per_alloc_group(Unit::small_block) * format::block_size;

constexpr Unit all_units[] = {Unit::inode, Unit::directory_block, Unit::small_block};
static_assert(std::size(all_units) == format::unit_kinds);

std::uint64_t wanted_of(const Needs& needs, Unit unit) {
  switch (unit) {
    case Unit::inode:
      return needs.inodes;
    case Unit::directory_block:
      return needs.directory_blocks * operations_side_by_side;
    case Unit::small_block:
      return needs.small_blocks;
  }
  CHECK(false);
}

Error never_written(std::uint64_t alloc_group) {
  return {Errc::corrupt, absl::StrCat(format::to_string(format::alloc_group_block(alloc_group)),
                                      " (never written, but in use)")};
}

std::string contradiction(std::uint64_t alloc_group) {
  return format::to_string(format::alloc_group_block(alloc_group)) + " (calls free what is in use)";
}

}  // namespace

bool Allocator::has_capacity(const format::AllocGroupView& alloc_group, const Needs& needs,
                             Unit unit) const {
  const std::uint64_t wanted = wanted_of(needs, unit);
  if (wanted == 0) return true;
  const bool small = unit == Unit::small_block;
  const std::uint64_t busy = small ? busy_small_blocks(alloc_group.number()) : 0;
  // One number may be the one that is never handed out.
  return alloc_group.used(unit) + busy + wanted + 1 <= format::units_per_alloc_group(unit);
}

bool Allocator::has_capacity(const format::AllocGroupView& alloc_group, const Needs& needs) const {
  for (const Unit unit : all_units) {
    if (!has_capacity(alloc_group, needs, unit)) return false;
  }
  const auto counted = counted_until_.find(alloc_group.number());
  if (needs.segment && counted != counted_until_.end() && counted->second == 0) return false;
  // Any number of files may be between pin() and take_segment().
  return alloc_group.next_segment() < format::segments_per_alloc_group / 2;
}

Task<Result<PinnedAllocGroup>> Allocator::load(std::uint64_t number, Pin pin) {
  if (unusable_.contains(number)) co_return fail(unusable_.at(number));
  PinnedAllocGroup alloc_group;
  alloc_group.number = number;
  alloc_group.pin = std::move(pin);
  if (current_ != number) last_used_[number] = world_.clock.now();
  CO_TRY(alloc_group.block,
         co_await cache_.get(format::alloc_group_block(number), alloc_group_lock(number)));
  if (!alloc_group.block->never_written()) {
    written_.insert(number);
  } else if (written_.contains(number)) {
    co_return fail(never_written(number));
  }
  co_return alloc_group;
}

Task<Result<PinnedAllocGroup>> Allocator::pin_number(std::uint64_t number) {
  CO_TRY(Pin pin, co_await clerk_.acquire(alloc_group_lock(number), Mode::exclusive));
  auto alloc_group = co_await load(number, std::move(pin));
  if (alloc_group && alloc_group->block->never_written()) co_return fail(never_written(number));
  co_return alloc_group;
}

// Whether anything in the allocation group was ever written. An unused group has a block of zeros,
// but a faulty disk may also return zeros for a used one.
Task<Result<bool>> Allocator::was_touched(std::uint64_t alloc_group) {
  const std::pair<Unit, std::uint64_t> regions[] = {
      {Unit::inode, format::inode_segment},
      {Unit::directory_block, format::directory_segment},
      {Unit::small_block, format::small_segment}};
  for (const auto& [unit, segment] : regions) {
    const std::uint64_t bytes =
        format::units_per_alloc_group(unit) * superblock_.geometry.stride(segment);
    CO_TRY(auto extent, co_await disk_.next_extent(disk::Segment{segment}, alloc_group * bytes));
    if (extent && extent->offset < (alloc_group + 1) * bytes) co_return true;
  }
  const disk::Segment first{format::data_segment_bit |
                            alloc_group * format::segments_per_alloc_group};
  CO_TRY(auto segments, co_await disk_.list_segments(first, 1));
  co_return !segments.empty() &&
      raw(segments.front()) < raw(first) + format::segments_per_alloc_group;
}

Task<Result<std::vector<PinnedAllocGroup>>> Allocator::pin_numbers(
    std::vector<std::uint64_t> alloc_groups) {
  std::sort(alloc_groups.begin(), alloc_groups.end());
  alloc_groups.erase(std::unique(alloc_groups.begin(), alloc_groups.end()), alloc_groups.end());
  std::vector<PinnedAllocGroup> pinned;
  for (std::uint64_t number : alloc_groups) {
    CO_TRY(PinnedAllocGroup alloc_group, co_await pin_number(number));
    pinned.push_back(std::move(alloc_group));
  }
  co_return pinned;
}

std::optional<PinnedAllocGroup> Allocator::try_pin(std::uint64_t number) {
  auto pin = clerk_.try_local(alloc_group_lock(number), Mode::exclusive);
  if (!pin || unusable_.contains(number)) return std::nullopt;
  BlockRef block = cache_.find(format::alloc_group_block(number));
  if (!block || block->never_written()) return std::nullopt;
  if (current_ != number) last_used_[number] = world_.clock.now();
  return PinnedAllocGroup{std::move(*pin), std::move(block), number};
}

// Only a second try gets a group that is reserved for the redo of a journal.
Task<Result<PinnedAllocGroup>> Allocator::pin_if_free(std::uint64_t number) {
  Result<Pin> tried = co_await clerk_.try_acquire(alloc_group_lock(number), Mode::exclusive);
  if (!tried) tried = co_await clerk_.try_acquire(alloc_group_lock(number), Mode::exclusive);
  CO_TRY(Pin pin, std::move(tried));
  co_return co_await load(number, std::move(pin));
}

Task<Result<PinnedAllocGroup>> Allocator::pin(Needs needs) {
  forget_durably_freed();
  const std::optional<std::uint64_t> before = current_;
  CO_TRY(std::optional<PinnedAllocGroup> current, co_await pin_current(needs));
  if (current) co_return std::move(*current);
  // Only one operation searches for an allocation group, and the others take what it finds.
  // Otherwise each would skip the group that another is about to lock.
  const Mutex::Guard guard = co_await search_.lock();
  if (current_ != before) {
    CO_TRY(current, co_await pin_current(needs));
    if (current) co_return std::move(*current);
  }
  co_return co_await find_alloc_group(needs);
}

Task<Result<PinnedAllocGroup>> Allocator::pin_for_segment() {
  for (const Needs needs{.segment = true};;) {
    CO_TRY(PinnedAllocGroup alloc_group, co_await pin(needs));
    const auto is_counted = [&] {
      const auto found = counted_until_.find(alloc_group.number);
      return alloc_group.view().next_segment() <
             (found == counted_until_.end() ? segments_max : found->second);
    };
    if (!disk_.traits().is_write_through || is_counted()) co_return alloc_group;
    const Mutex::Guard alone = co_await counting_.lock();
    if (is_counted() || !has_capacity(alloc_group.view(), needs)) continue;
    const std::uint64_t next = alloc_group.view().next_segment();
    CO_TRY(const std::uint64_t count, co_await count_segments(alloc_group.number));
    counted_until_[alloc_group.number] = count < segments_many ? next + segments_max - count : 0;
  }
}

// Stops at segments_many.
Task<Result<std::uint64_t>> Allocator::count_segments(std::uint64_t alloc_group) {
  constexpr std::size_t page = 1024;
  const disk::Segment last{format::make_data_segment(alloc_group, 0) +
                           format::segments_per_alloc_group - 1};
  std::uint64_t count = 0;
  for (disk::Segment first{format::make_data_segment(alloc_group, 0)}; count < segments_many;) {
    CO_TRY(const std::vector<disk::Segment> some, co_await disk_.list_segments(first, page));
    count += static_cast<std::uint64_t>(std::ranges::upper_bound(some, last) - some.begin());
    if (some.size() < page || some.back() >= last) break;
    first = disk::Segment{raw(some.back()) + 1};
  }
  co_return count;
}

bool Allocator::is_alloc_group_away() const {
  return current_ && (clerk_.held(alloc_group_lock(*current_)) != Mode::exclusive ||
                      clerk_.revoking(alloc_group_lock(*current_)));
}

// Returns nothing if there is no current allocation group, or it is too full or damaged.
Task<Result<std::optional<PinnedAllocGroup>>> Allocator::pin_current(Needs needs) {
  if (!current_) co_return std::nullopt;
  const std::uint64_t number = *current_;
  CO_TRY(Pin pin, co_await clerk_.acquire(alloc_group_lock(number), Mode::exclusive));
  auto alloc_group = co_await load(number, std::move(pin));
  if (!alloc_group && alloc_group.error().code != Errc::corrupt)
    co_return fail(std::move(alloc_group).error());
  if (!alloc_group || !has_capacity(alloc_group->view(), needs)) co_return std::nullopt;
  const auto before = current_ == number ? std::exchange(inodes_at_release_, {}) : std::nullopt;
  const std::uint32_t used = alloc_group->view().used(Unit::inode);
  if (before && used < *before) freed_blocks_.found_inodes_freed(number, *before - used);
  if (!before || needs.stays || used <= *before) co_return std::move(*alloc_group);
  alloc_group->pin.drop();
  leave(number);
  co_return std::nullopt;
}

// Nothing in the allocation group is allocated, freed or discarded by this mount any more.
Error Allocator::give_up(std::uint64_t alloc_group, const std::string& damage) {
  const auto [entry, is_new] = unusable_.try_emplace(alloc_group, Errc::corrupt, damage);
  if (is_new) {
    log_error(entry->second.message() +
              "; nothing is taken from it until `plumeria fsck --repair`");
  }
  return entry->second;
}

void Allocator::make_current(std::uint64_t alloc_group) {
  current_ = alloc_group;
  ++alloc_groups_found_;
  inodes_at_release_.reset();
  revoked_in_vain_ = false;
  batches_refused_ = known_to_take_ = 0;
  inode_hint_ = alloc_group * format::units_per_alloc_group(Unit::inode);
}

// Leaves the allocation group to another mount that allocates inodes from it.
void Allocator::leave(std::uint64_t alloc_group) {
  rarely<"fs: an allocation group is left to another mount that takes from it">();
  if (current_ == alloc_group) current_.reset();
  alloc_groups_found_ = 0;
  for (std::uint64_t& from : search_from_) from = std::max(from, alloc_group + 1);
  clerk_.give_back(alloc_group_lock(alloc_group));
}

std::uint64_t Allocator::first_to_search(const Needs& needs) {
  std::uint64_t number = 0;
  for (const Unit unit : all_units) {
    if (wanted_of(needs, unit) > 0) number = std::max(number, search_from(unit));
  }
  return number;
}

// Notes that the search has skipped an allocation group, because it lacks some units or cannot be
// had (nullptr).
void Allocator::passed_over(std::uint64_t number, const Needs& needs,
                            const format::AllocGroupView* alloc_group) {
  for (const Unit unit : all_units) {
    if (wanted_of(needs, unit) == 0 || search_from(unit) != number) continue;
    if (alloc_group == nullptr || !has_capacity(*alloc_group, needs, unit)) ++search_from(unit);
  }
}

// Returns the first allocation group from `first` on that may meet `needs`. Many are read at once
// and without their locks, which is good enough for a hint. One that cannot be read this way is
// examined under its lock.
Task<std::uint64_t> Allocator::skip_full_alloc_groups(std::uint64_t first, Needs needs) {
  for (std::uint64_t number = first;;) {
    const std::uint64_t count = std::clamp<std::uint64_t>(number - first, 4, alloc_groups_read_max);
    const disk::Address from{disk::Segment{format::alloc_group_segment},
                             format::alloc_group_block(number).offset()};
    const Result<Bytes> blocks = co_await disk_.read(from, count * format::block_size);
    if (!blocks) co_return number;
    for (std::uint64_t i = 0; i < count; ++i, ++number) {
      const format::BlockId id = format::alloc_group_block(number);
      const ByteView stored = ByteView(*blocks).subspan(i * format::block_size, format::block_size);
      const BlockRef here = cache_.find(id);
      if (!here && !format::verify(stored, id)) co_return number;
      const format::AllocGroupView alloc_group(here ? here.bytes() : stored, number);
      if (has_capacity(alloc_group, needs)) co_return number;
      passed_over(number, needs, &alloc_group);
    }
  }
}

// Requires: search_ is held.
Task<Result<PinnedAllocGroup>> Allocator::find_alloc_group(Needs needs) {
  if (!alloc_group_limit_) {  // A host's file may not reach as far as the last allocation group.
    CO_TRY(const disk::Usage usage, co_await disk_.usage());
    alloc_group_limit_ =
        std::min(format::alloc_group_limit, usage.segment_max / alloc_group_bytes_max);
  }
  const std::uint64_t limit = *alloc_group_limit_;
  std::uint64_t next = first_to_search(needs);
  std::uint64_t refusals = 0, tries_max = limit;
  bool was_refused = false;
  for (std::uint64_t tried = 0; tried < tries_max; ++tried) {
    // Reading ahead saves tries among full groups, but not among those that other mounts own.
    if (tried > 1 && !was_refused) next = co_await skip_full_alloc_groups(next, needs);
    const std::uint64_t number = next % limit;
    next = number + 1;
    if (unusable_.contains(number)) {
      passed_over(number, needs, nullptr);
      continue;
    }
    auto pin = co_await clerk_.try_acquire(alloc_group_lock(number), Mode::exclusive);
    was_refused = !pin;
    if (was_refused) {
      if (pin.error().code != Errc::again) co_return fail(std::move(pin).error());
      passed_over(number, needs, nullptr);
      const std::uint64_t skipped = alloc_groups_to_skip(++refusals, world_.random);
      if (skipped > 0) {
        next = (next + skipped) % limit;
        tries_max = tried + 1 + limit;  // The search comes round to the skipped groups at last.
      }
      continue;
    }
    auto alloc_group = co_await load(number, std::move(*pin));
    if (!alloc_group && alloc_group.error().code != Errc::corrupt)
      co_return fail(std::move(alloc_group).error());
    std::string damage = alloc_group ? "" : alloc_group.error().what;
    // Data are written to new small blocks before the record that takes the blocks, and with them
    // the allocation group, into use.
    const auto is_ours = [&] {
      return !alloc_group->block->never_written() || busy_small_blocks(number) > 0;
    };
    if (alloc_group && !is_ours() && alloc_groups_found_ > number / looks_per_alloc_group_found) {
      alloc_groups_found_ = next = refusals = 0;
      search_from_ = {};
      continue;
    }
    if (alloc_group && !is_ours()) {
      CO_TRY(const bool touched, co_await was_touched(number));
      if (!touched) {  // That also answers is_empty_segment(), until the group is released.
        const std::uint64_t first = format::make_data_segment(number, 0);
        empty_segments_ = {first, first + format::segments_per_alloc_group - 1};
      } else if (!is_ours()) {
        damage = absl::StrCat(format::to_string(format::alloc_group_block(number)),
                              " (never written, but something of it was)");
      }
    }
    if (!damage.empty()) {
      give_up(number, damage);
      passed_over(number, needs, nullptr);
      continue;
    }
    if (!has_capacity(alloc_group->view(), needs)) {
      const format::AllocGroupView view = alloc_group->view();
      passed_over(number, needs, &view);
      continue;
    }
    make_current(number);
    co_return std::move(*alloc_group);
  }
  co_return fail(Errc::no_space, "no allocation group has room");
}

void Allocator::prefer(InodeNumber inode) {
  const std::uint64_t alloc_group = format::alloc_group_of(Unit::inode, raw(inode));
  if (current_ != alloc_group) make_current(alloc_group);
  inode_hint_ = raw(inode);
}

// A redo could not give the number to both files.
bool Allocator::is_freed_in_journal(InodeNumber inode) const {
  const auto found = freed_inodes_.find(inode);
  return found != freed_inodes_.end() && found->second > log_.durable();
}

bool Allocator::inode_usable(InodeNumber inode) const {
  if (const InodeState* const redone = lease_.redone(inode)) return redone->is_new;
  if (is_freed_in_journal(inode)) return false;
  // A file whose creation was lost may still be open here, and must not merge with a new one.
  if (files_[inode].is_open()) return false;
  // If the kernel still has the removed file cached, a process that is about to open it would open
  // the new one, and a process with an O_PATH descriptor of it would get EIO.
  return known_to_take_ > 0 || upcalls_.cached_generation(inode) == 0;
}

std::optional<Allocator::NewInode> Allocator::pick_inode(const PinnedAllocGroup& alloc_group) {
  const std::uint64_t count = format::units_per_alloc_group(Unit::inode);
  const std::uint64_t first = alloc_group.number * count;
  if (inode_hint_ < first || inode_hint_ >= first + count) inode_hint_ = first;
  const format::AllocGroupView view = alloc_group.view();
  std::uint64_t from = inode_hint_;
  for (int pass = 0; pass < 2; ++pass, from = first) {
    for (int tries = 0; tries < 64; ++tries) {
      const auto number = view.find_free(Unit::inode, from);
      if (!number || (pass == 1 && *number >= inode_hint_)) break;
      const InodeNumber inode{*number};
      if (!inode_usable(inode)) {
        from = *number + 1;
        if (!is_freed_in_journal(inode)) --tries;
        continue;
      }
      auto pin = clerk_.try_local(inode_lock(inode), Mode::exclusive);
      if (pin && inodes_.find(inode)) {
        give_up(alloc_group.number, contradiction(alloc_group.number));
        return std::nullopt;
      }
      if (pin) {
        inode_hint_ = *number + 1;
        if (known_to_take_ > 0) --known_to_take_;
        revoked_in_vain_ = false;
        return NewInode{inode, std::move(*pin)};
      }
      from = *number + 1;
    }
  }
  return std::nullopt;
}

// Fetches the locks of the next free inodes in one message, unless one is here already. The next
// pick_inode() starts at an inode whose lock is here, however many earlier ones other mounts hold.
Task<void> Allocator::refill(bool stays) {
  const Mutex::Guard guard = co_await refilling_.lock();  // One batch serves all who wait.
  auto alloc_group = co_await pin({.inodes = 1, .stays = stays});
  if (!alloc_group) co_return;
  const std::uint64_t count = format::units_per_alloc_group(Unit::inode);
  const std::uint64_t first = alloc_group->number * count;
  const format::AllocGroupView view = alloc_group->view();
  std::vector<LockName> names;
  std::optional<LockName> busy;  // is here, but pinned, or on its way to another mount
  std::uint64_t from = std::max(inode_hint_, first);
  for (int pass = 0; pass < 2 && names.empty(); ++pass, from = first) {
    while (names.size() < prefetch_batch) {
      const auto number = view.find_free(Unit::inode, from);
      if (!number) break;
      from = *number + 1;
      if (!inode_usable(InodeNumber{*number})) continue;
      const LockName name = inode_lock(InodeNumber{*number});
      if (clerk_.try_local(name, Mode::exclusive)) {
        inode_hint_ = *number;
        co_return;
      }
      if (clerk_.held(name) == Mode::exclusive) {
        busy = name;
      } else {
        names.push_back(name);
      }
    }
    if (names.empty()) inode_hint_ = first;
  }
  if (names.empty() && !busy && std::min(last_inode_freed_, log_.end()) > log_.durable()) {
    alloc_group->pin.drop();
    (void)co_await log_.make_durable(log_.end());
    co_return;
  }
  if (names.empty() && !busy) {
    // Allow several, or each new file would scan all free inodes again.
    const std::uint64_t some = 1 + (count - view.used(Unit::inode)) / looks_per_known_inode;
    if (std::exchange(known_to_take_, some) == 0) co_return;
    // The only free inodes are files whose creation was lost, but which are still open here.
    known_to_take_ = alloc_groups_found_ = 0;
    current_.reset();
    search_from(Unit::inode) = alloc_group->number + 1;
    co_return;
  }
  if (!names.empty()) {
    const std::size_t granted = co_await clerk_.prefetch(names, Mode::exclusive, Take::if_free);
    const auto here = std::find_if(names.begin(), names.end(), [this](LockName name) {
      return clerk_.held(name) == Mode::exclusive;
    });
    if (here != names.end()) inode_hint_ = here->number;
    batches_refused_ = granted > 0 ? 0 : batches_refused_ + 1;
    if (granted > 0) co_return;
  }
  alloc_group->pin.drop();  // Hold nothing while waiting.
  if (!busy) {
    if (batches_refused_ < batches_passed_over) {
      inode_hint_ = names.back().number + 1;  // Another mount may be about to use these.
      co_return;
    }
    if (std::exchange(revoked_in_vain_, true) && !stays) {  // They were taken back.
      leave(alloc_group->number);
      co_return;
    }
    rarely<"fs: locks of free inodes are taken from mounts that have freed them">();
    co_await clerk_.prefetch(names, Mode::exclusive, Take::if_unused);
  }
  // A prefetch does not wait for what somebody else here has asked for.
  const LockName wanted = busy ? *busy : names.front();
  auto pin = co_await clerk_.acquire(wanted, Mode::exclusive);
  inode_hint_ = wanted.number;
}

MutableByteView Allocator::edit(Transaction& transaction, const PinnedAllocGroup& alloc_group) {
  MutableByteView block = transaction.edit(alloc_group.block);
  if (format::type_of(block) == format::BlockType::none) {
    format::format_alloc_group(block, alloc_group.number, 1);
  }
  return block;
}

std::size_t Allocator::busy_small_blocks(std::uint64_t alloc_group) const {
  const auto busy = busy_small_.find(alloc_group);
  return busy == busy_small_.end() ? 0 : busy->second.reserved.size() + busy->second.freed.size();
}

void Allocator::forget_durably_freed() {
  for (; !freed_small_.empty(); freed_small_.pop_front()) {
    const auto [record, number] = freed_small_.front();
    if (record > log_.durable()) return;
    const std::uint64_t alloc_group = format::alloc_group_of(Unit::small_block, number);
    busy_small_[alloc_group].freed.erase(number);
    if (busy_small_blocks(alloc_group) == 0) busy_small_.erase(alloc_group);
    // It may have been passed over as full meanwhile.
    search_from(Unit::small_block) = std::min(search_from(Unit::small_block), alloc_group);
  }
}

bool Allocator::small_block_usable(std::uint64_t number) const {
  const auto busy = busy_small_.find(format::alloc_group_of(Unit::small_block, number));
  return busy == busy_small_.end() ||
         (!busy->second.reserved.contains(number) && !busy->second.freed.contains(number));
}

Result<std::uint64_t> Allocator::take(Transaction& transaction, const PinnedAllocGroup& alloc_group,
                                      Unit unit) {
  CHECK(unit == Unit::directory_block);
  MutableByteView block = edit(transaction, alloc_group);
  const auto number = format::AllocGroupView(block).find_free(unit, 0);
  if (!number) return fail(Errc::no_space, "no directory block left");
  const LockName own = alloc_group_lock(alloc_group.number);
  if (cache_.lock_of(format::directory_block(*number)).value_or(own) != own) {
    return fail(give_up(alloc_group.number, contradiction(alloc_group.number)));
  }
  use(transaction, alloc_group, unit, *number);
  return *number;
}

void Allocator::use(Transaction& transaction, const PinnedAllocGroup& alloc_group, Unit unit,
                    std::uint64_t number) {
  format::AllocGroupEditor(edit(transaction, alloc_group)).set_used(unit, number, true);
  freed_blocks_.taken(unit);
  if (unit == Unit::inode) ++inodes_taken_;
}

Status Allocator::free(Transaction& transaction, const PinnedAllocGroup& alloc_group, Unit unit,
                       std::uint64_t number, std::uint64_t version) {
  if (!alloc_group.view().is_used(unit, number)) {
    return fail(give_up(alloc_group.number, contradiction(alloc_group.number)));
  }
  // Without a floor, no mount has ever freed an inode or a directory block here.
  if (alloc_group.view().version_floor() == 0) freed_blocks_.settle(alloc_group.number);
  format::AllocGroupEditor editor(edit(transaction, alloc_group));
  editor.set_used(unit, number, false);
  editor.raise_floor(version);
  freed_blocks_.freed(unit, number);
  if (unit == Unit::inode) {
    seeks_placed_at_ = {};
    ++inodes_freed_;
  }
  if (unit == Unit::inode && has_journal_) {
    if (last_inode_freed_ <= log_.durable() || freed_inodes_.size() % (1u << 16) == 0) {
      absl::erase_if(freed_inodes_, [this](auto one) { return one.second <= log_.durable(); });
    }
    freed_inodes_[InodeNumber{number}] = last_inode_freed_ = wal::next(log_.end());
  }
  search_from(unit) = std::min(search_from(unit), alloc_group.number);
  return {};
}

Status Allocator::free(Transaction& transaction, const std::vector<PinnedAllocGroup>& alloc_groups,
                       Unit unit, std::uint64_t number, std::uint64_t version) {
  const auto owner = std::ranges::find(alloc_groups, format::alloc_group_of(unit, number),
                                       &PinnedAllocGroup::number);
  CHECK(owner != alloc_groups.end());
  return free(transaction, *owner, unit, number, version);
}

void Allocator::block_freed(const BlockRef& block) {
  cache_.freed(block,
               alloc_group_lock(format::alloc_group_of(Unit::directory_block, block->id().number)));
}

std::uint64_t Allocator::take_segment(Transaction& transaction,
                                      const PinnedAllocGroup& alloc_group) {
  return format::AllocGroupEditor(edit(transaction, alloc_group)).take_segment();
}

Task<bool> Allocator::is_empty_segment(std::uint64_t segment) {
  if (planted(Fault::segment_assumed_empty)) co_return true;
  if (segment < empty_segments_.first || segment >= empty_segments_.end) {
    const auto used = co_await disk_.list_segments(disk::Segment{segment}, 1);
    if (!used) co_return false;
    const std::uint64_t last = segment | (format::segments_per_alloc_group - 1);
    empty_segments_ = {segment, used->empty() ? last : std::min(last, raw(used->front()))};
  }
  co_return segment < empty_segments_.end;
}

// Hundreds of files are written back in parallel, so the search starts past the blocks that the
// others have reserved.
std::vector<std::uint64_t> Allocator::reserve_small(const PinnedAllocGroup& alloc_group,
                                                    std::size_t count, bool deferred) {
  BusyBlocks& busy = busy_small_[alloc_group.number];
  freed_blocks_.examine_again(alloc_group.number);  // They may be written, and no record follow.
  std::vector<std::uint64_t> numbers;
  if (!busy.reserved.empty())
    numbers = find_small(alloc_group, count, busy.after_reserved, deferred);
  if (numbers.empty()) numbers = find_small(alloc_group, count, 0, deferred);
  busy.reserved.insert(numbers.begin(), numbers.end());
  if (!numbers.empty()) busy.after_reserved = numbers.back() + 1;
  return numbers;
}

std::vector<std::uint64_t> Allocator::find_small(const PinnedAllocGroup& alloc_group,
                                                 std::size_t count, std::uint64_t from,
                                                 bool deferred) {
  const format::AllocGroupView view = alloc_group.view();
  std::vector<std::uint64_t> numbers;
  std::size_t held = 0;
  while (numbers.size() < count) {
    const auto number = view.find_free(Unit::small_block, from);
    if (!number) return {};
    from = *number + 1;
    if (!small_block_usable(*number)) continue;
    if (deferred || !logged_data_.holds(*number)) {
      numbers.push_back(*number);
    } else if (++held > held_blocks_passed_over) {
      return {};
    }
  }
  return numbers;
}

void Allocator::unreserve_small(const std::vector<std::uint64_t>& numbers) {
  for (std::uint64_t number : numbers) {
    busy_small_[format::alloc_group_of(Unit::small_block, number)].reserved.erase(number);
  }
}

void Allocator::small_blocks_freed(const std::vector<std::uint64_t>& numbers, LogPosition record) {
  forget_durably_freed();
  for (std::uint64_t number : numbers) {
    busy_small_[format::alloc_group_of(Unit::small_block, number)].freed.insert(number);
    freed_small_.emplace_back(record, number);
  }
}

// The blocks stay reserved until the discards are flushed. (A failed flush ends the lease.)
Task<Status> Allocator::discard_free_small_blocks(const PinnedAllocGroup* alloc_group) {
  // Blocks that were freed so far become usable once the log is durable.
  if (log_.durable() < log_.end()) CO_TRY_STATUS(co_await log_.sync_all());
  CO_TRY_STATUS(co_await logged_data_.retire(LoggedData::small_blocks));
  forget_durably_freed();
  rarely<"fs: the space of free small blocks is given back">();
  const std::uint64_t number = alloc_group->number;
  std::vector<std::uint64_t> blocks;
  std::vector<disk::ByteRun> runs;
  for (auto free = alloc_group->view().find_free(Unit::small_block, 0); free;
       free = alloc_group->view().find_free(Unit::small_block, *free + 1)) {
    if (!small_block_usable(*free) || logged_data_.holds(*free)) {
      freed_blocks_.examine_again(number);
      continue;
    }
    if (blocks.empty() || blocks.back() + 1 != *free) {
      runs.push_back({{disk::Segment{format::small_segment}, *free * format::block_size}, 0});
    }
    runs.back().length += format::block_size;
    blocks.push_back(*free);
  }
  busy_small_[number].reserved.insert(blocks.begin(), blocks.end());
  const Status done =
      co_await disk::discard_and_flush(world_.executor, disk_, std::move(runs), lease_.number());
  unreserve_small(blocks);
  search_from(Unit::small_block) = std::min(search_from(Unit::small_block), number);
  co_return done;
}

std::set<std::uint64_t> Allocator::held_alloc_groups() const {
  std::set<std::uint64_t> held;
  if (current_) held.insert(*current_);
  for (const auto& [alloc_group, used] : last_used_) held.insert(alloc_group);
  std::erase_if(held, [this](std::uint64_t alloc_group) {
    return clerk_.held(alloc_group_lock(alloc_group)) != Mode::exclusive;
  });
  return held;
}

Task<Result<bool>> Allocator::has_place(InodeNumber inode) {
  const format::BlockId id = format::inode_block(raw(inode));
  const std::uint64_t offset = superblock_.geometry.offset(id);
  CO_TRY(const auto extent, co_await disk_.next_extent(disk::Segment{id.segment}, offset));
  const bool is_there = extent && extent->offset <= offset;
  co_return is_there;
}

// Returns the locks of one batch of free inodes that have space on the disk. Inodes that the kernel
// has cached are included only if there are no others.
Task<Result<std::vector<LockName>>> Allocator::placed_free_inodes(
    const PinnedAllocGroup* alloc_group) {
  const disk::Segment segment{format::inode_segment};
  std::vector<LockName> unknown, known;
  std::optional<disk::Extent> extent;
  for (auto free = alloc_group->view().find_free(Unit::inode, 0);
       free && unknown.size() < prefetch_batch;
       free = alloc_group->view().find_free(Unit::inode, *free + 1)) {
    const std::uint64_t offset = superblock_.geometry.offset(format::inode_block(*free));
    if (!extent || offset >= extent->offset + extent->length) {
      CO_TRY(extent, co_await disk_.next_extent(segment, offset));
      if (!extent) break;
    }
    const InodeNumber inode{*free};
    if (offset < extent->offset || files_[inode].is_open()) continue;
    std::vector<LockName>& names = upcalls_.cached_generation(inode) != 0 ? known : unknown;
    if (names.size() < prefetch_batch) names.push_back(inode_lock(inode));
  }
  co_return unknown.empty() ? known : unknown;
}

Task<Status> Allocator::refill_with_placed(Needs needs) {
  const Mutex::Guard guard = co_await refilling_.lock();
  if (world_.clock.now() < seeks_placed_at_) co_return fail(Errc::no_space);
  if (has_journal_) CO_TRY_STATUS(co_await log_.make_durable(log_.end()));
  const disk::Segment segment{format::inode_segment};
  const std::uint64_t bytes =
      format::units_per_alloc_group(Unit::inode) * superblock_.geometry.stride(raw(segment));
  const std::uint64_t freed_before = inodes_freed_;
  for (std::uint64_t number = 0;; ++number) {
    number = co_await skip_full_alloc_groups(number, needs);
    CO_TRY(const auto extent, co_await disk_.next_extent(segment, number * bytes));
    if (!extent) {
      // What was freed meanwhile may lie where the search had been.
      if (inodes_freed_ == freed_before) {
        seeks_placed_at_ = world_.clock.now() + placed_search_pause;
      }
      co_return fail(Errc::no_space);
    }
    number = std::max(number, extent->offset / bytes);
    auto alloc_group = co_await pin_number(number);
    if (!alloc_group && alloc_group.error().code != Errc::corrupt)
      co_return fail(std::move(alloc_group).error());
    if (!alloc_group || !has_capacity(alloc_group->view(), needs)) continue;
    CO_TRY(const std::vector<LockName> names, co_await placed_free_inodes(&*alloc_group));
    if (names.empty()) continue;
    alloc_group->pin.drop();  // Hold nothing while waiting.
    co_await clerk_.prefetch(names, Mode::exclusive, Take::if_unused);
    CO_TRY(const Pin first, co_await clerk_.acquire(names.front(), Mode::exclusive));
    make_current(number);
    inode_hint_ = names.front().number;
    if (upcalls_.cached_generation(InodeNumber{inode_hint_}) != 0) known_to_take_ = names.size();
    co_return Status();
  }
}

void Allocator::release_idle_locks() {
  if (clerk_.held(presence_lock) == Mode::exclusive) return;
  const TimePoint now = world_.clock.now();
  if (current_) last_used_[*current_] = now;
  std::vector<std::uint64_t> idle;
  for (const auto& [alloc_group, used] : last_used_) {
    if (now - used > alloc_group_idle_max) idle.push_back(alloc_group);
  }
  for (const std::uint64_t alloc_group : idle) {
    if (clerk_.held(alloc_group_lock(alloc_group)) == Mode::none) last_used_.erase(alloc_group);
    clerk_.give_back(alloc_group_lock(alloc_group));
  }
}

void Allocator::released(std::uint64_t alloc_group) {
  freed_blocks_.released(alloc_group);
  if (format::alloc_group_of_segment(empty_segments_.first) == alloc_group) empty_segments_ = {};
  const BlockRef block = cache_.find(format::alloc_group_block(alloc_group));
  if (block && !block->never_written()) written_.insert(alloc_group);
  if (block && current_ == alloc_group)
    inodes_at_release_ = format::AllocGroupView(block.bytes(), alloc_group).used(Unit::inode);
}

}  // namespace plumeria::fs
