// Gives the kernel the size and the owner of an open file when another mount has changed them
// (docs/design/kernel.md, "Notices"). No request asks for that, so it works as a GETATTR would.
// When another mount asks whether a file is in use, it waits for the closes that are under way.
//
// Threads    The executor's.
// Ownership  Borrows the arguments of its constructor. Owns its tasks.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstdint>

#include "node/fuse/handlers/attribute_requests.h"
#include "node/fuse/handlers/handler.h"

namespace plumeria::fuse {

class FileNotices : public Handler {
 public:
  FileNotices(CacheParts& cache, AttributeRequests& attributes);
  ~FileNotices() {
    cache_.follow_file = nullptr;
    cache_.after_closes = nullptr;
  }
  FileNotices(const FileNotices&) = delete;
  FileNotices& operator=(const FileNotices&) = delete;

 private:
  Task<void> follow(lock::FileChange change, Callback done);
  Task<bool> follow_unlocked(lock::FileChange change);
  Task<void> wait_for_closes(fs::InodeNumber inode, Callback done);
  Task<void> correct(fs::InodeNumber inode);
  Task<void> correct_now(fs::InodeNumber inode);

  AttributeRequests& attributes_;
  // Stands for the next correction at its gate. The kernel's requests have even numbers.
  std::uint64_t next_unique_ = 1;
  // The files that are being cut without their lock, until a later notice comes.
  absl::flat_hash_map<fs::InodeNumber, std::uint64_t> cuts_;
  std::uint64_t last_cut_ = 0;
  static constexpr std::size_t corrections_max = 64;
  Semaphore turns_{kernel_.connection.executor(), corrections_max};
  TaskScope tasks_;
};

}  // namespace plumeria::fuse
