// The messages between clerks and lock servers, with their encoding and decoding
// (docs/reference/wire.md, "Lock messages"). A transport message is a header and any number of
// items.
//
// Some fields recur. `instance` is the random number by which a clerk or a lock server is known
// apart from its lease. `sent` is a reading of the clerk's clock, which the server only echoes.
// `sequence` is the number of the request that an item is about (docs/design/locks.md, "Sequence
// numbers"). `fence` is the fence number of a grant, and `why` is a reason for people.
//
// A new item is a struct here, with its `type` and its fields() (base/codec.h), and an entry in
// `Item`. If clerks send it, lockd/rights/item_rights.h must say who may. Programs refuse items
// that they do not know, so it is sent only once the store has the release that has introduced it.
// An existing item never changes.
//
// Invariant   An encoded message has at most lock_message_max bytes.
// Errors      The decoder accepts untrusted bytes and never reads beyond them. It returns
//             Errc::corrupt or Errc::version for a bad message. Its result takes no more memory
//             than a small multiple of the message.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "runtime/base/bytes.h"
#include "runtime/base/release.h"
#include "runtime/base/result.h"
#include "schema/lock/access.h"
#include "schema/lock/change_record.h"
#include "schema/lock/delta.h"
#include "schema/lock/file_change.h"
#include "schema/lock/file_locks.h"
#include "schema/lock/images.h"
#include "schema/lock/layout.h"
#include "schema/lock/lease.h"
#include "schema/lock/lease_clock.h"
#include "schema/lock/name.h"
#include "schema/lock/open_locks.h"
#include "schema/lock/program_name.h"
#include "schema/lock/range.h"
#include "schema/lock/store_history.h"
#include "schema/lock/view.h"

