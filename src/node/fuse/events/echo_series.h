// Raises the events of change records, one after the other, on one EchoThread
// (docs/design/events.md, "Echoes"). Its caller has decided which of them are watched.
//
// Threads    The executor's.
// Ownership  Borrows the arguments of its constructor. finish() must be awaited at the end.
// Requires   begin() has returned true before anything is raised or moved.
// Errors     An event that cannot be raised as it is, is *weakened* to ATTRIB and MODIFY of its
//            name, and is counted. That may fail too.
#pragma once

#include <functional>
#include <optional>

#include "node/fuse/events/echo_calls.h"
#include "schema/lock/change_record.h"

namespace plumeria::fuse::events {

struct EchoCounts {
  std::uint64_t raised = 0, weakened = 0;
};

class EchoSeries {
 public:
  EchoSeries(CacheParts& cache, EchoGate& gate, EchoCounts& counts)
      : cache_(cache), gate_(gate), counts_(counts) {}

  // Starts the thread. Returns false if that cannot make echoes.
  Task<bool> begin();
  bool has_begun() const { return thread_.has_value(); }
  // Raises the record's event in the directories of its names, which the kernel has. One name of a
  // move may be empty. Returns whether the watchers of `record.file` have heard of it too.
  Task<bool> raise_for_names(lock::ChangeRecord record);
  // Raises the event of such a change for the watchers of an inode that the kernel has.
  Task<void> raise_for_inode(fs::InodeNumber inode, lock::ChangeKind kind);
  // Moves a directory's real dentry by rename(2). It is as DirectoryMoves::MoveByRename.
  Task<bool> move_directory(fs::InodeNumber directory, Name target,
                            std::shared_ptr<BlockingCall>* call);
  Task<void> finish();

 private:
  using MakeJob = std::function<EchoThread::Job()>;

  Entry entry_of(const lock::ChangedName& name) const;
  EchoThread::Job sparing_leases(fs::InodeNumber inode, lock::ChangeKind kind,
                                 EchoThread::Job touch) const;
  Task<int> insist(std::vector<Pretence> wanted, MakeJob make_job);
  Task<void> make_way_for(Pretence refused);
  Task<int> raise_move(lock::ChangedName from, lock::ChangedName to, bool is_directory);
  Task<int> raise_change_of_names(lock::ChangeRecord record);
  Task<bool> has_its_name(lock::ChangeRecord record);
  Task<int> touch_real(const lock::ChangeRecord& record, const MakeJob& by_name);
  // Returns nothing on failure, and otherwise whether it has touched the real file.
  Task<std::optional<bool>> touch_name(lock::ChangeRecord record);
  Task<void> weaken(lock::ChangedName name, bool is_directory);

  CacheParts& cache_;
  KernelState& kernel_ = cache_.kernel;
  const Device& device_ = kernel_.connection.device();
  EchoGate& gate_;
  EchoCounts& counts_;
  std::optional<EchoThread> thread_;  // from begin() on
};

}  // namespace plumeria::fuse::events
