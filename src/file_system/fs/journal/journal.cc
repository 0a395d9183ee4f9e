#include "file_system/fs/journal/journal.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <atomic>
#include <cstring>

#include "runtime/base/check.h"
#include "runtime/base/codec.h"

namespace plumeria::fs {

struct Journal::Header {
  std::uint64_t magic, version, boot;
  Store store;
  std::uint64_t ends;     // the offset of the oldest entry times 2^32, plus the end of the newest
  std::uint64_t doubted;  // the highest request that may have taken effect without an entry
  std::uint32_t attempts, is_incomplete;
  std::uint32_t note;  // its size times two, plus which of its two places it is in
};

namespace {

constexpr std::uint64_t journal_magic = 0x4c4e524a'4d554c50, journal_version = 1;  // "PLUMJRNL"
constexpr std::size_t notes_start = 4096;

// It precedes each entry. A size of 0 says that the next entry is at the start of the ring.
struct Prefix {
  std::uint32_t size;
  std::uint16_t is_durable, has_travelled;
};

constexpr std::size_t stride_of(std::size_t size) { return (sizeof(Prefix) + size + 7) / 8 * 8; }

Prefix& prefix_at(MutableByteView ring, std::size_t offset) {
  return *reinterpret_cast<Prefix*>(&ring[offset]);
}

// Stores the word after all that was stored before it, and before all that follows.
template <class Word>
void publish(Word& word, std::type_identity_t<Word> value) {
  std::atomic_ref(word).store(value, std::memory_order_release);
  std::atomic_signal_fence(std::memory_order_seq_cst);
}

}  // namespace

Journal::Header& Journal::header() const {
  return *reinterpret_cast<Header*>(memory_.bytes.data());
}

Status Journal::open(const Store& store) {
  close();
  is_open_ = true;
  store_ = store;
  capacity_ = ring().size();
  const Header& found = header();
  const char* refusal = nullptr;
  if (found.magic != journal_magic || found.boot != memory_.boot) {
    reset();
  } else if (found.version != journal_version) {
    refusal = "is of another version of the program";
  } else if (!load()) {
    refusal = "is damaged";
  } else if (found.store != store && !has_pending()) {
    reset();
  } else if (found.store != store) {
    refusal = found.store.uuid != store.uuid ? "is of another store" : "is from before a restore";
  }
  if (refusal == nullptr) return {};
  close();
  return fail_because(Errc::mismatch, absl::StrCat("the journal ", refusal));
}

bool Journal::has_contents() {
  if (header().magic != journal_magic || header().boot != memory_.boot) return false;
  const bool has_any = !open(header().store) || has_pending() || !note().empty();
  close();
  return has_any;
}

void Journal::close() {
  is_open_ = false;
  first_id_ = next_id();
  slots_.clear();
  used_by_.clear();
  pending_ = used_ = last_redone_ = 0;
  was_incomplete_ = false;
}

void Journal::reset() {
  publish(header().magic, 0);
  header() = {.version = journal_version, .boot = memory_.boot, .store = store_};
  publish(header().magic, journal_magic);
  clear();
}

// Returns false if the ring is damaged.
bool Journal::load() {
  const std::size_t tail = header().ends & UINT32_MAX;
  bool has_wrapped = false;
  if (header().note / 2 > note_max) return false;
  for (std::size_t at = header().ends >> 32; at != tail;) {
    if (at % sizeof(Prefix) != 0 || at >= ring().size()) return false;
    const std::size_t size = prefix_at(ring(), at).size;
    if (size == 0 && std::exchange(has_wrapped, true)) return false;
    if (size == 0) {
      at = 0;
      continue;
    }
    const std::optional<JournalEntry> entry = read(at, size);
    if (!entry) return false;
    add_slot(*entry, at, size);
    at += stride_of(size);
    allocated_ = std::max(allocated_, at + sizeof(Prefix));
  }
  return true;
}

std::optional<JournalEntry> Journal::read(std::size_t offset, std::size_t size) const {
  if (offset + stride_of(size) >= ring().size()) return std::nullopt;
  JournalEntry entry;
  if (!codec::decode(ring().subspan(offset + sizeof(Prefix), size), entry)) return std::nullopt;
  entry.is_durable = prefix_at(ring(), offset).is_durable != 0;
  entry.has_travelled = prefix_at(ring(), offset).has_travelled != 0;
  return entry;
}

std::string Journal::set_aside() {
  std::string copy = memory_.set_aside();
  if (!std::exchange(is_open_, true)) reset();
  clear();
  return copy;
}

ByteView Journal::note() const {
  if (!is_open_) return {};
  return memory_.bytes.subspan(notes_start + header().note % 2 * note_max, header().note / 2);
}

void Journal::set_note(ByteView note) {
  CHECK(note.size() <= note_max);
  if (!is_open_) return;
  const std::uint32_t place = 1 - header().note % 2;
  std::ranges::copy(note, &memory_.bytes[notes_start + place * note_max]);
  publish(header().note, static_cast<std::uint32_t>(2 * note.size()) + place);
}

// Memory is allocated well ahead. If there is no more, the ring ends there, and is not full yet.
void Journal::grow(std::size_t size) {
  const std::size_t end = (header().ends & UINT32_MAX) + size;
  if (allocated_ == capacity_ || allocated_ >= 2 * end) return;
  const std::size_t wanted = std::min(capacity_, 3 * end);
  if (memory_.allocate(ring_start + wanted)) {
    allocated_ = wanted;
  } else {
    capacity_ = allocated_;
  }
}

std::optional<std::size_t> Journal::find_place(std::size_t size) {
  grow(size);
  const std::size_t head = header().ends >> 32, tail = header().ends & UINT32_MAX;
  if (tail + size < (tail < head ? head : allocated_)) return tail;
  if (tail < head || size >= head) return std::nullopt;
  prefix_at(ring(), tail) = {};
  return 0;
}

std::optional<Journal::Id> Journal::append(const JournalEntry& entry) {
  CHECK(is_open_);
  codec::Encoder<> measure;
  measure(entry);
  const std::optional<std::size_t> offset = find_place(stride_of(measure.size()));
  if (!offset) {
    set_incomplete(true);
    doubt(entry.request);
    return std::nullopt;
  }
  prefix_at(ring(), *offset) = {static_cast<std::uint32_t>(measure.size()), entry.is_durable};
  codec::Encoder<>{ring().subspan(*offset + sizeof(Prefix), measure.size())}(entry);
  add_slot(entry, *offset, measure.size());
  publish_ends();
  return next_id() - 1;
}

void Journal::add_slot(const JournalEntry& entry, std::size_t offset, std::size_t size) {
  slots_.push_back({.offset = static_cast<std::uint32_t>(offset),
                    .size = static_cast<std::uint32_t>(size),
                    .uid = entry.file().uid,
                    .kind = entry.kind,
                    .is_durable = entry.is_durable,
                    .request = entry.request & ~resent,
                    .inode = entry.file().inode});
  pending_ += entry.is_durable ? 0 : 1;
  used_ += stride_of(size);
  used_by_[entry.file().uid] += stride_of(size);
}

// An empty ring begins anew, so a quiet mount touches few of its pages.
void Journal::publish_ends() {
  if (slots_.empty()) return publish(header().ends, 0);
  const std::uint64_t tail = slots_.back().offset + stride_of(slots_.back().size);
  publish(header().ends, std::uint64_t{slots_.front().offset} << 32 | tail);
}

void Journal::made_durable(Id id) {
  if (id < first_id_ || std::exchange(slots_[id - first_id_].is_durable, true)) return;
  publish(prefix_at(ring(), slots_[id - first_id_].offset).is_durable, 1);
  --pending_;
}

void Journal::travelled(Id id) {
  if (id >= first_id_) publish(prefix_at(ring(), slots_[id - first_id_].offset).has_travelled, 1);
}

void Journal::settle(Id id) {
  made_durable(id);
  if (id >= first_id_) slots_[id - first_id_].is_settled = true;
}

void Journal::settle_all() {
  if (!is_open_) return;
  for (Id id = first_id_; id < next_id(); ++id) settle(id);
  for (const Slot& slot : slots_) last_redone_ = std::max(last_redone_, slot.request);
  last_redone_ = std::max(last_redone_, header().doubted);
  was_incomplete_ |= is_incomplete();
  publish(header().is_incomplete, 0);
  publish(header().attempts, 0);
}

void Journal::trim(absl::FunctionRef<bool(std::uint64_t request)> keeps) {
  const Id before = first_id_;
  for (; !slots_.empty() && slots_.front().is_settled && !keeps(slots_.front().request);
       slots_.pop_front(), ++first_id_) {
    const Slot& oldest = slots_.front();
    used_ -= stride_of(oldest.size);
    if ((used_by_[oldest.uid] -= stride_of(oldest.size)) == 0) used_by_.erase(oldest.uid);
  }
  if (first_id_ != before) publish_ends();
}

void Journal::clear() {
  if (!is_open_) return;
  close();
  is_open_ = true;
  publish_ends();
  header().doubted = header().attempts = header().is_incomplete = 0;
}

bool Journal::is_incomplete() const { return is_open_ && header().is_incomplete != 0; }

void Journal::set_incomplete(bool is) { publish(header().is_incomplete, is ? 1 : 0); }

double Journal::fill() const {
  return used_ == 0 ? 0 : static_cast<double>(used_) / static_cast<double>(capacity_);
}

// Data may fill three quarters of the ring, and one user two thirds of what the others leave.
bool Journal::has_room(std::uint32_t uid, std::uint64_t bytes) {
  grow(stride_of(bytes));
  const auto found = used_by_.find(uid);
  const std::size_t own = found == used_by_.end() ? 0 : found->second;
  const std::size_t left = capacity_ * 3 / 4 - std::min(capacity_ * 3 / 4, used_ - own);
  // An entry can leave as much unused at the end of the ring.
  return own + bytes <= left * 2 / 3 && bytes <= capacity_ / 16;
}

std::vector<JournalEntry> Journal::entries() const {
  std::vector<JournalEntry> all;
  for (const Slot& slot : slots_) all.push_back(read(slot.offset, slot.size).value());
  return all;
}

std::vector<JournalEntry> Journal::pending_gaps() const {
  std::vector<JournalEntry> gaps;
  for (const Slot& slot : slots_) {
    if (slot.kind != CallKind::gap || slot.is_durable) continue;
    gaps.push_back(read(slot.offset, slot.size).value());
  }
  return gaps;
}

std::uint32_t Journal::count_attempt() { return ++header().attempts; }

// A call may begin with other entries, as a write does that removes privileges.
Result<std::optional<JournalEntry>> Journal::find(std::uint64_t request) const {
  const bool is_resent = std::exchange(request, request & ~resent) >= resent;
  if (request <= header().doubted || (is_resent && was_incomplete_)) {
    return fail_because(Errc::io, "the call was under way when changes were lost");
  }
  for (const Slot& slot : slots_) {
    const bool is_repeatable = slot.kind == CallKind::attributes || slot.kind == CallKind::resize;
    if (slot.request == request && !is_repeatable) return read(slot.offset, slot.size);
  }
  return std::nullopt;
}

void Journal::doubt(std::uint64_t request) {
  publish(header().doubted, std::max(header().doubted, request & ~resent));
}

}  // namespace plumeria::fs
