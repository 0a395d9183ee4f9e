#include "schema/lock/view.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <set>

#include "runtime/base/check.h"
#include "runtime/base/checksum.h"
#include "runtime/base/number.h"
#include "schema/lock/lease_clock.h"

namespace plumeria::lock {
namespace {

constexpr std::uint32_t view_magic = 0x57564c50;  // "PLVW"
// Only the last layout is written. The first lacks the coordinator, and the second the revocations.
constexpr std::uint16_t view_version_plain = 1, view_version_elected = 2, view_version_revoked = 3,
                        view_version = 4;
// Views of 1.3 have this number for their release, and earlier ones have smaller numbers.
constexpr ReleaseNumber stored_1_3{0x1036};
constexpr std::uint64_t checksum_seed = view_magic;
constexpr std::size_t checksum_size = 8;
constexpr std::uint8_t flag_server = 1;
constexpr std::uint8_t flag_in_process = 2;
constexpr std::uint8_t flag_read_only = 4;
constexpr std::uint8_t flag_provisional = 1, flag_misses_disk = 4;

Error corrupt(const std::string& why) {
  return Error{Errc::corrupt, absl::StrCat("register view: ", why)};
}

bool known(LeaseState state) {
  return state == LeaseState::live || state == LeaseState::expired ||
         state == LeaseState::recovering;
}

// Checks the invariants that view.h states.
Status check(const View& view) {
  std::set<std::uint32_t> slots;
  LeaseNumber before = LeaseNumber::none;
  for (const LeaseRecord& record : view.leases) {
    if (!known(record.state)) return fail(corrupt("unknown state of a lease"));
    if (record.lease <= before || record.lease >= view.next_lease) {
      return fail(corrupt("lease numbers out of order"));
    }
    before = record.lease;
    if (record.slot != no_slot && !slots.insert(record.slot).second) {
      return fail(corrupt(absl::StrCat("slot ", record.slot, " has two leases")));
    }
  }
  if (view.revoked.size() > revoked_max) return fail(corrupt("too many revoked certificates"));
  return {};
}

}  // namespace

std::string recorded_label(const std::string& label) {
  if (label.size() <= label_size_max) return label;
  const std::string middle =
      absl::StrCat("~", absl::Hex(checksum(as_bytes(label)) >> 16, absl::kZeroPad12), "~");
  const std::size_t side = (label_size_max - middle.size()) / 2;
  return label.substr(0, side) + middle + label.substr(label.size() - side);
}

const char* state_name(LeaseState state) {
  switch (state) {
    case LeaseState::live:
      return "live";
    case LeaseState::expired:
      return "expired";
    case LeaseState::recovering:
      return "recovering";
  }
  return "?";
}

const LeaseRecord* View::find(LeaseNumber lease) const {
  auto at = std::lower_bound(leases.begin(), leases.end(), lease,
                             [](const LeaseRecord& r, LeaseNumber n) { return r.lease < n; });
  return at != leases.end() && at->lease == lease ? &*at : nullptr;
}

LeaseRecord* View::find(LeaseNumber lease) {
  return const_cast<LeaseRecord*>(std::as_const(*this).find(lease));
}

const LeaseRecord* View::find_instance(std::uint64_t instance) const {
  for (const LeaseRecord& record : leases) {
    if (record.instance == instance && !record.is_server) return &record;
  }
  return nullptr;
}

LeaseRecord& View::add(LeaseRecord record) {
  record.lease = next_lease;
  record.label = recorded_label(record.label);
  next_lease = LeaseNumber{raw(next_lease) + 1};
  leases.push_back(std::move(record));
  return leases.back();
}

void View::remove(LeaseNumber lease) {
  std::erase_if(leases, [lease](const LeaseRecord& r) { return r.lease == lease; });
}

std::uint32_t View::lowest_free_slot() const {
  std::vector<bool> used(leases.size() + 1);
  for (const LeaseRecord& record : leases) {
    if (record.slot < used.size()) used[record.slot] = true;
  }
  return static_cast<std::uint32_t>(std::find(used.begin(), used.end(), false) - used.begin());
}

bool View::has_live_clerk() const {
  return std::ranges::any_of(leases, &LeaseRecord::is_of_live_clerk);
}

Bytes encode_view(const View& view) {
  CHECK(check(view).has_value());
  Writer writer;
  writer.put(view_magic);
  writer.put(view_version);
  writer.put(std::uint16_t{0});
  writer.put(view.epoch);
  writer.put(view.next_lease);
  writer.put(static_cast<std::int64_t>(view.lease_duration.count()));
  writer.put(view.release == ReleaseNumber::v1_3 ? stored_1_3 : view.release);
  writer.put(static_cast<std::uint32_t>(view.leases.size()));
  for (const LeaseRecord& record : view.leases) {
    writer.put(record.lease);
    writer.put(record.state);
    std::uint8_t flags = 0;
    if (record.is_server) flags |= flag_server;
    if (record.in_process) flags |= flag_in_process;
    if (record.is_read_only) flags |= flag_read_only;
    writer.put(flags);
    writer.put(record.slot);
    writer.put(record.instance);
    writer.put(record.state == LeaseState::recovering ? raw(record.recoverer) : raw(record.owner));
    writer.put_text(record.label);
  }
  writer.put(view.coordinator.lease);
  writer.put(view.coordinator.beat);
  writer.put(static_cast<std::uint8_t>((view.coordinator.is_provisional ? flag_provisional : 0) |
                                       (view.coordinator.misses_disk ? flag_misses_disk : 0)));
  writer.put_text(view.coordinator.address);
  writer.put(static_cast<std::uint32_t>(view.revoked.size()));
  for (const CertificateId certificate : view.revoked) writer.put(certificate);
  writer.put(checksum(writer.view(), checksum_seed));
  return writer.take();
}

Result<View> decode_view(ByteView bytes) {
  Reader reader(bytes);
  if (reader.get<std::uint32_t>() != view_magic) return fail(corrupt("no magic"));
  const auto version = reader.get<std::uint16_t>();
  if (bytes.size() < checksum_size) return fail(corrupt("too short"));
  const ByteView body = bytes.first(bytes.size() - checksum_size);
  if (load<std::uint64_t>(bytes.data() + body.size()) != checksum(body, checksum_seed)) {
    return fail(corrupt("wrong checksum"));
  }
  if (version < view_version_plain || version > view_version) {
    return fail(Errc::version, absl::StrCat("register view has layout ", version,
                                            ", this program knows ", view_version));
  }
  reader = Reader(body);
  reader.get_raw(8);
  View view;
  view.epoch = reader.get<Epoch>();
  view.next_lease = reader.get<LeaseNumber>();
  view.lease_duration = Duration(reader.get<std::int64_t>());
  view.release = reader.get<ReleaseNumber>();
  if (view.release == stored_1_3) view.release = ReleaseNumber::v1_3;
  if (view.release > own_release) {
    return fail_because(Errc::version,
                        "a later version has upgraded the store; upgrade this program");
  }
  const auto count = reader.get<std::uint32_t>();
  for (std::uint32_t i = 0; i < count && reader.ok(); ++i) {
    LeaseRecord record;
    record.lease = reader.get<LeaseNumber>();
    record.state = reader.get<LeaseState>();
    const auto flags = reader.get<std::uint8_t>();
    record.is_server = (flags & flag_server) != 0;
    record.in_process = (flags & flag_in_process) != 0;
    record.is_read_only = (flags & flag_read_only) != 0;
    record.slot = reader.get<std::uint32_t>();
    record.instance = reader.get<std::uint64_t>();
    if (record.state == LeaseState::recovering) {
      record.recoverer = reader.get<LeaseNumber>();
    } else {
      record.owner = reader.get<Principal>();
    }
    record.label = reader.get_text();
    view.leases.push_back(std::move(record));
  }
  if (version >= view_version_elected) {
    view.coordinator.lease = reader.get<LeaseNumber>();
    view.coordinator.beat = reader.get<WallTime>();
    const auto flags = reader.get<std::uint8_t>();
    view.coordinator.is_provisional = (flags & flag_provisional) != 0;
    view.coordinator.misses_disk = (flags & flag_misses_disk) != 0;
    view.coordinator.address = reader.get_text();
  }
  const auto revoked = version >= view_version_revoked ? reader.get<std::uint32_t>() : 0u;
  for (std::uint32_t i = 0; i < revoked && reader.ok(); ++i) {
    view.revoked.push_back(reader.get<CertificateId>());
  }
  if (!reader.finished()) return fail(corrupt("wrong length"));
  if (view.lease_duration < Duration::zero()) return fail(corrupt("negative lease duration"));
  // A coordinator counts on from these values, and must be able to write the view again.
  if (view.next_lease == LeaseNumber::none || (raw(view.next_lease) | raw(view.epoch)) >> 63 != 0 ||
      view.lease_duration > lease_duration_max) {
    return fail(corrupt("impossible values"));
  }
  TRY_STATUS(check(view));
  return view;
}

}  // namespace plumeria::lock
