// What a notice tells the mounts that have a file open (docs/design/namespace.md, "Notices").
#pragma once

#include <cstdint>

namespace plumeria::lock {

enum class FileChangeKind : std::uint8_t {
  // The size or the owner is another. The listener takes the inode's lock to see them.
  unspecified = 1,
  // The file has grown to `size`.
  grown = 2,
  // The file has been cut to `size`, and its lock may be unable to leave before the call returns.
  cut = 3,
};
constexpr bool is_known(FileChangeKind kind) {
  return kind >= FileChangeKind::unspecified && kind <= FileChangeKind::cut;
}

struct FileChange {
  std::uint64_t inode = 0;
  FileChangeKind kind = FileChangeKind::unspecified;
  std::uint64_t size = 0;  // bytes

  void fields(auto& wire) {
    wire(inode, kind, size);
    wire.require(size <= INT64_MAX);
  }
  friend bool operator==(const FileChange&, const FileChange&) = default;
};

}  // namespace plumeria::lock
