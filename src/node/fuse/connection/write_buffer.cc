#include "node/fuse/connection/write_buffer.h"

#include <algorithm>
#include <utility>

#include "node/fuse/protocol/wire.h"
#include "runtime/base/buffer_pool.h"

namespace plumeria::fuse {
namespace {

constexpr std::size_t write_headers_size = sizeof(fuse_in_header) + sizeof(fuse_write_in);
constexpr int misses_max = 16;

}  // namespace

std::span<const iovec> WriteBuffer::parts(MutableByteView buffer) {
  if (data_.empty()) {
    parts_[0] = {buffer.data(), buffer.size()};
    return std::span(parts_).first(1);
  }
  const MutableByteView rest = buffer.subspan(write_headers_size + data_.size());
  parts_ = {iovec{buffer.data(), write_headers_size}, iovec{data_.data(), data_.size()},
            iovec{rest.data(), rest.size()}};
  return parts_;
}

SharedBytes WriteBuffer::take(MutableByteView request) {
  const MutableByteView body = request.subspan(std::min(request.size(), write_headers_size));
  const std::size_t size = body.size();
  const bool is_write = size > 0 && load<fuse_in_header>(request.data()).opcode == FUSE_WRITE;
  // The caches count the size of the data, so their buffer must not be much larger.
  if (is_write && size <= data_.size() && data_.capacity() <= size + size / 8) {
    Bytes data = std::exchange(data_, uncleared_buffer(data_.size()));
    data.resize(size);
    misses_ = 0;
    return share_and_recycle(std::move(data));
  }
  const ByteView scattered = ByteView(data_).first(std::min(size, data_.size()));
  Writer data(is_write ? size : 0);
  if (is_write) {
    data.put_raw(scattered);
    data.put_raw(body.subspan(scattered.size()));
  } else {
    std::ranges::copy(scattered, body.begin());
  }
  if (is_write && size >= pooled_size_min) {
    recycle(std::exchange(data_, uncleared_buffer(size)));
    misses_ = 0;
  } else if (!data_.empty() && ++misses_ == misses_max) {
    recycle(std::exchange(data_, {}));
  }
  return is_write ? SharedBytes(data.take()) : SharedBytes();
}

}  // namespace plumeria::fuse
