// A *change record* tells other mounts of one change, so that they can raise its inotify events
// (docs/design/events.md, "Records"). No lock, cache or result of a call depends on a record.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

namespace plumeria::lock {

enum class ChangeKind : std::uint8_t {
  created = 1,
  removed = 2,
  moved = 3,
  modified = 4,
  attributes = 5,
  closed = 6,  // A handle that could write was closed.
};
constexpr bool is_known(ChangeKind kind) {
  return kind >= ChangeKind::created && kind <= ChangeKind::closed;
}
constexpr bool changes_name(ChangeKind kind) { return kind <= ChangeKind::moved; }

// A file or a directory. The generation tells it from others that have had its inode number.
struct FileId {
  std::uint64_t inode = 0;       // 0: none, or unknown
  std::uint64_t generation = 0;  // 0: unknown
  void fields(auto& wire) { wire(inode, generation); }
  friend bool operator==(const FileId&, const FileId&) = default;
};

constexpr std::size_t changed_name_max = 255;  // bytes

// Whether a system call would take the text for one entry of a directory, and not for a path.
constexpr bool is_entry_name(std::string_view text) {
  return !text.empty() && text.size() <= changed_name_max && text != "." && text != ".." &&
         text.find_first_of(std::string_view("/\0", 2)) == text.npos;
}

// An entry of a directory. Both members are empty if there is none.
struct ChangedName {
  FileId directory;
  std::string text;

  bool empty() const { return directory.inode == 0; }
  void fields(auto& wire) {
    wire(directory, text);
    wire.require(empty() ? text.empty() : is_entry_name(text));
  }
  friend bool operator==(const ChangedName&, const ChangedName&) = default;
};

struct ChangeRecord {
  ChangeKind kind = ChangeKind::created;
  bool is_directory = false;
  // Further users may be able to watch this directory, or those below it, from now on.
  bool widens_access = false;
  // Another mount may have renamed the file since the writer has found it under `name`.
  bool is_name_doubtful = false;
  FileId file;  // It is empty for a new file, which nobody can be watching.
  // For a change of data or attributes, this is the name under which the writer has the file.
  ChangedName name;
  // These two only for a move. `replaced` is the file that has had the new name.
  ChangedName new_name;
  FileId replaced;

  void fields(auto& wire) {
    wire(kind, is_directory, widens_access, is_name_doubtful, file, name);
    wire.require(!changes_name(kind) || !name.empty());
    if (kind != ChangeKind::moved) return;
    wire(new_name, replaced);
    wire.require(!new_name.empty());
  }
  friend bool operator==(const ChangeRecord&, const ChangeRecord&) = default;
};

constexpr std::size_t change_record_size_max = 72 + 2 * changed_name_max;  // bytes, when encoded

}  // namespace plumeria::lock
