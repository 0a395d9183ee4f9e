// Translates the requests of disk/object/object_store.h into compound operations of librados.
//
// Threads    The executor's. Nothing here does I/O.
#pragma once

#include <cstdint>
#include <map>
#include <rados/librados.hpp>
#include <string>
#include <vector>

#include "virtual_disk/disk/object/object_store.h"
#include "virtual_disk/store/rados/lent_buffers.h"

namespace plumeria::stores {

using KeyBuffers = std::map<std::string, librados::bufferlist>;

// The places where librados puts the answers to a read. It must not move while that is in flight.
class ReadAnswers {
 public:
  librados::ObjectReadOperation operation_for(const disk::ObjectRead& question);
  disk::ObjectContent content() const;

 private:
  librados::bufferlist data_;
  std::vector<librados::bufferlist> parts_;
  std::uint64_t size_ = 0;
  KeyBuffers named_keys_, keys_in_range_;
  bool has_more_keys_ = false;
};

librados::ObjectWriteOperation operation_for(const disk::ObjectChange& change,
                                             LentBuffers& buffers);
// Whether the change must work on a full pool, and Ceph could refuse it there. It must then be
// submitted through CephClient::pool_for_forcing().
bool needs_force(const disk::ObjectChange& change);
// The librados::OPERATION_* flags with which that operation must be submitted.
int flags_for(const disk::ObjectChange& change);

}  // namespace plumeria::stores
