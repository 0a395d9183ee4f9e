#include "runtime/os/process/huge_heap.h"

#include <malloc.h>
#include <sys/mman.h>
#include <unistd.h>

#include <utility>

namespace plumeria::os {
namespace {

// The heap grows by several huge pages at a time, because malloc touches the first one before
// follow() runs, which leaves that one in small pages.
constexpr int heap_step = 8 << 20;

std::uintptr_t heap_end() { return reinterpret_cast<std::uintptr_t>(::sbrk(0)); }

}  // namespace

HugeHeap::HugeHeap() : begin_(heap_end() - heap_end() % ::getpagesize()), end_(heap_end()) {
  (void)::mallopt(M_TOP_PAD, heap_step);
}

void HugeHeap::follow() {
  const std::uintptr_t end = heap_end();
  if (std::exchange(end_, end) == end || end <= begin_) return;
  (void)::madvise(reinterpret_cast<void*>(begin_), end - begin_, MADV_HUGEPAGE);
}

}  // namespace plumeria::os
