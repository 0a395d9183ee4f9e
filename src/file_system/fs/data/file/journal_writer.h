// Copies each change of one lease into the mount's journal, and settles the entry when no crash can
// undo the change any more (docs/design/journal.md). Without a journal it does nothing.
//
// Invariant  A change is in the journal before the executor runs anything else, so before its reply
//            and before its record can be durable. Otherwise its file has a pending gap.
// Threads    The executor's. Only wait_for_room() waits.
#pragma once

#include <absl/container/btree_map.h>

#include <deque>
#include <functional>
#include <initializer_list>
#include <utility>
#include <vector>

#include "file_system/fs/data/file/file_table.h"
#include "file_system/fs/journal/journal.h"
#include "file_system/fs/upcalls.h"

namespace plumeria::fs {

struct JournalWriterUses {
  World world_;
  wal::Log& log_;
  cache::BlockCache& cache_;
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  Lease& lease_;
  TaskScope& tasks_;
  FileTable& files_;
  Journal* journal_;  // may be null
  AuthorOf author_of_;
  // Commits all files and syncs the log. Unless it `insists`, it skips files that are in use.
  std::function<Task<Status>(bool insists)> write_all_;
};

class JournalWriter : private JournalWriterUses {
 public:
  // An entry whose change is being made. The caller fills in what is special to its kind.
  struct Draft : JournalEntry {
    absl::InlinedVector<BlockRef, JournalEntry::inodes_max> blocks;
  };
  // What a redo is asked and told in place of the kernel and the journal.
  struct RedoHooks {
    std::function<bool()> may_take_effect;
    std::function<void(const JournalEntry&)> made;
  };

  explicit JournalWriter(JournalWriterUses uses);
  ~JournalWriter() { log_.on_durable({}); }

  // As Upcalls::may_take_effect().
  bool may_take_effect(std::uint64_t request);
  // These two bracket a change of the inodes, which are held exclusively. Empty blocks are left
  // out. end() is called only after a success, and at once.
  Draft begin(CallKind kind, std::uint64_t request, std::initializer_list<BlockRef> inodes) const;
  void end(Draft& draft);
  // To be called after a write under a range. Others write the file too, so it cannot be redone.
  void written_under_range(InodeNumber inode, std::uint64_t request);

  // To be called when a sync has made durable what the file had when now() returned `began`.
  struct Moment {
    Journal::Id next_id = 0;
    std::uint64_t changes = 0;
  };
  Moment now() const { return {journal_ != nullptr ? journal_->next_id() : 0, changes_}; }
  void synced(InodeNumber inode, Moment began);
  // Whether the file may have changes that are neither durable nor copied. Its close has to wait
  // for them, or else call barrier().
  bool has_gap(InodeNumber inode) const;
  void barrier(InodeNumber inode);

  // For a change of names or attributes, before it pins anything.
  bool is_full() const;
  Task<Status> wait_for_room();
  // Settles and trims what it can. To be called often, and before a lock is released.
  void tend();
  void lock_leaves(InodeNumber inode);
  bool has_journal() const { return journal_ != nullptr && !lease_.is_redoing(); }

  void set_redo_hooks(RedoHooks hooks) { hooks_ = std::move(hooks); }

 private:
  // The entries that the next commit of a file settles.
  struct Uncommitted {
    std::vector<Journal::Id> ids;
    std::ptrdiff_t synced = 0;  // so many of them are durable
    std::uint64_t weight = 0;   // of the changes since the last sync
    std::optional<Author> author_of_gap;
    // Of the last change, which need not have an entry:
    std::uint64_t number = 0;
    std::int64_t ctime = 0;
    Author author;
  };

  std::optional<Journal::Id> append(JournalEntry& entry);
  void append_data(JournalEntry& entry, const BlockRef& block);
  JournalEntry entry_of_open_file(CallKind kind, InodeNumber inode, std::uint64_t request) const;
  void committed(InodeNumber inode);
  bool evict_oldest();
  Task<void> make_room();

  absl::btree_map<InodeNumber, Uncommitted> uncommitted_;
  std::deque<std::pair<LogPosition, Journal::Id>> in_log_;  // with the record that settles each
  LogPosition last_gap_{};                                  // the last record that settles a gap
  std::uint64_t changes_ = 0;                               // of data, so far
  bool is_making_room_ = false, has_overflowed_ = false;
  RedoHooks hooks_;
};

}  // namespace plumeria::fs
