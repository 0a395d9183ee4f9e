// A private file that is mapped into memory, so that what is stored there outlives the process.
// Its users hold a shared flock(2), which tells others that one of them lives.
//
// Threads     Any.
// Errors      Every error names the path.
#pragma once

#include <cstddef>
#include <string>
#include <utility>

#include "runtime/os/file/host_file.h"

namespace plumeria::os {

class MappedFile {
 public:
  enum class How : std::uint8_t {
    create,     // Errc::exist if there is one.
    share,      // with its living users
    abandoned,  // Errc::busy if a user lives.
  };
  // The file gets `size` bytes at least, of which only the first `allocated` take space.
  static Result<MappedFile> open(std::string path, How how, std::size_t size,
                                 std::size_t allocated);
  MappedFile(MappedFile&& other) noexcept
      : path_(std::move(other.path_)),
        file_(std::move(other.file_)),
        bytes_(std::exchange(other.bytes_, {})) {}
  ~MappedFile();

  const std::string& path() const { return path_; }
  // Touching a byte that is not allocated ends the process if the file system is full.
  MutableByteView bytes() const { return bytes_; }
  bool allocate(std::size_t size);  // the first so many bytes
  // Writes a new file with the same contents, and the same holes.
  Status copy_to(const std::string& path) const;
  void remove();

 private:
  MappedFile(std::string path, FileDescriptor file)
      : path_(std::move(path)), file_(std::move(file)) {}

  std::string path_;
  FileDescriptor file_;
  MutableByteView bytes_;
};

}  // namespace plumeria::os
