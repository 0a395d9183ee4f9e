// Bulk data through standard input and output, whether those are pipes, sockets or files.
//
// Threads     Any, one at a time. All calls block.
// Errors      Those of os::host_error().
#pragma once

#include <cstddef>
#include <vector>

#include "runtime/base/bytes.h"
#include "runtime/base/result.h"

namespace plumeria::os {

// Reads ahead a little, so that short reads need no system call each.
class StandardInput {
 public:
  // Whether read() would return at once.
  bool has(std::size_t length) const { return length <= buffer_.size() - taken_; }
  // Returns fewer than `length` bytes only at the end of the input.
  Result<Bytes> read(std::size_t length);

 private:
  Bytes buffer_;
  std::size_t taken_ = 0;  // of buffer_
};

// Writes all parts in their order, past the buffer of `stdout`.
Status write_standard_output(const std::vector<SharedBytes>& parts);

// Lets standard input and output hold 1 MiB each, if they are pipes. With the default of 64 KiB the
// processes at the two ends mostly wait for each other.
void enlarge_standard_pipes();

}  // namespace plumeria::os
