// The seam between a stream and whatever carries it, such as a pipe, and the reader of a stream.
//
// Threads     Every call comes from the executor's thread, one at a time.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "file_system/backup/stream.h"
#include "runtime/base/coro/task.h"

namespace plumeria::backup {

class ByteSink {
 public:
  virtual ~ByteSink() = default;
  // Writes all parts, in their order.
  virtual Task<Status> write(std::vector<SharedBytes> parts) = 0;
};

class ByteSource {
 public:
  virtual ~ByteSource() = default;
  // Returns fewer than `length` bytes only at the end of the input.
  virtual Task<Result<Bytes>> read(std::size_t length) = 0;
};

// Borrows the source. Its errors are those of the source and of StreamDecoder.
class StreamReader {
 public:
  explicit StreamReader(ByteSource& source) : source_(source) {}

  Task<Status> read_header();
  // The other calls require that read_header() has succeeded.
  const StreamHeader& header() const { return *decoder_.header(); }
  // Returns nothing once the whole stream has been read and found intact.
  Task<Result<std::optional<Change>>> next();
  std::uint64_t size() const { return decoder_.size(); }  // bytes that were read

 private:
  Task<Result<std::optional<Change>>> step();

  ByteSource& source_;
  StreamDecoder decoder_;
};

}  // namespace plumeria::backup
