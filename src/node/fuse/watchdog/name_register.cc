#include "node/fuse/watchdog/name_register.h"

#include <absl/hash/hash.h>

#include <algorithm>
#include <cstring>
#include <utility>

namespace plumeria::fuse {
namespace {

constexpr std::size_t names_pruned_min = 256;

// A name has one current entry, and a former one for each inode that has had it.
std::uint64_t key_of_name(const NameRegister::Entry& name) {
  return absl::HashOf(name.parent, name.text, name.is_current ? 0 : name.node) | 1;
}

}  // namespace

Result<NameRegister> NameRegister::map(std::uint32_t capacity) {
  TRY(auto records, SharedTable<Record>::map(capacity));
  TRY(auto long_texts, SharedTable<LongText>::map(capacity));
  return NameRegister(std::move(records), std::move(long_texts));
}

// A forked process has the shared memory at the same address, so it can follow the pointer.
NameRegister::Entry NameRegister::Record::entry() const {
  const char* first = text.data();
  if (length > text.size()) std::memcpy(static_cast<void*>(&first), text.data(), sizeof first);
  return {parent, {first, length}, node, is_current, is_long};
}

void NameRegister::add(const Entry& name) {
  CHECK(name.text.size() <= NAME_MAX);
  const std::uint64_t key = key_of_name(name);
  Record& record = records_.find_or_add(key);
  if (record.node == 0) {
    ++added_;
    record.parent = name.parent;
    record.length = static_cast<std::uint16_t>(name.text.size());
    record.is_current = name.is_current;
    char* text = record.text.data();
    if (record.length > record.text.size()) {
      text = long_texts_.find_or_add(key).text.data();
      std::memcpy(record.text.data(), static_cast<const void*>(&text), sizeof text);
    }
    std::ranges::copy(name.text, text);
  } else if (record.node != name.node) {
    add({name.parent, name.text, record.node, /*is_current=*/false, record.is_long});
  }
  record.is_long |= name.is_long;
  record.node.store(name.node, std::memory_order_release);
}

std::optional<NameRegister::Entry> NameRegister::find_current(std::uint64_t parent,
                                                              std::string_view text) {
  const Record* const record = records_.find(key_of_name({parent, text}));
  return record == nullptr ? std::nullopt : std::optional(record->entry());
}

void NameRegister::prune(absl::FunctionRef<bool(const Entry&)> is_needed) {
  const std::size_t count = std::max(names_pruned_min, 2 * std::exchange(added_, 0));
  records_.visit_next(count, [&](Record& record) {
    if (is_needed(record.entry())) return;
    LongText* const text = long_texts_.find(record.key);
    records_.remove(record);
    if (text != nullptr) long_texts_.remove(*text);
  });
}

void NameRegister::for_each(absl::FunctionRef<void(const Entry&)> visit) const {
  records_.for_each([&](std::uint64_t, const Record& record) {
    if (record.node != 0) visit(record.entry());
  });
}

}  // namespace plumeria::fuse