namespace plumeria::lock {

constexpr std::uint16_t layout_version = 9;
constexpr std::size_t lock_message_max = 64u << 10;  // bytes
constexpr std::size_t figures_size_max = 60'000;     // bytes
constexpr std::size_t left_out_max = 1024;           // allocation groups in one CountInodes
constexpr std::size_t change_records_max = 100;      // in one item
constexpr std::size_t accesses_max = 3000;           // in one item
constexpr std::size_t silent_leases_max = 4096;      // that a coordinator keeps at a time
constexpr std::size_t listeners_max = 4096;          // for which a notice waits

// The number of a request. It comes from the clerk's own counter and grows with every request.
enum class Sequence : std::uint64_t { none = 0 };
// The number of a file lock call, from the clerk's own counter.
enum class CallNumber : std::uint64_t { none = 0 };

// A *mark* is a point in the sequence of a clerk's file lock calls: its epoch, and the highest call
// whose answer it has applied in that epoch (docs/design/application-locks.md, "Marks").
constexpr std::uint64_t file_lock_mark(Epoch epoch, CallNumber call) {
  constexpr int call_bits = 40;
  return static_cast<std::uint64_t>(epoch) << call_bits |
         std::min(static_cast<std::uint64_t>(call), (std::uint64_t{1} << call_bits) - 1);
}
constexpr std::uint64_t every_file_lock_mark = ~std::uint64_t{0};

enum class Direction : std::uint16_t { from_clerk = 1, from_server = 2 };

struct ItemType {
  std::uint8_t number;  // precedes the item on the wire
  const char* name;     // for to_string()
  constexpr Direction direction() const {
    return number > 64 ? Direction::from_server : Direction::from_clerk;
  }
};

// Only items about the whole lock of an inode may have any field of dirty transfer set.
inline bool is_whole_inode(LockName name, const std::optional<Range>& range) {
  return name.lock_class == LockClass::inode && !range;
}

// ---- Items that a clerk or a member sends ----

// Asks the coordinator for a lease. The answer is Joined or JoinRefused.
struct Join {
  static constexpr ItemType type{1, "join"};
  std::uint64_t instance = 0;
  TimePoint sent{};
  std::string label;
  bool has_log = true;  // true for a mount, which needs a log slot
  void fields(auto& wire) { wire(instance, sent, label, has_log); }
  friend bool operator==(const Join&, const Join&) = default;
};
// Asks the coordinator to extend the lease. If it does, it answers Renewed.
struct Renew {
  static constexpr ItemType type{2, "renew"};
  TimePoint sent{};
  void fields(auto& wire) { wire(sent); }
  friend bool operator==(const Renew&, const Renew&) = default;
};
// Goes with a renewal if a long discard of the mount has made progress since the last one, so that
// the mount is not taken for hung. Only mounts of a store on a pool send it.
struct Working {
  static constexpr ItemType type{15, "working"};
  friend bool operator==(const Working&, const Working&) = default;
};
// A mount sends this with a renewal to say that it is slow to release locks only because it is
// itself waiting for a lock of another client. The coordinator then postpones its eviction
// (docs/design/leases.md, "Eviction").
struct Waiting {
  static constexpr ItemType type{30, "waiting"};
  friend bool operator==(const Waiting&, const Waiting&) = default;
};
// Precedes a renewal while the store, or a part of it, does not answer the mount.
struct Stalled {
  static constexpr ItemType type{18, "stalled"};
  Duration silence{};  // for how long the store has not answered
  // Others may be waiting for the mount: a lock server keeps repeating a revoke, or the mount may
  // be holding a snapshot up.
  bool is_wanted = false;
  void fields(auto& wire) { wire(silence, is_wanted); }
  friend bool operator==(const Stalled&, const Stalled&) = default;
};
// The store's time as a mount knows it. It precedes the renewals in a new epoch, until one of them
// is answered.
struct StoreTime {
  static constexpr ItemType type{17, "store time"};
  WallTime wall{};
  void fields(auto& wire) { wire(wall); }
  friend bool operator==(const StoreTime&, const StoreTime&) = default;
};
// A mount's report about itself, which the coordinator keeps without looking into it.
struct Figures {
  static constexpr ItemType type{16, "figures"};
  Bytes encoded;
  void fields(auto& wire) {
    wire(encoded);
    wire.require(encoded.size() <= figures_size_max);
  }
  friend bool operator==(const Figures&, const Figures&) = default;
};
// Asks the coordinator how many inodes are in use (docs/design/space.md, "Counting inodes"). The
// answer is InodesCounted. A coordinator that cannot count does not answer.
struct CountInodes {
  static constexpr ItemType type{31, "count inodes"};
  std::uint64_t serial = 0;             // from the clerk's own counter
  std::vector<std::uint64_t> left_out;  // allocation groups that the sender counts itself
  void fields(auto& wire) {
    wire(serial, left_out);
    wire.require(left_out.size() <= left_out_max);
  }
  friend bool operator==(const CountInodes&, const CountInodes&) = default;
};
// A mount's next change records, for the coordinator (docs/design/events.md, "Records"). It is sent
// only after ChangesWanted, then at least once a second, and is not acknowledged.
struct ChangesMade {
  static constexpr ItemType type{32, "changes made"};
  // Counts these items from 1 within a lease. A number is skipped for changes that have no record.
  std::uint64_t serial = 0;
  WallTime sent{};       // the store's time
  bool is_last = false;  // The mount leaves, and makes no more changes.
  std::vector<ChangeRecord> records;
  void fields(auto& wire) {
    wire(serial, sent, is_last, records);
    wire.require(records.size() <= change_records_max);
  }
  friend bool operator==(const ChangesMade&, const ChangesMade&) = default;
};
// Asks the coordinator for the change records of other mounts, until the lease ends. It is repeated
// once a second, and each one is answered with a ChangesForwarded.
struct Subscribe {
  static constexpr ItemType type{33, "subscribe"};
  friend bool operator==(const Subscribe&, const Subscribe&) = default;
};
// Ends the lease of a client that has written everything back. The answer is Left or Lost.
struct Leave {
  static constexpr ItemType type{3, "leave"};
  friend bool operator==(const Leave&, const Leave&) = default;
};
// Asks the coordinator to end the lease at once, although the mount has not written everything
// back. It is sent in epoch 0, and not through the clerk.
struct Abandon {
  static constexpr ItemType type{10, "abandon"};
  std::string why;
  void fields(auto& wire) { wire(why); }
  friend bool operator==(const Abandon&, const Abandon&) = default;
};
// Asks for a lock. The answer is Grant, or Refused for a *try*, which is a request that does not
// wait for another client's work (docs/design/locks.md, "Try").
//
// Every item about one lock has a range if the request with its sequence number had one. Requests
// with and without a range are numbered separately.
struct Request {
  static constexpr ItemType type{4, "request"};
  LockName name;
  Sequence sequence{};
  Mode mode = Mode::none;
  bool is_try = false;
  std::optional<Range> range;
  // These two only for the whole lock of an inode.
  bool takes_delta = false;    // The sender adopts and commits deltas.
  std::optional<Delta> delta;  // the sender's copy
  bool is_prefetch = false;    // a try for which the holders are asked, and which delays nobody

  bool concerns_deltas() const { return takes_delta || delta; }
  void fields(auto& wire) {
    std::uint8_t try_kind = is_prefetch ? 2 : is_try;
    wire(name, sequence, mode, try_kind, takes_delta, delta, range);
    if (wire.is_decoding) {
      is_try = try_kind > 0;
      is_prefetch = try_kind == 2;
    }
    wire.require(try_kind <= (name.lock_class == LockClass::inode ? 2 : 1));
    wire.require(mode != Mode::none && sequence != Sequence::none);
    wire.require(!concerns_deltas() || is_whole_inode(name, range));
  }
  friend bool operator==(const Request&, const Request&) = default;
};
// Whether the sender of a request can do without the lock, so that the request ends no silent lease
// (docs/design/leases.md, "Silent leases"). Of the class `space` (fs/locks.h), the two locks of the
// search for space are needed. So is the guard lock of the trim broadcast, to start or to answer. A
// program's try must find a dead holder's lock free.
constexpr bool is_dispensable(LockName name, bool is_try) {
  if (name.lock_class == LockClass::space) return name.number == 3 ? is_try : name.number >= 2;
  return is_try && name.lock_class != LockClass::program;
}
// Releases a lock, or downgrades it if `keep` is shared. It is not acknowledged: a server that has
// missed it revokes again.
struct Release {
  static constexpr ItemType type{5, "release"};
  LockName name;
  Sequence sequence{};
  Mode keep = Mode::none;
  std::optional<Range> range;
  // These three only for the whole lock of an inode.
  std::optional<Delta> delta;  // the sender's copy
  std::uint64_t version = 0;   // deltas of a lower base are void
  std::optional<InodeImage> image;

