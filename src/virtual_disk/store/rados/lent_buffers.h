// Hands the data of writes to librados without copying them.
//
// The end of a request does not show that librados has finished with its data: after an OSD has
// failed, the first copy of a resent message may still be queued. So each buffer is kept until
// librados has dropped its last reference.
//
// Threads    One.
#pragma once

#include <rados/librados.hpp>
#include <vector>

#include "runtime/base/buffer_pool.h"
#include "runtime/base/bytes.h"

namespace plumeria::stores {

inline librados::bufferlist copy_to_buffer(ByteView bytes) {
  librados::bufferlist buffer;
  const std::string_view text = as_text(bytes);
  if (!text.empty()) buffer.append(text.data(), text.size());
  return buffer;
}

inline Bytes copy_from_buffer(const librados::bufferlist& buffer) {
  Bytes bytes = uncleared_buffer(buffer.length());
  if (!bytes.empty()) buffer.begin().copy(buffer.length(), reinterpret_cast<char*>(bytes.data()));
  return bytes;
}

class LentBuffers {
 public:
  librados::bufferlist lend(const SharedBytes& bytes) {
    if (bytes.size() < lent_size_min) return copy_to_buffer(bytes.view());
    char* const begin = const_cast<char*>(as_text(bytes.view()).data());  // librados only reads.
    librados::bufferlist buffer = librados::bufferlist::static_from_mem(begin, bytes.size());
    const ceph::bufferptr& pointer = buffer.front();
    loans_.push_back({bytes, pointer});
    return buffer;
  }
  // Releases the buffers that librados no longer refers to.
  void reclaim() {
    std::erase_if(loans_, [](const Loan& loan) { return loan.reference.raw_nref() == 1; });
  }

 private:
  // Smaller buffers are copied, which keeps the list short that reclaim() goes through.
  static constexpr std::size_t lent_size_min = 128 << 10;

  struct Loan {
    SharedBytes bytes;
    ceph::bufferptr reference;
  };
  std::vector<Loan> loans_;
};

}  // namespace plumeria::stores
