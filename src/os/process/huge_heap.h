// Has the kernel give the main thread's heap huge pages, where it gives them only to who asks
// (Documentation/admin-guide/mm/transhuge.rst of Linux). Else a mount whose cache grows takes a
// page fault for each inode and each 4 KiB of data. glibc does the same, but only if the
// environment tells it to when the process starts (glibc.malloc.hugetlb).
//
// Threads  One. It changes how malloc(3) grows the heap, for the whole process and for good.
// Memory   Up to 8 MiB more stay resident at the heap's end.
// Errors   None: without huge pages, or with another allocator, all is as before.
#pragma once

#include <cstdint>

namespace plumeria::os {

class HugeHeap {
 public:
  HugeHeap();

  // To be called often, as what the heap grows by is not covered until then. Makes no system call
  // unless its end has moved.
  void follow();

 private:
  const std::uintptr_t begin_;
  std::uintptr_t end_;
};

}  // namespace plumeria::os