  bool concerns_deltas() const { return delta || version != 0 || image; }
  void fields(auto& wire) {
    wire(name, sequence, keep, delta, version, image, range);
    wire.require(keep != Mode::exclusive);
    wire.require(!concerns_deltas() || is_whole_inode(name, range));
  }
  friend bool operator==(const Release&, const Release&) = default;
};
// Precedes a release, with copies of blocks for the lock's next holder. The disk has the same
// blocks.
struct ReleaseImages : Images {
  static constexpr ItemType type{23, "release images"};
};
// Asks this server for GrantImages from now on. It precedes requests, and is not acknowledged.
struct ImagesWanted {
  static constexpr ItemType type{24, "images wanted"};
  friend bool operator==(const ImagesWanted&, const ImagesWanted&) = default;
};
// A holder's answer to a Revoke for a try: it keeps the lock, and so the try is refused. `round` is
// that of the Revoke.
struct Keep {
  static constexpr ItemType type{6, "keep"};
  LockName name;
  Sequence sequence{};
  std::uint64_t round = 0;
  std::optional<Range> range;
  void fields(auto& wire) { wire(name, sequence, round, range); }
  friend bool operator==(const Keep&, const Keep&) = default;
};
// Precedes the release or downgrade of an inode's whole lock, if the sender has not changed the
// file's data in this mode (docs/design/file-data.md, "Data that outlast a revoke").
struct Unchanged {
  static constexpr ItemType type{27, "unchanged"};
  LockName name;
  Sequence sequence{};
  Mode held = Mode::none;
  std::uint64_t fence = 0;  // of the grant
  bool retains = false;     // The sender keeps cached data, and asks for Intact.
  void fields(auto& wire) {
    wire(name, sequence, held, fence, retains);
    wire.require(name.lock_class == LockClass::inode && held != Mode::none);
  }
  friend bool operator==(const Unchanged&, const Unchanged&) = default;
};
// A lock that a clerk holds, as an entry of its Report.
struct Hold {
  LockName name;
  Sequence sequence{};
  Mode mode = Mode::none;
  std::optional<Range> range;
  void fields(auto& wire) {
    wire(name, sequence, mode, range);
    wire.require(mode != Mode::none);
  }
  friend bool operator==(const Hold&, const Hold&) = default;
};
// One page of all that a clerk holds, for a lock server that rebuilds its table
// (docs/design/lock-servers.md, "Restart and rebuild"). ReportReceived acknowledges each page.
struct Report {
  static constexpr ItemType type{7, "report"};
  std::uint32_t page = 0;
  bool last = false;
  std::vector<Hold> holds;
  std::vector<FileLock> file_locks;
  std::vector<KeptDelta> deltas;
  void fields(auto& wire) { wire(page, last, holds, file_locks, deltas); }
  friend bool operator==(const Report&, const Report&) = default;
};
// The text name of a program's lock. It is sent before each request for the lock, and with each
// report.
struct Named {
  static constexpr ItemType type{9, "named"};
  LockName name;
  ProgramName called;
  void fields(auto& wire) {
    wire(name, called.table, called.name);
    if (wire.is_decoding) wire.require(is_valid(called) && name == lock_of(called));
  }
  friend bool operator==(const Named&, const Named&) = default;
};
// Asks a lock server whether it is up and knows this lease.
struct Ping {
  static constexpr ItemType type{11, "ping"};
  friend bool operator==(const Ping&, const Ping&) = default;
};
// Tells the coordinator that another lock server does not answer this clerk.
struct Unreachable {
  static constexpr ItemType type{12, "unreachable"};
  std::uint64_t instance = 0;  // of that server
  void fields(auto& wire) { wire(instance); }
  friend bool operator==(const Unreachable&, const Unreachable&) = default;
};
// `set` locks or unlocks a range, and `test` asks for a conflicting lock. `drop` removes all of the
// owner's flock locks, or all of its fcntl locks, from the file. `cancel` ends a call that waits.
enum class FileLockKind : std::uint8_t { set = 1, test = 2, drop = 3, cancel = 4 };
constexpr bool is_known(FileLockKind kind) {
  return kind >= FileLockKind::set && kind <= FileLockKind::cancel;
}
// An application's call for a flock or fcntl lock. The coordinator answers with FileLockAnswer.
struct FileLockCall {
  static constexpr ItemType type{8, "file lock"};
  CallNumber call{};        // for a cancel: the call that it ends
  CallNumber done_below{};  // all calls below have been answered, and the answers received
  FileLockKind kind = FileLockKind::set;
  bool wait = false;  // On a conflict a `set` waits, instead of being answered with `again`.
  FileLock lock;
  void fields(auto& wire) { wire(call, done_below, kind, wait, lock); }
  friend bool operator==(const FileLockCall&, const FileLockCall&) = default;
};
// Asks for the right to decide the file locks of one file (docs/design/application-locks.md,
// "Delegations"). It is numbered and answered like a FileLockCall: ok, or again for a refusal.
struct DelegationRequest {
  static constexpr ItemType type{19, "delegation request"};
  CallNumber call{}, done_below{};
  std::uint64_t inode = 0;
  void fields(auto& wire) { wire(call, done_below, inode); }
  friend bool operator==(const DelegationRequest&, const DelegationRequest&) = default;
};
// One page of the locks on a delegated file, numbered and answered like a FileLockCall. The
// delegation ends when `total` locks have arrived.
struct DelegationReturn {
  static constexpr ItemType type{20, "delegation return"};
  CallNumber call{}, done_below{};
  std::uint64_t inode = 0;
  CallNumber delegation{};  // the call that has asked for it
  std::uint64_t total = 0;
  std::vector<FileLock> locks;
  void fields(auto& wire) {
    wire(call, done_below, inode, delegation, total, locks);
    for (const FileLock& one : locks) wire.require(one.inode == inode && one.mode != Mode::none);
  }
  friend bool operator==(const DelegationReturn&, const DelegationReturn&) = default;
};
// Asks for copies of another lease's file locks (docs/design/application-locks.md, "Copies"). It is
// numbered and answered like a FileLockCall: ok, or again if that lease lacks any of them.
struct FileLockCopy {
  static constexpr ItemType type{29, "file lock copy"};
  CallNumber call{}, done_below{};
  LeaseNumber holder{};
  std::vector<FileLock> locks;
  void fields(auto& wire) { wire(call, done_below, holder, locks); }
  friend bool operator==(const FileLockCopy&, const FileLockCopy&) = default;
};
// Asks for file locks that the sender has held under the ended lease `holder`
// (docs/design/application-locks.md, "Reclaims"). The answer comes when that lease is gone: ok, or
// again if another owner may have had a conflicting lock since.
struct FileLockReclaim : FileLockCopy {
  static constexpr ItemType type{34, "file lock reclaim"};
};
// Asks up to which mark the file locks of the ended lease `holder` have since been granted to
// others. It is numbered and answered like a FileLockCall, when that lease is gone.
struct FileLockInquiry {
  static constexpr ItemType type{38, "file lock inquiry"};
  CallNumber call{}, done_below{};
  LeaseNumber holder{};
  void fields(auto& wire) { wire(call, done_below, holder); }
  friend bool operator==(const FileLockInquiry&, const FileLockInquiry&) = default;
};
// Asks the coordinator to end all silent leases, because the sender waits for every writer of a
// pool. It is not acknowledged.
struct EndSilentLeases {
  static constexpr ItemType type{35, "end silent leases"};
  friend bool operator==(const EndSilentLeases&, const EndSilentLeases&) = default;
};
// Tells the other holders of a file's listener lock of a change (docs/design/namespace.md,
// "Notices"). The answers are Listeners, and a NoticeConfirmed from each. The sender repeats it.
struct Notice {
  static constexpr ItemType type{36, "notice"};
  FileChange change;
  std::uint64_t serial = 0;  // from the clerk's own counter
  void fields(auto& wire) { wire(change, serial); }
  friend bool operator==(const Notice&, const Notice&) = default;
};
// A listener's answer to NoticeForwarded, once its kernel has followed. `peer` is the writer.
struct NoticeTaken {
  static constexpr ItemType type{37, "notice taken"};
  std::uint64_t inode = 0, serial = 0;
  LeaseNumber peer{};
  void fields(auto& wire) { wire(inode, serial, peer); }
  friend bool operator==(const NoticeTaken&, const NoticeTaken&) = default;
};
// Asks whether another mount needs this use lock (docs/design/namespace.md, "Running programs").
// The sender repeats it until a UseAnswer comes.
struct UseQuestion {
  static constexpr ItemType type{64, "use question"};
  LockName name;
  std::uint64_t generation = 0;  // of the file; 0: any
  std::uint64_t serial = 0;      // from the clerk's own counter
  void fields(auto& wire) {
    wire(name, generation, serial);
    wire.require(is_use_lock(name));
  }
  friend bool operator==(const UseQuestion&, const UseQuestion&) = default;
};
// A holder's answer to UseQuestionForwarded if it needs the lock. Otherwise it releases that.
struct UseClaim {
  static constexpr ItemType type{63, "use claim"};
  UseQuestion question;
  LeaseNumber asker{};
  void fields(auto& wire) { wire(question, asker); }
  friend bool operator==(const UseClaim&, const UseClaim&) = default;
};

// Reports reads to the coordinator (docs/design/access-times.md). It is repeated until
// AccessesStored answers it, and the next one follows only then.
struct AccessesMade {
  static constexpr ItemType type{39, "accesses made"};
  std::uint64_t serial = 0;  // from the clerk's own counter
  std::vector<Access> accesses;
  void fields(auto& wire) {
    wire(serial, accesses);
    wire.require(accesses.size() <= accesses_max);
  }
  friend bool operator==(const AccessesMade&, const AccessesMade&) = default;
};
// Asks the coordinator for an AccessPage, and for AccessesForwarded about that page from now on.
// A higher `round` than before ends that for all earlier pages.
struct AccessPageWanted {
  static constexpr ItemType type{40, "access page wanted"};
  std::uint64_t round = 0, page = 0;
  void fields(auto& wire) {
    wire(round, page);
    wire.require(page < access_page_limit);
  }
  friend bool operator==(const AccessPageWanted&, const AccessPageWanted&) = default;
};

// A member's heartbeat to the coordinator, sent as long as it takes part or wants to.
struct Serve {
  static constexpr ItemType type{13, "serve"};
  std::uint64_t instance = 0;
  std::string address;  // where clerks reach it
  bool leaves = false;  // it wants to have no groups any more
  bool known = false;   // in this epoch every lease has reported to it: it can have groups
  // Epoch and version of the newest membership list that it has.
  Epoch epoch{};
  std::uint64_t version = 0;
  std::uint64_t locks = 0;  // how many locks it knows, for status reports
  void fields(auto& wire) {
    wire(instance, address, leaves, known, epoch, version, locks);
    wire.require(instance != 0 && !address.empty() && address.size() <= server_address_max);
  }
  friend bool operator==(const Serve&, const Serve&) = default;
};
// A member asks the coordinator to stop renewing this lease, or to end it if it is silent.
struct Evict {
  static constexpr ItemType type{14, "evict"};
  Epoch epoch{};  // the epoch that the member knows
  LeaseNumber lease{};
  std::string why;
  void fields(auto& wire) { wire(epoch, lease, why); }
  friend bool operator==(const Evict&, const Evict&) = default;
};

// ---- Items that a server sends ----

// The answer to a Join, with the new lease.
struct Joined {
  static constexpr ItemType type{65, "joined"};
  std::uint64_t instance = 0;
  TimePoint sent{};  // of the Join
  LeaseNumber lease{};
  std::uint32_t slot = 0;
  LeaseTerms terms;
  WallTime wall{};
  Layout layout;
  bool is_read_only = false;  // the lease gets only shared locks
  void fields(auto& wire) {
    wire(instance, sent, lease, slot, terms, wall, layout, is_read_only);
    wire.require(lease != LeaseNumber::none);
  }
  friend bool operator==(const Joined&, const Joined&) = default;
};
struct JoinRefused {
  static constexpr ItemType type{66, "join refused"};
  std::uint64_t instance = 0;
  std::string why;
  void fields(auto& wire) { wire(instance, why); }
  friend bool operator==(const JoinRefused&, const JoinRefused&) = default;
};
// The only answer to a message that its sender has no right to send. Nothing of it was carried out.
struct Denied {
  static constexpr ItemType type{85, "denied"};
  std::string why;
  void fields(auto& wire) { wire(why); }
  friend bool operator==(const Denied&, const Denied&) = default;
};
struct Renewed {
  static constexpr ItemType type{67, "renewed"};
  TimePoint sent{};  // of the Renew
  LeaseTerms terms;
  WallTime wall{};
  void fields(auto& wire) { wire(sent, terms, wall); }
  friend bool operator==(const Renewed&, const Renewed&) = default;
};
// View::release. It is sent when it is raised, and before Joined and Renewed.
struct StoreRelease {
  static constexpr ItemType type{99, "store release"};
  ReleaseNumber release{};
  void fields(auto& wire) { wire(release); }
  friend bool operator==(const StoreRelease&, const StoreRelease&) = default;
};
// The answer to a stalled mount's renewal, if the store answers the coordinator. It renews nothing.
struct Withheld {
  static constexpr ItemType type{86, "withheld"};
  friend bool operator==(const Withheld&, const Withheld&) = default;
};
// The lock servers, or their groups, have changed.
struct Rejoin {
  static constexpr ItemType type{68, "rejoin"};
  Layout layout;
  void fields(auto& wire) { wire(layout); }
  friend bool operator==(const Rejoin&, const Rejoin&) = default;
};
// Tells a clerk that its lease is over, so that its locks are no longer valid.
struct Lost {
  static constexpr ItemType type{69, "lost"};
  std::string why;
  void fields(auto& wire) { wire(why); }
  friend bool operator==(const Lost&, const Lost&) = default;
};
// Confirms a Leave.
struct Left {
  static constexpr ItemType type{70, "left"};
  friend bool operator==(const Left&, const Left&) = default;
};
struct Grant {
  static constexpr ItemType type{71, "grant"};
  LockName name;
  Sequence sequence{};
  Mode mode = Mode::none;
  std::uint64_t fence = 0;  // greater than that of every earlier grant of this lock
  std::optional<Range> range;
  std::optional<Delta> delta;  // only if the request takes one
  std::optional<InodeImage> image;

