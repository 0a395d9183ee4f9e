// Saves a copy of the data of large WRITEs, which are those of pooled_size_min (64 KiB) or more.
// Their data are read from the device into a separate buffer, which the file system's cache can
// keep as it is. For each request the caller reads into parts(), and then calls take().
//
// The size of a request is not known before it is read. But a program that streams repeats its
// size, so after one large WRITE the next requests are scattered:
//
//   headers of a WRITE | as many bytes as that WRITE had | the rest
//   request buffer       this buffer                       request buffer, at their usual place
//
// A wrong guess costs one copy. The scattering ends after 16 requests without a large WRITE.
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
  // Returns the vector for the readv(2) of the next request. It is valid until the next call of
  // either method. `buffer` is the request buffer, and must be large enough for any request.
  std::span<const iovec> parts(MutableByteView buffer);
  // `request` is the start of the request buffer, with the length that was read. For a WRITE this
  // returns the data, and only the headers in `request` can be relied on. For any other request it
  // returns no bytes, and copies the scattered part back, so that `request` is complete.
  SharedBytes take(MutableByteView request);

 private:
  std::array<iovec, 3> parts_{};
  Bytes data_;      // empty while no large WRITE is expected
  int misses_ = 0;  // requests since the last large WRITE
};

}  // namespace plumeria::fuse
