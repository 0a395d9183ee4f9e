// A connection whose daemon has died, while its watchdog stands in for it
// (docs/design/survival.md, "The stand-in"). It fails the WRITEs of pages, and keeps most other
// requests for a successor, whose journal tells which of them have taken effect.
//
// Invariant  No page is filled and no attributes are given, so what the purge has invalidated stays
//            invalid until the successor serves.
// Threads    The watchdog's executor.
// Ownership  Borrows everything in PurgeUses. Owns the descriptor from which the daemon has read
//            its requests. The destructor fails all kept requests with ENOTCONN.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/flat_hash_set.h>

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <vector>

#include "node/fuse/takeover/saved_session.h"
#include "node/fuse/watchdog/purge.h"

namespace plumeria::fuse {

class KeptConnection : private PurgeUses {
 public:
  // To be constructed as soon as the death is noticed.
  KeptConnection(PurgeUses uses, os::FileDescriptor device, SyncLoop sync_loop);
  ~KeptConnection();

  // Has the kernel send the dead daemon's requests again, and purges unless the mount is that of a
  // snapshot. The daemon's lease may be abandoned only after this has succeeded.
  // `find_unsafe` returns the files whose close has to wait for the successor; nothing means all.
  using Files = std::optional<absl::flat_hash_set<fs::InodeNumber>>;
  Task<Status> begin(SavedDevice device, bool is_snapshot,
                     std::function<Files(const mount::Risks&)> find_unsafe);
  // Returns the state for a successor. No request is read or answered from then until resume().
  // Both require that begin() has succeeded, as do the two functions after them.
  SavedSession pause();
  void resume();
  const mount::Risks& risks() const { return *state_.lost; }
  std::vector<fs::InodeNumber> open_files() const;
  // For a mount that gets no successor. Sends SIGBUS to the processes that could otherwise take a
  // lost store into a mapping for committed (docs/design/watchdog.md, "A dead daemon"). It calls
  // begin() if nobody has.
  Task<void> signal_writers(std::uint32_t connection);

  os::RealExecutor& executor() { return executor_; }
  TimePoint died_at() const { return died_at_; }
  int fd() const { return device_.get(); }
  const SyncLoop& sync_loop() const { return sync_loop_; }  // Its requests are left unread.
  const SpillFile& spill() const { return spill_; }

 private:
  struct Kept {
    fuse_in_header header{};
    Bytes bytes, interrupt;  // the request, and the INTERRUPT for it if one has come
    Arguments arguments() const { return Arguments(ByteView(bytes).subspan(sizeof header)); }
  };

  std::optional<fuse_in_header> read_request();
  void take(ByteView request);
  void keep(const fuse_in_header& header, ByteView request);
  void flush(const fuse_in_header& header, ByteView request, int error);
  void refuse(const fuse_in_header& header, int error);
  void answer(std::uint64_t unique, int error) const;
  bool may_keep_read(std::uint32_t user);
  Purge::LockedPages locked_pages() const;
  void refuse_truncations(std::uint64_t node);
  void release_killed_callers();

  const os::FileDescriptor device_;
  const SyncLoop sync_loop_;
  const TimePoint died_at_ = executor_.now();
  SavedDevice saved_device_;
  SavedSession state_;  // `requests` has only the FORGETs.
  mount::LockHolders holders_;
  std::map<std::uint64_t, Kept> kept_;  // by the number of the request, without resend_bit
  std::size_t kept_bytes_ = 0;          // of all requests that were ever kept
  SpillFile spill_;
  // The handles that can write, and those that have been closed.
  absl::flat_hash_set<std::uint64_t> writers_, released_;
  absl::flat_hash_set<fs::InodeNumber> with_refused_write_;
  Files unsafe_;
  absl::flat_hash_map<std::uint32_t, std::size_t> reads_by_user_;  // kept ones, until `is_purged_`
  bool is_purged_ = false, is_paused_ = false;
  Bytes buffer_;
  std::uint64_t next_to_check_ = 0;  // the key of `kept_` at which the search for kills goes on
  Alarm next_kill_check_{executor_, [this] { release_killed_callers(); }};
};

}  // namespace plumeria::fuse
