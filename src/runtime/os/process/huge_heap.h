// Requests huge pages for the main thread's heap, on kernels that provide them only on request
// (Linux's Documentation/admin-guide/mm/transhuge.rst). Without them a mount whose cache grows
// takes a page fault for each inode and each 4 KiB of data. glibc can do the same, but only if the
// environment says so when the process starts (glibc.malloc.hugetlb).
//
// Threads     One. It changes how malloc(3) grows the heap, for the whole process and for good.
// Memory      Up to 8 MiB more stay resident at the end of the heap.
// Errors      None. Without huge pages, or with another allocator, it has no effect.
#pragma once

#include <cstdint>

namespace plumeria::os {

class HugeHeap {
 public:
  HugeHeap();

  // Extends the request to what the heap has grown by. Call it often: it makes no system call
  // unless the end of the heap has moved.
  void follow();

 private:
  const std::uintptr_t begin_;
  std::uintptr_t end_;
};

}  // namespace plumeria::os