  bool concerns_deltas() const { return delta || image; }
  void fields(auto& wire) {
    wire(name, sequence, mode, fence, delta, image, range);
    wire.require(mode != Mode::none && sequence != Sequence::none);
    wire.require(!concerns_deltas() || is_whole_inode(name, range));
  }
  friend bool operator==(const Grant&, const Grant&) = default;
};
// An exclusive grant of an inode's whole lock, under which other mounts may need a Notice. Under a
// plain Grant none does.
struct ListenedGrant : Grant {
  static constexpr ItemType type{104, "listened grant"};
};
// The leases whose confirmation the Notice with this serial number has to await.
struct Listeners {
  static constexpr ItemType type{105, "listeners"};
  std::uint64_t inode = 0, serial = 0;
  std::vector<LeaseNumber> leases;
  void fields(auto& wire) {
    wire(inode, serial, leases);
    wire.require(leases.size() <= listeners_max);
  }
  friend bool operator==(const Listeners&, const Listeners&) = default;
};
// A Notice on its way to a listener.
struct NoticeForwarded {
  static constexpr ItemType type{106, "notice forwarded"};
  Notice notice;
  LeaseNumber writer{};
  void fields(auto& wire) { wire(notice, writer); }
  friend bool operator==(const NoticeForwarded&, const NoticeForwarded&) = default;
};
// A NoticeTaken on its way to the writer. `peer` is the listener.
struct NoticeConfirmed : NoticeTaken {
  static constexpr ItemType type{107, "notice confirmed"};
};
// A grant of an inode's whole lock, if other mounts may run the file or have it open for writing.
// Only an exclusive one tells of runners. Under any other such grant no other mount does either.
struct UsedGrant {
  static constexpr ItemType type{255, "used grant"};
  Grant grant;
  bool is_listened = false;  // as a ListenedGrant
  FileUsers users;
  void fields(auto& wire) {
    wire(grant, is_listened, users);
    wire.require(is_whole_inode(grant.name, grant.range));
  }
  friend bool operator==(const UsedGrant&, const UsedGrant&) = default;
};
// A UseQuestion on its way to a holder of the lock. `sequence` is that of the holder's request.
struct UseQuestionForwarded {
  static constexpr ItemType type{254, "use question forwarded"};
  UseQuestion question;
  LeaseNumber asker{};
  Sequence sequence{};
  void fields(auto& wire) { wire(question, asker, sequence); }
  friend bool operator==(const UseQuestionForwarded&, const UseQuestionForwarded&) = default;
};
// Says that a holder has claimed the lock of this UseQuestion, or that it has no other holder.
struct UseAnswer {
  static constexpr ItemType type{253, "use answer"};
  UseQuestion question;
  bool is_claimed = false;
  void fields(auto& wire) { wire(question, is_claimed); }
  friend bool operator==(const UseAnswer&, const UseAnswer&) = default;
};
// Precedes the grant with the same fence number, and is valid only for that.
struct GrantImages : Images {
  static constexpr ItemType type{91, "grant images"};
};
// Precedes the grant with this fence number, if the data that its receiver has retained are valid.
struct Intact {
  static constexpr ItemType type{95, "intact"};
  LockName name;
  std::uint64_t fence = 0;
  void fields(auto& wire) { wire(name, fence); }
  friend bool operator==(const Intact&, const Intact&) = default;
};
// The answer to a try that cannot be granted.
struct Refused {
  static constexpr ItemType type{72, "refused"};
  LockName name;
  Sequence sequence{};
  std::optional<Range> range;
  void fields(auto& wire) { wire(name, sequence, range); }
  friend bool operator==(const Refused&, const Refused&) = default;
};
// The answer to a request that would take its sender's machine beyond a bound
// (lockd/rights/peer_bounds.h). Nothing of the request was carried out, so it may be repeated.
struct Exceeded {
  static constexpr ItemType type{111, "exceeded"};
  Refused request;
  std::string why;
  void fields(auto& wire) { wire(request, why); }
  friend bool operator==(const Exceeded&, const Exceeded&) = default;
};
// Asks a holder to release the lock, or to downgrade it if `keep` is shared. With `is_try` the
// holder may answer Keep instead.
struct Revoke {
  static constexpr ItemType type{73, "revoke"};
  LockName name;
  Sequence sequence{};
  Mode keep = Mode::none;
  bool is_try = false;
  std::uint64_t round = 0;  // for a try: echoed in Keep
  std::optional<Range> range;
  bool may_transfer = false;  // the next holder takes a delta
  void fields(auto& wire) {
    wire(name, sequence, keep, is_try, round, may_transfer, range);
    wire.require(keep != Mode::exclusive);
  }
  friend bool operator==(const Revoke&, const Revoke&) = default;
};
// Asks a clerk to take the lock and commit its delta, because a client waits that takes none.
struct Recall {
  static constexpr ItemType type{83, "recall"};
  LockName name;
  void fields(auto& wire) { wire(name); }
  friend bool operator==(const Recall&, const Recall&) = default;
};
struct ReportReceived {
  static constexpr ItemType type{74, "report received"};
  std::uint32_t page = 0;
  void fields(auto& wire) { wire(page); }
  friend bool operator==(const ReportReceived&, const ReportReceived&) = default;
};
// Has a clerk repeat its unanswered requests, because the server has rebuilt its table, or a lease
// has fallen silent or is gone.
struct Ready {
  static constexpr ItemType type{75, "ready"};
  friend bool operator==(const Ready&, const Ready&) = default;
};
// The answer to a Ping, and one of the answers to a member's Serve.
struct Pong {
  static constexpr ItemType type{77, "pong"};
  friend bool operator==(const Pong&, const Pong&) = default;
};
// The coordinator tells the members the layout and all leases that are not gone. The list has as
// many pages as the leases need.
struct MembershipList {
  static constexpr ItemType type{78, "membership list"};
  std::uint64_t version = 0;  // grows within an epoch
  std::uint32_t page = 0;
  bool last = false;
  Layout layout;
  struct Lease {
    LeaseNumber lease{};
    bool dying = false;  // It is no longer live. Its locks stay until it has been recovered.
    Principal owner{};
    bool is_read_only = false;
    void fields(auto& wire) { wire(lease, dying, owner, is_read_only); }
    friend bool operator==(const Lease&, const Lease&) = default;
  };
  std::vector<Lease> leases;
  Duration program_deadline{};         // revoke deadline for locks of programs; zero: none
  std::vector<CertificateId> revoked;  // only on the first page
  void fields(auto& wire) { wire(version, page, last, layout, leases, program_deadline, revoked); }
  friend bool operator==(const MembershipList&, const MembershipList&) = default;
};
// The coordinator tells a member which leases are silent, at each change and each heartbeat.
struct SilentLeases {
  static constexpr ItemType type{103, "silent leases"};
  std::vector<LeaseNumber> leases;
  void fields(auto& wire) {
    wire(leases);
    wire.require(leases.size() <= silent_leases_max);
  }
  friend bool operator==(const SilentLeases&, const SilentLeases&) = default;
};
// The coordinator tells a member that it does not, or no longer, take part.
struct Removed {
  static constexpr ItemType type{79, "removed"};
  std::uint64_t instance = 0;
  std::string why;  // empty: the member asked to leave
  void fields(auto& wire) { wire(instance, why); }
  friend bool operator==(const Removed&, const Removed&) = default;
};
// The coordinator's only answer to a message whose position is not in the history of its store.
struct RolledBack {
  static constexpr ItemType type{80, "rolled back"};
  std::uint64_t id = 0;  // of that position
  void fields(auto& wire) { wire(id); }
  friend bool operator==(const RolledBack&, const RolledBack&) = default;
};
// Asks a mount to send its figures now, with all that it knows about this inode (0: none).
struct FiguresWanted {
  static constexpr ItemType type{81, "figures wanted"};
  std::uint64_t inode = 0;
  void fields(auto& wire) { wire(inode); }
  friend bool operator==(const FiguresWanted&, const FiguresWanted&) = default;
};
// The answer to the CountInodes with this serial number.
struct InodesCounted {
  static constexpr ItemType type{100, "inodes counted"};
  std::uint64_t serial = 0;
  std::uint64_t used = 0;  // inodes, in all allocation groups but those that were left out
  void fields(auto& wire) { wire(serial, used); }
  friend bool operator==(const InodesCounted&, const InodesCounted&) = default;
};
// The answer to the AccessesMade with this serial number.
struct AccessesStored {
  static constexpr ItemType type{108, "accesses stored"};
  std::uint64_t serial = 0;
  void fields(auto& wire) { wire(serial); }
  friend bool operator==(const AccessesStored&, const AccessesStored&) = default;
};
// The answer to AccessPageWanted, with the entries that the disk has.
struct AccessPage {
  static constexpr ItemType type{109, "access page"};
  std::uint64_t round = 0, page = 0;
  std::vector<Access> accesses;
  void fields(auto& wire) {
    wire(round, page, accesses);
    for (const Access& one : accesses) wire.require(access_page_of(one.inode) == page);
  }
  friend bool operator==(const AccessPage&, const AccessPage&) = default;
};
// Newer entries of pages that the mount has asked for. It is not acknowledged.
struct AccessesForwarded {
  static constexpr ItemType type{110, "accesses forwarded"};
  std::vector<Access> accesses;
  void fields(auto& wire) { wire(accesses); }
  friend bool operator==(const AccessesForwarded&, const AccessesForwarded&) = default;
};
// Tells a mount whether another one subscribes, and so whether it is to send ChangesMade.
struct ChangesWanted {
  static constexpr ItemType type{101, "changes wanted"};
  bool are_wanted = false;
  void fields(auto& wire) { wire(are_wanted); }
  friend bool operator==(const ChangesWanted&, const ChangesWanted&) = default;
};
// Change records of other mounts, for a subscriber.
struct ChangesForwarded {
  static constexpr ItemType type{102, "changes forwarded"};
  // Counts the items to this subscriber. A number is skipped for records that are lost.
  std::uint64_t serial = 0;
  // The store's time up to which all changes have been forwarded, or reported by a skipped number.
  WallTime complete_until{};
  std::vector<ChangeRecord> records;
  std::vector<std::string> unused;  // Always empty, and ignored.
  void fields(auto& wire) {
    wire(serial, complete_until, records, unused);
    wire.require(records.size() <= change_records_max && unused.size() <= 16);
  }
  friend bool operator==(const ChangesForwarded&, const ChangesForwarded&) = default;
};
// An administrator has evicted this lease. It lasts until it runs out or is abandoned.
struct Evicted {
  static constexpr ItemType type{82, "evicted"};
  std::string why;
  void fields(auto& wire) { wire(why); }
  friend bool operator==(const Evicted&, const Evicted&) = default;
};
// Asks a clerk to return its delegation of this file.
struct DelegationRecall {
  static constexpr ItemType type{87, "delegation recall"};
  std::uint64_t inode = 0;
  void fields(auto& wire) { wire(inode); }
  friend bool operator==(const DelegationRecall&, const DelegationRecall&) = default;
};
enum class FileLockResult : std::uint8_t {
  ok = 1,
  again = 2,
  deadlock = 3,
  interrupted = 4,
  delegated = 5,  // Nothing was done, because the caller has the file's delegation.
  exceeded = 6,   // Nothing was done, because of a bound. Programs of 1.3 never get this.
};
constexpr bool is_known(FileLockResult result) {
  return result >= FileLockResult::ok && result <= FileLockResult::exceeded;
}
struct FileLockAnswer {
  static constexpr ItemType type{76, "file lock answer"};
  CallNumber call{};
  FileLockResult result = FileLockResult::ok;
  // For a test, the first conflicting lock. For an interrupted call, the owner's first lock. If
  // there is no such lock, the mode is none. For an inquiry, `end` is the mark.
  FileLock lock;
  CallNumber after{};  // the call of this client that was answered just before; 0: none
  void fields(auto& wire) { wire(call, result, lock, after); }
  friend bool operator==(const FileLockAnswer&, const FileLockAnswer&) = default;
};

using Item = std::variant<
    Join, Renew, Leave, Abandon, Request, Release, Keep, Report, FileLockCall, Joined, JoinRefused,
    Renewed, Rejoin, Lost, Left, Grant, Refused, Revoke, ReportReceived, Ready, FileLockAnswer,
    Named, Ping, Unreachable, Serve, Evict, Pong, MembershipList, Removed, RolledBack, Working,
    Denied, Figures, FiguresWanted, Evicted, Recall, StoreTime, Stalled, Withheld,
    DelegationRequest, DelegationReturn, DelegationRecall, ReleaseImages, ImagesWanted, GrantImages,
    Unchanged, Intact, StoreRelease, FileLockCopy, Waiting, CountInodes, InodesCounted, ChangesMade,
    Subscribe, ChangesWanted, ChangesForwarded, FileLockReclaim, EndSilentLeases, SilentLeases,
    Notice, NoticeTaken, ListenedGrant, Listeners, NoticeForwarded, NoticeConfirmed,
    FileLockInquiry, AccessesMade, AccessesStored, AccessPageWanted, AccessPage, AccessesForwarded,
    UseQuestion, UseClaim, UsedGrant, UseQuestionForwarded, UseAnswer, Exceeded>;

struct Header {
  Direction direction = Direction::from_clerk;
  Epoch epoch{};
  LeaseNumber lease{};
  std::uint64_t server = 0;  // the instance of the lock server, whoever sends; 0: the coordinator
  // The coordinator sends the position of its store. Others send the newest that they have seen.
  StorePosition position{};

