// Operations that read directories: lookup and readdir. The operations that change a directory use
// pin_child() to lock a directory entry's two inodes in the right order.
//
// Threads    The executor's.
// Errors     As in fs/operations.h. Errc::corrupt if an entry names a free inode or its directory.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "file_system/fs/calls/attributes.h"
#include "file_system/fs/data/sharing/related_locks.h"
#include "file_system/fs/upcalls.h"

namespace plumeria::fs {

struct NameLookupUses {
  clerk::Clerk& clerk_;
  Upcalls& upcalls_;
  const FileTable& files_;
  Inodes& inodes_;
  LostData& lost_data_;
  Directories& directories_;
  LookAhead& look_ahead_;
  InodeLoader& loader_;
  RelatedLocks& related_locks_;
  Committer& committer_;
  InodeAttributes& attributes_;
};

class NameLookup : private NameLookupUses {
 public:
  struct PinnedChild {
    Pin directory_pin, child_pin;
    NamePath name;
    BlockRef directory, child;   // `child` is empty if there is no such name
    bool was_asked_for = false;  // the child's lock could not be pinned at once
  };

  explicit NameLookup(NameLookupUses uses) : NameLookupUses(uses) {}

  Task<Result<Operations::LookupReply>> lookup(InodeNumber parent, std::string name);
  Task<Result<Covered<std::vector<InodeNumber>>>> find_names(InodeNumber directory,
                                                             std::vector<std::string> names);
  Task<Result<Covered<std::vector<DirectoryEntry>>>> readdir(InodeNumber inode,
                                                             std::uint64_t cookie, std::size_t max,
                                                             bool plus);

  // Like lookup(), but takes only the directory's lock.
  Task<Result<std::optional<FoundName>>> find_entry(InodeNumber directory, std::string name);

  // Pins the directory and, if the name exists, its inode, both in `mode`, and reads both. A
  // missing name is no error. Fails as check_parent() does if `parent` cannot have entries.
  Task<Result<PinnedChild>> pin_child(InodeNumber parent, const std::string& name, Mode mode);

 private:
  Task<Result<Operations::LookupReply>> lookup_by_number(InodeNumber inode, bool parent);
  Task<void> add_attributes(InodeNumber directory, std::vector<DirectoryEntry>& entries,
                            std::vector<Pin>& pins);
};

}  // namespace plumeria::fs
