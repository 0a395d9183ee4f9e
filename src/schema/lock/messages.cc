#include "schema/lock/messages.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <array>
#include <utility>

#include "runtime/base/check.h"
#include "runtime/base/codec.h"
#include "runtime/base/number.h"

namespace plumeria::lock {
namespace {

constexpr std::uint32_t magic = 0x314b4c50;  // "PLK1"
constexpr std::size_t header_size = 64;
constexpr std::size_t usual_item_size = 128;  // so that most are encoded with one allocation
constexpr std::size_t hold_size = 35;         // with a range
constexpr std::size_t file_lock_size = 38;

static_assert(header_size + 16 + report_holds_max * hold_size <= lock_message_max);
static_assert(header_size + 64 + report_file_locks_max * file_lock_size <= lock_message_max);
static_assert(header_size + 16 + accesses_max * 20 <= lock_message_max);
static_assert(header_size + 16 + figures_size_max <= lock_message_max);
static_assert(header_size + 32 + change_records_max * change_record_size_max <= lock_message_max);
constexpr std::size_t delta_size_max = encoded_delta_bound(delta_runs_max, delta_bytes_max);
static_assert(header_size + 64 + delta_size_max + image_size_max <= lock_message_max);
static_assert(header_size + 32 + images_max * (20 + image_size_max) <= lock_message_max);
static_assert(delta_size_max <= report_delta_bytes_max);
static_assert(header_size + 16 + report_delta_bytes_max <= lock_message_max);
constexpr std::size_t layout_size_max =
    2 + lock_servers_max * (10 + server_address_max) + group_count * 9;
static_assert(header_size + 64 + layout_size_max + membership_leases_max * 18 + revoked_max * 8 <=
              lock_message_max);

struct LockDialect {
  using TextSize = std::uint16_t;
  using ListCount = std::uint16_t;
  static constexpr std::size_t text_max = program_name_max;
  static constexpr std::uint8_t true_max = 1;
};
using Encoder = codec::Encoder<LockDialect>;
using Decoder = codec::Decoder<LockDialect>;

// ---- Text ----

using absl::StrCat;

std::string about(const auto& item) {
  return StrCat(" ", to_string(item.name), " #", raw(item.sequence));
}
std::string text_of(Mode mode) { return StrCat(" ", mode_name(mode)); }
std::string text_of(Range range) { return " bytes " + to_string(range); }
std::string text_of(const Delta& delta) {
  return StrCat(" delta ", delta.serial, " of version ", delta.base, " with ", delta.bytes(),
                " bytes");
}
std::string text_of(const Images& images) {
  return StrCat(" ", to_string(images.name), " of ", images.blocks.size(), " blocks");
}
template <class T>
std::string text_of(const std::optional<T>& value) {
  return value ? text_of(*value) : "";
}

// What follows the name of an item. An item without an overload shows only its reason, if any.
std::string details(const auto& item) {
  if constexpr (requires { item.why; }) return ": " + item.why;
  return "";
}
std::string details(const Join& i) { return " label=" + i.label; }
std::string details(const Abandon& i) { return " why=" + i.why; }
std::string details(const Serve& i) { return " at " + i.address + (i.leaves ? " leaves" : ""); }
std::string details(const Evict& i) { return StrCat(" lease=", raw(i.lease), ": ", i.why); }
std::string details(const Joined& i) { return StrCat(" lease=", raw(i.lease), " slot=", i.slot); }
std::string details(const Refused& i) { return about(i) + text_of(i.range); }
std::string details(const Exceeded& i) { return StrCat(details(i.request), " ", i.why); }
std::string details(const Recall& i) { return " " + to_string(i.name); }
std::string details(const ReleaseImages& i) { return text_of(i); }
std::string details(const GrantImages& i) { return text_of(i); }
std::string details(const ReportReceived& i) { return StrCat(" page ", i.page); }
std::string details(const Request& i) {
  return about(i) + text_of(i.mode) + text_of(i.range) + text_of(i.delta);
}
std::string details(const Grant& i) {
  return about(i) + text_of(i.mode) + text_of(i.range) + text_of(i.delta);
}
std::string details(const ListenedGrant& i) { return details(static_cast<const Grant&>(i)); }
std::string details(const UsedGrant& i) { return details(i.grant); }
std::string details(const UseQuestion& i) { return " " + to_string(i.name); }
std::string details(const Notice& i) {
  return StrCat(" #", i.serial, " inode=", i.change.inode, " size=", i.change.size);
}
std::string details(const NoticeForwarded& i) { return details(i.notice); }
std::string details(const Release& i) {
  return about(i) + " keep" + text_of(i.keep) + text_of(i.range) + text_of(i.delta) +
         (i.version != 0 ? StrCat(" version ", i.version) : "");
}
std::string details(const Revoke& i) {
  return about(i) + " keep" + text_of(i.keep) + (i.is_try ? StrCat(" try round ", i.round) : "") +
         text_of(i.range);
}
std::string details(const Keep& i) {
  return StrCat(about(i), " round ", i.round, text_of(i.range));
}
std::string details(const Unchanged& i) {
  return about(i) + text_of(i.held) + (i.retains ? " retains" : "");
}
std::string details(const Intact& i) { return " " + to_string(i.name); }
std::string details(const Named& i) {
  return " " + to_string(i.name) + " " + i.called.table + "/" + i.called.name;
}
std::string details(const MembershipList& i) {
  return StrCat(" ", i.version, " servers=", i.layout.servers.size(), " leases=", i.leases.size());
}
std::string details(const Report& i) {
  std::string text = StrCat(" page ", i.page, i.last ? " last" : "");
  for (const Hold& hold : i.holds) text += about(hold) + text_of(hold.mode) + text_of(hold.range);
  for (const FileLock& lock : i.file_locks) text += " " + to_string(lock);
  for (const KeptDelta& kept : i.deltas) text += " " + to_string(kept.name) + text_of(kept.delta);
  return text;
}
std::string details(const FileLockCall& i) {
  constexpr const char* names[] = {"?", "set", "test", "drop", "cancel"};
  return StrCat(" ", names[raw(i.kind)], " call ", raw(i.call), i.wait ? " wait " : " ",
                to_string(i.lock));
}
std::string details(const DelegationRequest& i) {
  return StrCat(" call ", raw(i.call), " inode=", i.inode);
}
std::string details(const DelegationReturn& i) {
  return StrCat(" call ", raw(i.call), " inode=", i.inode, " with ", i.locks.size(), " of ",
                i.total, " locks");
}
std::string details(const FileLockCopy& i) {
  return StrCat(" call ", raw(i.call), " of ", i.locks.size(), " locks of lease ", raw(i.holder));
}
std::string details(const FileLockReclaim& i) {
  return details(static_cast<const FileLockCopy&>(i));
}
std::string details(const FileLockInquiry& i) {
  return StrCat(" call ", raw(i.call), " about lease ", raw(i.holder));
}
std::string details(const SilentLeases& i) { return StrCat(" ", i.leases.size()); }
std::string details(const ChangesMade& i) {
  return StrCat(" #", i.serial, " with ", i.records.size(), " records", i.is_last ? " last" : "");
}
std::string details(const ChangesWanted& i) { return i.are_wanted ? " yes" : " no"; }
std::string details(const ChangesForwarded& i) {
  return StrCat(" #", i.serial, " with ", i.records.size(), " records");
}
std::string details(const DelegationRecall& i) { return StrCat(" inode=", i.inode); }
std::string details(const FileLockAnswer& i) {
  constexpr const char* names[] = {"?",           "ok",        "again",   "deadlock",
                                   "interrupted", "delegated", "exceeded"};
  return StrCat(" call ", raw(i.call), " ", names[raw(i.result)]);
}

// ---- The table of items ----

// The operations on one alternative of Item. With so many alternatives, a table that goes by index
// compiles much faster than std::visit() and the variant's converting constructor.
struct ItemCodec {
  ItemType type;
  void (*encode)(Encoder& wire, const Item& item);
  Item (*decode)(Decoder& wire);
  std::string (*details)(const Item& item);
};

template <std::size_t index, class T = std::variant_alternative_t<index, Item>>
constexpr ItemCodec codec_of() {
  return {T::type,
          [](Encoder& wire, const Item& item) { wire(T::type.number, std::get<index>(item)); },
          [](Decoder& wire) {
            T item;
            wire(item);
            return Item(std::in_place_index<index>, std::move(item));
          },
          [](const Item& item) { return details(std::get<index>(item)); }};
}

template <std::size_t... indexes>
constexpr auto codecs_of(std::index_sequence<indexes...>) {
  return std::array{codec_of<indexes>()...};
}
constexpr auto codec_by_index = codecs_of(std::make_index_sequence<std::variant_size_v<Item>>());

constexpr auto codec_by_number = [] {
  std::array<const ItemCodec*, 256> table{};
  for (const ItemCodec& one : codec_by_index) {
    CHECK(table[one.type.number] == nullptr);  // Two items with one number do not compile.
    table[one.type.number] = &one;
  }
  return table;
}();

template <class... Kinds>
bool has_item(const Message& message) {
  return std::ranges::any_of(
      message.items, [](const Item& item) { return (std::holds_alternative<Kinds>(item) || ...); });
}

}  // namespace

const ItemType& type_of(const Item& item) { return codec_by_index[item.index()].type; }

bool asks_about_lease(const Message& message) { return has_item<Join, Renew, Leave>(message); }

bool answers_about_lease(const Message& message) {
  return has_item<Joined, JoinRefused, Renewed, Withheld, Left, Lost, Denied>(message);
}

void Outbox::add(const Item& item) {
  const auto encode_item = codec_by_index[item.index()].encode;
  Encoder measure;
  encode_item(measure, item);
  const std::size_t size = measure.size();
  CHECK(header_size + size <= lock_message_max);
  if (bodies_.empty() || bodies_.back().size() + size > lock_message_max) {
    bodies_.emplace_back().reserve(header_size + usual_item_size);
  }
  Bytes& body = bodies_.back();
  body.resize(std::max(body.size(), header_size) + size);
  Encoder wire(MutableByteView(body).last(size));
  encode_item(wire, item);
}

std::vector<Bytes> Outbox::take(const Header& header) {
  for (Bytes& body : bodies_) Encoder{body}(magic, layout_version, header);
  return std::exchange(bodies_, {});
}

Result<Message> decode_message(ByteView bytes, Direction from) {
  if (bytes.size() > lock_message_max) {
    return fail(Errc::corrupt, StrCat("lock message of ", bytes.size(), " bytes"));
  }
  Decoder wire(bytes);
  std::uint32_t its_magic = 0;
  std::uint16_t version = 0;
  Message message;
  wire(its_magic, version, message.header);
  if (its_magic != magic) return fail(Errc::corrupt, "not a lock message");
  if (version != layout_version) {
    return fail(Errc::version, StrCat("lock message of layout ", version, ", this program knows ",
                                      layout_version));
  }
  if (!wire.ok() || message.header.direction != from) {
    return fail(Errc::corrupt, "lock message with a wrong header");
  }
  while (wire.left() > 0) {
    const std::size_t at = bytes.size() - wire.left();
    std::uint8_t number = 0;
    wire(number);
    const ItemCodec* const known = codec_by_number[number];
    if (known == nullptr) {
      return fail_because(Errc::version, StrCat("lock message: bad item ", number, " at byte ", at,
                                                ", which this version does not know"));
    }
    wire.require(known->type.direction() == from);
    if (wire.ok()) message.items.push_back(known->decode(wire));
    if (!wire.ok()) {
      return fail(Errc::corrupt, StrCat("lock message: bad item ", number, " at byte ", at));
    }
  }
  return message;
}

std::string to_string(const FileLock& lock) {
  return StrCat(lock.is_flock ? "flock" : "fcntl", " inode=", lock.inode, " owner=", lock.owner,
                " [", lock.start, ",", lock.end == ~0ull ? "end" : StrCat(lock.end), "] ",
                mode_name(lock.mode));
}

std::string to_string(const Item& item) {
  const ItemCodec& of_item = codec_by_index[item.index()];
  const auto* request = std::get_if<Request>(&item);
  return (request != nullptr && request->is_try ? "try" : of_item.type.name) +
         of_item.details(item);
}

}  // namespace plumeria::lock
