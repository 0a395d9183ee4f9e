// The file `history` of a directory store (docs/reference/format.md, "History"). It holds a random
// id and a count of durable changes for each recent incarnation. With these a server notices that
// its store was replaced by an older copy (lock/store_history.h).
//
// The count is written with every flush, but synced only once a second, so that a flush does not
// cost two syncs. A copy of the file is therefore exact, while after a power cut the count may lag
// behind. begin() decides which of the two has happened to the previous incarnation.
//
// Threads     read() and begin() block, and come before all other calls. advance() and close()
//             block, and may be called from any thread. position() and contains() never wait.
// Errors      A record that is missing or damaged contains no position, so its clients are refused.
//             So are clients that have waited through `incarnations_max` openings, and those of a
//             store that was copied after its disk had lost unsynced writes without a reboot.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "runtime/base/result.h"
#include "runtime/os/file/host_file.h"
#include "schema/lock/store_history.h"

namespace plumeria::stores {

class HistoryFile final : public lock::StoreHistory {
 public:
  static constexpr std::uint64_t incarnations_max = 1024;  // Older ones are overwritten.

  ~HistoryFile() override { close(); }

  // Changes nothing. A store without the file has an empty history.
  static Result<std::unique_ptr<HistoryFile>> read(const std::string& store);
  // Records a new incarnation, durably. If the disk has no space for that, the incarnation has no
  // position.
  Status begin(std::uint64_t incarnation);

  // Counts one durable change. To be called after its bytes were written, and before it is
  // acknowledged. If the count cannot be written, the position stays as it is.
  void advance();
  // Nothing is counted any more. If position() was never called, no client can know this
  // incarnation, and its record is erased. A server that fails to start again and again thus does
  // not push out the incarnation that its clients are waiting with.
  void close();

  lock::StorePosition position() const override;
  bool contains(const lock::StorePosition& position) const override;

 private:
  enum class State : std::uint64_t { open = 1, exact = 2, lower_bound = 3 };
  // Which file was written during which boot of the host.
  struct Origin {
    std::uint64_t boot = 0, inode = 0, birth = 0;
  };
  struct Record {
    std::uint64_t incarnation = 0, id = 0, count = 0;
    Origin origin;
    State state = State::open;
    std::uint64_t offset = 0;  // in the file, in bytes
  };

  explicit HistoryFile(const std::string& store) : store_(store), path_(store + "/history") {}
  Result<Origin> origin(bool* was_modified_by_others) const;
  Status write(const Record& record) const;
  std::uint64_t offset_for_new_record() const;
  Status record_new(std::uint64_t incarnation);

  const std::string store_, path_;
  std::map<std::uint64_t, Record> earlier_;  // by incarnation
  std::vector<std::uint64_t> undecided_;     // those that the file has as open
  Record current_;                           // Its count is `count_`.
  std::mutex mutex_;                         // for the rest
  os::FileDescriptor file_;
  std::chrono::steady_clock::time_point sync_due_;
  std::atomic<std::uint64_t> count_ = 0, synced_ = 0;
  mutable std::atomic<bool> is_known_to_clients_ = false;
};

}  // namespace plumeria::stores