  // The number of leases that the coordinator has recovered, from which a mount on a pool learns of
  // fences (docs/design/pool.md, "If the blocklist is cleared"). It never falls within an epoch. It
  // travels in the field `position`, which a pool does not use otherwise. It is 0 if the header has
  // a real position.
  std::uint64_t recoveries() const { return position.id == 0 ? position.count : 0; }
  void set_recoveries(std::uint64_t count) { position = {.count = count}; }

  void fields(auto& wire) { wire(direction, epoch, lease, server, position); }
  friend bool operator==(const Header&, const Header&) = default;
};
struct Message {
  Header header;
  std::vector<Item> items;
};

// Items for one receiver, encoded into as few messages as possible, in order.
class Outbox {
 public:
  void add(const Item& item);
  bool empty() const { return bodies_.empty(); }
  // The messages to send, each with this header; the outbox is empty afterwards.
  std::vector<Bytes> take(const Header& header);

 private:
  std::vector<Bytes> bodies_;  // each starts with space for the header
};

// An item that belongs to the other direction makes the message corrupt.
Result<Message> decode_message(ByteView bytes, Direction from);

const ItemType& type_of(const Item& item);

// Whether a clerk's message has a join, a renewal or a leave, which a coordinator answers promptly.
bool asks_about_lease(const Message& message);
// Whether a coordinator's message has the answer to a join, a renewal or a leave.
bool answers_about_lease(const Message& message);

// How many entries fit into one page of a report or of a membership list.
constexpr std::size_t report_holds_max = 1800;
constexpr std::size_t report_file_locks_max = 1000;
constexpr std::size_t report_delta_bytes_max = 60u << 10;  // by encoded_delta_bound()
constexpr std::size_t membership_leases_max = 2000;        // of one page

// One line, for refusals, transcripts and traces.
std::string to_string(const Item& item);
std::string to_string(const FileLock& lock);

}  // namespace plumeria::lock
