// Has the journal of an ended lease redone, and reports what that could not save
// (docs/design/journal.md).
#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>
#include <absl/strings/str_cat.h>

#include "node/mount/mount_state.h"

namespace plumeria::mount {

// Returns false if the calls that an earlier daemon has left are refused.
bool Mount::State::open_journal() {
  if (options.journal == nullptr) return true;
  const Status opened = options.journal->open({superblock.uuid, restore_version});
  const std::string copy = opened ? "" : options.journal->set_aside();
  if (UnacknowledgedLosses* const kept = options.unacknowledged) {
    // A predecessor that lives has sent its own, and that of release 1.3 has no journal.
    if (kept->empty()) kept->restore(options.journal->note());
    options.journal->set_note(kept->save());
    kept->observe([journal = options.journal](ByteView note) { journal->set_note(note); });
  }
  if (opened) return true;
  lost_paths.report(fs::root_inode,
                    absl::StrCat(opened.error().message(), ", and is kept in ", copy));
  changes_lost({});
  return false;
}

// The losses are reported first, because the journal's note has to keep them from then on.
Task<Status> Mount::State::redo() {
  if (options.journal == nullptr) co_return Status();
  fs::FileSystem& file_system = *scope->file_system;
  if (options.journal->has_pending()) {
    const std::string host = options.label.substr(0, options.label.find_first_of(":/"));
    CO_TRY(const std::vector<fs::LostCall> calls, co_await file_system.redo(host));
    report_lost_calls(calls);
  }
  if (options.journal->is_incomplete()) {
    std::vector<fs::Loss> written;
    for (const fs::Handle& one : file_system.handles()) {
      if (one.writable) written.push_back({one.inode, one.generation});
    }
    file_system.adopt({}, written, Errc::io);
    lost_paths.report(fs::root_inode, "the journal is incomplete");
    changes_lost({});
  }
  options.journal->settle_all();
  co_return Status();
}

void Mount::State::report_lost_calls(const std::vector<fs::LostCall>& calls) {
  absl::btree_set<fs::Author> authors;
  using File = std::pair<fs::InodeNumber, std::uint64_t>;
  absl::btree_set<File> files;
  absl::btree_map<File, std::string> paths;
  absl::btree_set<std::pair<std::string, std::uint32_t>> named;  // to a user
  std::vector<fs::Loss> lost_files;
  for (const fs::LostCall& call : calls) {
    const File file{call.files.front().inode, call.files.front().generation};
    std::string& path = paths[file];
    if (!call.path.empty()) path = call.path;
    if (path.empty()) path = kernel.path_of(file.first);
    const auto tell = [&](std::uint32_t uid) {
      if (named.emplace(path, uid).second) lost_paths.report(path, call.why, uid, call.saved_as);
    };
    std::vector<fs::Author> own;
    if (call.is_page && options.callers != nullptr) own = options.callers->mappers_of(file.first);
    if (!call.is_page || call.author != fs::Author()) own.push_back(call.author);
    for (const fs::Author& author : own) {
      authors.insert(author);
      tell(author.uid);
    }
    if (own.empty()) tell(UnacknowledgedLosses::unknown_user);
    for (const fs::Loss& one : call.files) {
      if (files.emplace(one.inode, one.generation).second) lost_files.push_back(one);
    }
  }
  if (calls.empty()) return;
  scope->file_system->adopt({}, lost_files, Errc::io);
  changes_lost({authors.begin(), authors.end()});
}

}  // namespace plumeria::mount
