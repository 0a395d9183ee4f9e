// Has the kernel put the data of a large WRITE into a buffer of their own, which the file can keep
// without a copy.
//
// The size of a request is not known before it is read. But a program that streams repeats its
// size, so after one large WRITE the next requests are scattered:
//
//   headers of a WRITE | as many bytes as that WRITE had | the rest
//   request buffer       this buffer                       request buffer, at their usual place
//
// Threads    One.
#pragma once

#include <sys/uio.h>

#include <array>
#include <span>

#include "runtime/base/bytes.h"

namespace plumeria::fuse {

class WriteBuffer {
 public:
  // Where to read the next request. `buffer` must be large enough for any.
  std::span<const iovec> parts(MutableByteView buffer);
  // `request` is the start of that buffer, with the length that was read. Returns the data of a
  // WRITE, of which `request` need not hold more than the headers. Any other request is made whole.
  SharedBytes take(MutableByteView request);

 private:
  std::array<iovec, 3> parts_{};
  Bytes data_;      // empty while no large WRITE is expected
  int misses_ = 0;  // requests since the last large WRITE
};

}  // namespace plumeria::fuse
