// Joins the small reads of one object that come in the same turn of the executor into one request.
//
// A prefetch reads many scattered inodes of one object, and a request costs an OSD far more than
// the bytes of an inode do. A read never joins a request that has been sent, so it sees every write
// that was acknowledged before it began.
//
// Ownership  Borrows the instance. A joiner outlives its calls, unless the executor has stopped.
// Threads    The executor's.
// Errors     Those of the instance. If a joined request fails, each read is repeated by itself, so
//            an unreadable block fails only its own readers.
#pragma once

#include <cstdint>
#include <map>
#include <memory>

#include "runtime/base/coro/async.h"
#include "virtual_disk/disk/object/object_id.h"
#include "virtual_disk/disk/object/object_store.h"
#include "virtual_disk/disk/object/read/segment_reader.h"

namespace plumeria::disk::object {

class ReadJoiner {
 public:
  ReadJoiner(Executor& executor, ObjectStore& store)
      : executor_(executor), store_(store), reader_(executor, store) {}

  // As disk::VirtualDisk::read(). Long reads, those that span objects, and those of data segments
  // are sent by themselves.
  Task<Result<Bytes>> read(Address from, std::uint64_t length);

 private:
  struct Batch {
    explicit Batch(Executor& executor) : ended(executor) {}
    ObjectRead question;
    Result<ObjectContent> answer;
    Event ended;
  };

  Task<Result<Bytes>> join(Address from, std::uint64_t length);

  Executor& executor_;
  ObjectStore& store_;
  const SegmentReader reader_;
  std::map<ObjectId, std::shared_ptr<Batch>> open_;  // those that accept more reads
};

}  // namespace plumeria::disk::object
