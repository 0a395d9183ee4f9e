#include "node/fuse/watchdog/risk_register.h"

#include <absl/container/btree_map.h>

#include <algorithm>
#include <array>
#include <atomic>

#include "runtime/base/check.h"
#include "runtime/base/number.h"
#include "runtime/base/sections.h"

namespace plumeria::fuse {

// The arrays are far larger than any mount needs. Only the pages that are used take memory.
struct RiskRegister::Shared {
  // The events follow their report, and belong to it alone, because they must not be repeated.
  struct Report {
    std::size_t size;
    std::atomic<std::size_t> event_count;
    std::array<std::byte, 512 << 20> bytes;
    std::array<mount::LockHolders::Event, 4 << 20> events;
  };
  // A new report is written into the other one of the two, so the valid one is always whole.
  std::atomic<Report*> valid;
  std::atomic<std::size_t> mark_count;
  std::array<Report, 2> reports;
  std::array<Mark, 16 << 20> marks;
};

Result<RiskRegister> RiskRegister::map() {
  TRY(auto memory, os::SharedMemory::map(sizeof(Shared)));
  return RiskRegister(std::move(memory));
}

// The mark of a file has no author, and keeps `of_changes` in that place.
void RiskRegister::mark(const fs::Loss& loss) {
  add({Mark::Kind::changed, loss.inode, loss.generation, {.process = loss.of_changes ? 1u : 0u}});
}

void RiskRegister::mark(const fs::Author& author) {
  add({.kind = Mark::Kind::author, .author = author});
}

void RiskRegister::mark(const SavedMapper& mapper) {
  add({Mark::Kind::mapper, mapper.inode, raw(mapper.handle), mapper.author});
}

// A mount whose events overflow must not outlive its daemon, until the next report.
void RiskRegister::mark(const mount::LockHolders::Event& event) {
  Shared::Report* const report = shared().valid;
  if (report == nullptr) return;
  const std::size_t count = report->event_count;
  if (count == report->events.size()) return withdraw();
  report->events[count] = event;
  report->event_count.store(count + 1, std::memory_order_release);
}

void RiskRegister::add(const Mark& one) {
  if (!marked_.insert(one).second) return;
  CHECK(marked_.size() <= shared().marks.size());
  shared().marks[marked_.size() - 1] = one;
  shared().mark_count.store(marked_.size(), std::memory_order_release);
}

void RiskRegister::renew(const SavedSession& report) {
  Shared::Report& idle = shared().reports[shared().valid == shared().reports.data() ? 1 : 0];
  const Bytes bytes = codec::encode_sections(report);
  CHECK(bytes.size() <= idle.bytes.size());
  std::ranges::copy(bytes, idle.bytes.begin());
  idle.size = bytes.size();
  idle.event_count = 0;
  shared().valid = &idle;
  shared().mark_count = 0;
  marked_.clear();
}

void RiskRegister::withdraw() { shared().valid = nullptr; }

std::optional<SavedSession> RiskRegister::read() const {
  const Shared::Report* const report = shared().valid;
  if (report == nullptr) return std::nullopt;
  SavedSession saved =
      codec::decode_sections<SavedSession>(ByteView(report->bytes).first(report->size)).value();
  absl::btree_map<std::pair<fs::InodeNumber, std::uint64_t>, fs::Loss> losses;
  const auto add_loss = [&losses](const fs::Loss& loss) {
    losses.try_emplace({loss.inode, loss.generation}, loss).first->second.of_changes |=
        loss.of_changes;
  };
  std::ranges::for_each(std::exchange(saved.lost->losses, {}), add_loss);
  for (const Mark& one : std::span(shared().marks).first(shared().mark_count)) {
    if (one.kind == Mark::Kind::author) {
      saved.lost->authors.push_back(one.author);
    } else if (one.kind == Mark::Kind::mapper) {
      saved.mappers.push_back({one.inode, fs::HandleId{one.number}, one.author});
    } else {
      add_loss({one.inode, one.number, /*of_changes=*/one.author.process != 0});
    }
  }
  for (const auto& [file, loss] : losses) saved.lost->losses.push_back(loss);
  mount::LockHolders holders;
  holders.restore(saved.lock_holders);
  for (const auto& event : std::span(report->events).first(report->event_count))
    holders.apply(event);
  saved.lock_holders = holders.save();
  return saved;
}

}  // namespace plumeria::fuse
