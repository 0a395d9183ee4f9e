#include "sim/checkers/pool_writers.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <charconv>
#include <utility>

#include "runtime/base/number.h"

namespace plumeria::sim {
namespace {

constexpr std::string_view control_object = "control";
constexpr std::string_view writer_prefix = "writer/";  // then the lease, a slash and the address
constexpr std::size_t lease_digits = 16;
constexpr std::size_t value_checksum_size = 8;

}  // namespace

PoolWriters::Kind PoolWriters::changed(const AppliedChange& change) {
  if (change.object == control_object) return read_control();
  const std::string wrong = judge(change.address);
  if (!wrong.empty()) {
    simulation_.violate(
        absl::StrCat("a change of ", change.node.name(), " lands in ", change.object, " ", wrong));
  }
  return Kind::segment_or_index;
}

PoolWriters::Kind PoolWriters::read_control() {
  const std::size_t writers_before = std::exchange(writers_, {}).size();
  for (const auto& [key, value] : pool_.peek(control_object)->keys) {
    if (key == "register/view") {
      view_ = lock::decode_view(ByteView(value).first(value.size() - value_checksum_size)).value();
    } else if (key.starts_with(writer_prefix)) {
      const std::string lease = key.substr(writer_prefix.size(), lease_digits);
      const std::string address = key.substr(writer_prefix.size() + lease_digits + 1);
      std::uint64_t number = 0;
      std::from_chars(lease.data(), lease.data() + lease.size(), number, 16);
      writers_[address] = lock::LeaseNumber{number};
    }
  }
  return writers_.size() > writers_before ? Kind::new_writer : Kind::other;
}

// Returns why a change of this instance must not land now; empty if it may.
std::string PoolWriters::judge(const std::string& address) {
  const auto writer = writers_.find(address);
  if (writer == writers_.end()) return "though its instance is not recorded as a writer";
  const lock::LeaseNumber lease = writer->second;
  if (is_gone(lease)) return absl::StrCat("though its lease ", raw(lease), " is gone");
  const lock::LeaseRecord* record = view_.find(lease);
  if (record == nullptr) return "";  // The lease that formats the store is not from the view.
  if (record->state == lock::LeaseState::recovering) {
    return absl::StrCat("though the recovery of its lease ", raw(lease), " has begun");
  }
  if (!record->is_server) return "";
  for (const auto& [other_address, other] : writers_) {
    const lock::LeaseRecord* former = view_.find(other);
    if (other < lease && former != nullptr && former->is_server) {
      return "though a former coordinator may still write";
    }
  }
  if (view_.coordinator.lease == lease && view_.coordinator.address.empty()) return "";
  const bool is_due = std::ranges::any_of(view_.leases, [](const lock::LeaseRecord& other) {
    return other.state == lock::LeaseState::recovering;
  });
  return is_due ? "" : "though no lease is being recovered";
}

}  // namespace plumeria::sim
