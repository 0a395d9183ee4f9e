// The file in the socket directory that holds a mount's journal (docs/design/journal.md). Its name
// begins with a hash of the mount point and the store's uuid, so the next mount there finds it.
//
// Threads  The executor's.
#pragma once

#include <array>
#include <memory>
#include <string>

#include "file_system/fs/journal/journal.h"
#include "runtime/os/file/mapped_file.h"

namespace plumeria::access {

class JournalFile {
 public:
  using Uuid = std::array<std::uint64_t, 2>;
  // Takes the journal that a dead daemon has left for this place, or else, and if `is_new`, makes
  // one. Any of the places that have shared a mount may be mounted first after its death, under any
  // name of the store. So all mounts that `may_be_shared` find each other's journals.
  static Result<std::unique_ptr<JournalFile>> take(const std::string& directory, const Uuid& store,
                                                   bool is_new, bool may_be_shared);
  // Shares that of the daemon whose mount is being taken over. It is kept until keep(false).
  static Result<std::unique_ptr<JournalFile>> share(const std::string& path);
  // Whether dead daemons have left calls or losses for this mount point. Removes empty journals.
  static bool has_leftovers(const std::string& directory);
  static bool has_leftovers(const std::string& directory, const Uuid& store);
  // Whether the journal of this name() is abandoned, and has calls or losses.
  static bool is_left_over(const std::string& name);

  explicit JournalFile(os::MappedFile file);
  // Removes the file, unless it has something for the next mount, or is to be kept.
  ~JournalFile();

  fs::Journal& journal() { return journal_; }
  const std::string& path() const { return file_.path(); }
  std::string name() const { return path().substr(path().rfind('/') + 1); }
  void keep(bool is_kept) { is_kept_ = is_kept; }

 private:
  os::MappedFile file_;
  fs::Journal journal_;
  bool is_kept_ = false;
};

}  // namespace plumeria::access
