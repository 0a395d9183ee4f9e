// The part of the register that says what the daemon's death would lose (docs/design/survival.md,
// "Losses"). It has the last *report*, which the daemon renews several times a second, and a *mark*
// for each risk that a reply may have added since then.
//
// Invariant  The report and the marks together cover every change and every file lock that a caller
//            has been told of, and that a death would lose now.
// Threads    Only the daemon's executor changes it. read() may also be called by a process that was
//            forked after map(), once the daemon has died.
#pragma once

#include <absl/container/flat_hash_set.h>

#include <cstdint>
#include <optional>
#include <utility>

#include "node/fuse/takeover/saved_session.h"
#include "runtime/os/process/shared_memory.h"

namespace plumeria::fuse {

class RiskRegister {
 public:
  static Result<RiskRegister> map();

  // Each is to be called before the reply is sent that adds the risk.
  void mark(const fs::Loss& loss);
  void mark(const fs::Author& author);
  void mark(const SavedMapper& mapper);
  void mark(const mount::LockHolders::Event& event);
  // Replaces the report, and then drops all marks. Requires: `report.lost` is set.
  void renew(const SavedSession& report);
  // Removes the report, for a mount that must not outlive its daemon.
  void withdraw();
  // The report, with the marks added to its `lost`, `mappers` and `lock_holders`. Nothing if there
  // is none.
  std::optional<SavedSession> read() const;

 private:
  struct Mark {
    enum class Kind : std::uint8_t { changed, author, mapper } kind{};
    fs::InodeNumber inode{};
    std::uint64_t number = 0;  // the inode's generation, or the mapper's handle
    fs::Author author;

    friend bool operator==(const Mark&, const Mark&) = default;
    template <class Hash>
    friend Hash AbslHashValue(Hash hash, const Mark& one) {
      return Hash::combine(std::move(hash), one.kind, one.inode, one.number, one.author.process,
                           one.author.uid, one.author.lock_owner, one.author.group);
    }
  };
  struct Shared;

  explicit RiskRegister(os::SharedMemory memory) : memory_(std::move(memory)) {}
  Shared& shared() const { return *static_cast<Shared*>(memory_.data()); }
  void add(const Mark& one);

  os::SharedMemory memory_;
  absl::flat_hash_set<Mark> marked_;
};

}  // namespace plumeria::fuse
