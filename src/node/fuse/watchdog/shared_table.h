// A table of records in shared memory, with one writer and any number of readers. Other threads and
// forked processes may read it at any time, even if the writer has been stopped or killed in the
// middle of a change. For that reason it has no lock, and a record never moves.
//
// The type `Record` must have a member `std::atomic<std::uint64_t> key`, which is 0 in a free slot,
// and a method clear() that resets its other members. Any member that readers use while the writer
// runs must be atomic too.
//
// Invariant  for_each() visits every record that exists from the start of the call to its end.
// Memory     One slot for each record, and 6 to 12 bytes in an index that only the writer has. Free
//            slots are used again, but their memory is not returned to the system.
#pragma once

#include <absl/container/flat_hash_set.h>
#include <absl/hash/hash.h>

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <vector>

#include "runtime/base/check.h"
#include "runtime/base/number.h"
#include "runtime/os/process/shared_memory.h"

namespace plumeria::fuse {

template <class Record>
class SharedTable {
 public:
  static Result<SharedTable> map(std::uint32_t capacity) {
    TRY(auto memory, os::SharedMemory::map(sizeof(Header) + capacity * sizeof(Record)));
    return SharedTable(std::move(memory), capacity);
  }

  // ---- For the writer ----

  Record* find(std::uint64_t key) {
    const auto found = index_.find(key);
    return found == index_.end() ? nullptr : &records_[raw(*found)];
  }
  // Requires: `key` is not 0, and the table has the record or is not full.
  Record& find_or_add(std::uint64_t key) {
    const auto add = [&](const auto& construct) { construct(occupy_slot(key)); };
    return records_[raw(*index_.lazy_emplace(key, add))];
  }
  void remove(Record& record) {
    const Slot slot{static_cast<std::uint32_t>(&record - records_)};
    index_.erase(slot);
    record.key.store(0, std::memory_order_release);
    free_.push_back(slot);
  }
  // Calls `visit(record)` for the records in the next `count` slots, and for none twice. Successive
  // calls go round the table. `visit` may remove its record.
  template <class Visit>
  void visit_next(std::size_t count, Visit visit) {
    const std::uint32_t slots = header_->slots_used;
    for (count = std::min<std::size_t>(count, slots); count > 0; --count) {
      cursor_ = (cursor_ + 1) % slots;
      if (records_[cursor_].key != 0) visit(records_[cursor_]);
    }
  }

  // ---- For any reader ----

  // Calls `visit(key, record)` for each record. If the writer removes a record during its visit,
  // `record` may already show the members of another one that has taken the slot.
  template <class Visit>
  void for_each(Visit visit) const {
    for (std::uint32_t slot = 0; slot < header_->slots_used; ++slot) {
      const Record& record = records_[slot];
      if (const std::uint64_t key = record.key; key != 0) visit(key, record);
    }
  }

 private:
  static_assert(std::atomic<std::uint64_t>::is_always_lock_free);
  enum class Slot : std::uint32_t {};
  struct alignas(Record) Header {
    std::atomic<std::uint32_t> slots_used;  // No slot behind these has ever had a record.
  };
  // The hash function and the comparison of the index. The index stores only slot numbers, and
  // reads their keys from the records.
  struct ByKey {
    using is_transparent = void;
    const Record* records;
    std::uint64_t key_of(std::uint64_t key) const { return key; }
    std::uint64_t key_of(Slot slot) const { return records[raw(slot)].key; }
    std::size_t operator()(auto one) const { return absl::HashOf(key_of(one)); }
    bool operator()(auto one, auto other) const { return key_of(one) == key_of(other); }
  };

  SharedTable(os::SharedMemory memory, std::uint32_t capacity)
      : memory_(std::move(memory)), capacity_(capacity) {}

  Slot occupy_slot(std::uint64_t key) {
    CHECK(key != 0);
    if (free_.empty()) {
      CHECK(header_->slots_used < capacity_);
      free_.push_back(Slot{header_->slots_used++});
    }
    const Slot slot = free_.back();
    free_.pop_back();
    records_[raw(slot)].clear();
    records_[raw(slot)].key.store(key, std::memory_order_release);
    return slot;
  }

  os::SharedMemory memory_;
  std::uint32_t capacity_;
  Header* header_ = static_cast<Header*>(memory_.data());
  Record* records_ = reinterpret_cast<Record*>(header_ + 1);
  absl::flat_hash_set<Slot, ByKey, ByKey> index_{0, ByKey{records_}, ByKey{records_}};
  std::vector<Slot> free_;
  std::uint32_t cursor_ = 0;  // the slot at which visit_next() has stopped
};

}  // namespace plumeria::fuse
