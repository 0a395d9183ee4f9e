#include "schema/lock/program_names.h"

#include <algorithm>

#include "runtime/base/bytes.h"
#include "runtime/base/check.h"

namespace plumeria::lock {
namespace {

constexpr std::size_t lengths_size = 4;

std::unique_ptr<std::byte[]> pack(const ProgramName& called) {
  const std::size_t text_size = called.table.size() + called.name.size();
  auto packed = std::make_unique<std::byte[]>(lengths_size + text_size);
  store(packed.get(), static_cast<std::uint16_t>(called.table.size()));
  store(packed.get() + 2, static_cast<std::uint16_t>(called.name.size()));
  std::byte* const after_table =
      std::ranges::copy(as_bytes(called.table), packed.get() + lengths_size).out;
  std::ranges::copy(as_bytes(called.name), after_table);
  return packed;
}

}  // namespace

void ProgramNames::learn(LockName lock, const ProgramName& called,
                         absl::FunctionRef<bool(LockName)> is_in_use, std::size_t locks) {
  CHECK(lock.lock_class == LockClass::program && is_valid(called));
  if (names_.contains(lock.number)) return;
  if (names_.size() >= std::max(limit_, locks + spare_max)) {
    absl::erase_if(names_,
                   [&](const auto& one) { return !is_in_use({LockClass::program, one.first}); });
    limit_ = 2 * names_.size() + spare_max;
  }
  names_.emplace(lock.number, pack(called));
}

std::optional<ProgramName> ProgramNames::find(LockName lock) const {
  if (lock.lock_class != LockClass::program) return std::nullopt;
  const auto found = names_.find(lock.number);
  if (found == names_.end()) return std::nullopt;
  const std::byte* const packed = found->second.get();
  const ByteView table(packed + lengths_size, load<std::uint16_t>(packed));
  const ByteView name(table.data() + table.size(), load<std::uint16_t>(packed + 2));
  return ProgramName{std::string(as_text(table)), std::string(as_text(name))};
}

}  // namespace plumeria::lock
