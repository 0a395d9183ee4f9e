// The messages between clerks and lock servers (docs/protocol.md, "Messages"): values, their
// encoding and decoding.
//
// A transport message is a header and any number of items, at most lock_message_max bytes. The
// decoder takes bytes of anybody: it returns Errc::corrupt (or version) and never reads beyond
// them, and its result holds no more memory than a small multiple of the message.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "lock/file_locks.h"
#include "lock/layout.h"
#include "lock/lease.h"
#include "lock/lease_clock.h"
#include "lock/name.h"
#include "lock/program_name.h"
#include "lock/range.h"
#include "lock/store_history.h"
#include "lock/view.h"

namespace plumeria::lock {

constexpr std::size_t lock_message_max = 64u << 10;  // bytes

// The number of a request, of the clerk's own counter: grows with every request.
enum class Sequence : std::uint64_t { none = 0 };
// The number of a file lock call, of the clerk's own counter.
enum class CallNumber : std::uint64_t { none = 0 };

enum class Direction : std::uint16_t { from_clerk = 1, from_server = 2 };

// From the clerk.
struct Join {
  std::uint64_t instance = 0;
  TimePoint sent{};
  std::string label;
  bool has_log = true;  // it needs a log slot: a mount
  friend bool operator==(const Join&, const Join&) = default;
};
struct Renew {
  TimePoint sent{};
  friend bool operator==(const Renew&, const Renew&) = default;
};
struct Leave {
  friend bool operator==(const Leave&, const Leave&) = default;
};
// The lease is of no use to its mount any more, though not everything is written back: it is to be
// ended at once. Sent beside the clerk, in epoch 0.
struct Abandon {
  std::string why;
  friend bool operator==(const Abandon&, const Abandon&) = default;
};
// This and the other items about one lock have a range if the request of their sequence number had
// one. Requests with and without a range are counted apart.
struct Request {
  LockName name;
  Sequence sequence{};
  Mode mode = Mode::none;
  bool is_try = false;
  std::optional<Range> range;
  friend bool operator==(const Request&, const Request&) = default;
};
struct Release {
  LockName name;
  Sequence sequence{};
  Mode keep = Mode::none;
  std::optional<Range> range;
  friend bool operator==(const Release&, const Release&) = default;
};
struct Keep {
  LockName name;
  Sequence sequence{};
  std::uint64_t round = 0;
  std::optional<Range> range;
  friend bool operator==(const Keep&, const Keep&) = default;
};
struct Hold {
  LockName name;
  Sequence sequence{};
  Mode mode = Mode::none;
  std::optional<Range> range;
  friend bool operator==(const Hold&, const Hold&) = default;
};
struct Report {
  std::uint32_t page = 0;
  bool last = false;
  std::vector<Hold> holds;
  std::vector<FileLock> file_locks;
  friend bool operator==(const Report&, const Report&) = default;
};
// What a lock of a program is called: goes before each request for it, and with each report.
struct Named {
  LockName name;
  ProgramName called;
  friend bool operator==(const Named&, const Named&) = default;
};
// Answered by any lock server: it is there and knows this lease.
struct Ping {
  friend bool operator==(const Ping&, const Ping&) = default;
};
// To the coordinator: another lock server does not answer us.
struct Unreachable {
  std::uint64_t instance = 0;  // of that server
  friend bool operator==(const Unreachable&, const Unreachable&) = default;
};
enum class FileLockKind : std::uint8_t { set = 1, test = 2, drop = 3, cancel = 4 };
struct FileLockCall {
  CallNumber call{};        // of a cancel: the call that it ends
  CallNumber done_below{};  // all calls below have been answered, and the answers received
  FileLockKind kind = FileLockKind::set;
  bool wait = false;
  FileLock lock;
  friend bool operator==(const FileLockCall&, const FileLockCall&) = default;
};

// From a lock server to the coordinator, as long as it takes part or wants to.
struct Serve {
  std::uint64_t instance = 0;
  std::string address;  // where clerks reach it
  bool leaves = false;  // it wants to have no groups any more
  bool known = false;   // in this epoch every lease has reported to it: it can have groups
  // Of the newest membership list that it has.
  Epoch epoch{};
  std::uint64_t version = 0;
  std::uint64_t locks = 0;  // that it knows, for those who ask
  friend bool operator==(const Serve&, const Serve&) = default;
};
// From a lock server to the coordinator: this lease should not be renewed any more.
struct Evict {
  Epoch epoch{};  // of the server's knowledge
  LeaseNumber lease{};
  std::string why;
  friend bool operator==(const Evict&, const Evict&) = default;
};

// From the server.
struct Joined {
  std::uint64_t instance = 0;
  TimePoint sent{};  // of the Join
  LeaseNumber lease{};
  std::uint32_t slot = 0;
  LeaseTerms terms;
  WallTime wall{};
  Layout layout;
  friend bool operator==(const Joined&, const Joined&) = default;
};
struct JoinRefused {
  std::uint64_t instance = 0;
  std::string why;
  friend bool operator==(const JoinRefused&, const JoinRefused&) = default;
};
struct Renewed {
  TimePoint sent{};  // of the Renew
  LeaseTerms terms;
  WallTime wall{};
  friend bool operator==(const Renewed&, const Renewed&) = default;
};
// The lock servers, or their groups, have changed.
struct Rejoin {
  Layout layout;
  friend bool operator==(const Rejoin&, const Rejoin&) = default;
};
struct Lost {
  std::string why;
  friend bool operator==(const Lost&, const Lost&) = default;
};
struct Left {
  friend bool operator==(const Left&, const Left&) = default;
};
struct Grant {
  LockName name;
  Sequence sequence{};
  Mode mode = Mode::none;
  std::uint64_t fence = 0;  // of all grants of this lock, a later one has a greater number
  std::optional<Range> range;
  friend bool operator==(const Grant&, const Grant&) = default;
};
struct Refused {
  LockName name;
  Sequence sequence{};
  std::optional<Range> range;
  friend bool operator==(const Refused&, const Refused&) = default;
};
struct Revoke {
  LockName name;
  Sequence sequence{};
  Mode keep = Mode::none;
  bool is_try = false;
  std::uint64_t round = 0;  // of a try: comes back in Keep
  std::optional<Range> range;
  friend bool operator==(const Revoke&, const Revoke&) = default;
};
struct ReportReceived {
  std::uint32_t page = 0;
  friend bool operator==(const ReportReceived&, const ReportReceived&) = default;
};
struct Ready {
  friend bool operator==(const Ready&, const Ready&) = default;
};
struct Pong {
  friend bool operator==(const Pong&, const Pong&) = default;
};
// From the coordinator to the other lock servers: who they are, and all leases that are not gone. Has as
// many pages as the leases take.
struct MembershipList {
  std::uint64_t version = 0;  // grows within an epoch
  std::uint32_t page = 0;
  bool last = false;
  Layout layout;
  struct Lease {
    LeaseNumber lease{};
    bool dying = false;
    friend bool operator==(const Lease&, const Lease&) = default;
  };
  std::vector<Lease> leases;
  Duration program_deadline{};  // to obey a revoke of a lock of programs; zero: none
  friend bool operator==(const MembershipList&, const MembershipList&) = default;
};
// From the coordinator to a lock server that is not wanted (any more).
struct Removed {
  std::uint64_t instance = 0;
  std::string why;  // empty: as it wished
  friend bool operator==(const Removed&, const Removed&) = default;
};
// From the coordinator, as its only answer to a message whose position its store does not contain.
struct RolledBack {
  std::uint64_t id = 0;  // of that position
  friend bool operator==(const RolledBack&, const RolledBack&) = default;
};
enum class FileLockResult : std::uint8_t { ok = 1, again = 2, deadlock = 3, interrupted = 4 };
struct FileLockAnswer {
  CallNumber call{};
  FileLockResult result = FileLockResult::ok;
  // Of a test the first conflicting lock; if interrupted, the owner's first; or mode none.
  FileLock lock;
  CallNumber after{};  // the call of this client that was answered just before; 0: none
  friend bool operator==(const FileLockAnswer&, const FileLockAnswer&) = default;
};

using Item = std::variant<Join, Renew, Leave, Abandon, Request, Release, Keep, Report, FileLockCall,
                          Joined, JoinRefused, Renewed, Rejoin, Lost, Left, Grant, Refused, Revoke,
                          ReportReceived, Ready, FileLockAnswer, Named, Ping, Unreachable, Serve,
                          Evict, Pong, MembershipList, Removed, RolledBack>;

struct Header {
  Direction direction = Direction::from_clerk;
  Epoch epoch{};
  LeaseNumber lease{};
  std::uint64_t server = 0;  // the instance of the lock server, whoever sends; 0: the coordinator
  StorePosition position{};  // from the coordinator: of its store; to it: the newest that was seen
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
  std::vector<Writer> bodies_;  // each starts with room for the header
};

// Items of the other direction count as garbage.
Result<Message> decode_message(ByteView bytes, Direction from);

// How many entries fit into one report.
constexpr std::size_t report_holds_max = 1800;
constexpr std::size_t report_file_locks_max = 1000;
constexpr std::size_t membership_leases_max = 4000;  // of one page

// One line, for transcripts and traces.
std::string to_string(const Item& item);
std::string to_string(const FileLock& lock);

}  // namespace plumeria::lock
