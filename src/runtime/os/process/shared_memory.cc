#include "runtime/os/process/shared_memory.h"

#include <absl/strings/str_cat.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

namespace plumeria::os {

Result<SharedMemory> SharedMemory::map(std::size_t bytes) {
  void* const data = ::mmap(nullptr, bytes, PROT_READ | PROT_WRITE,
                            MAP_SHARED | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
  if (data == MAP_FAILED) {
    return fail_because(Errc::io, absl::StrCat("cannot reserve ", bytes >> 20,
                                               " MiB of address space: ", std::strerror(errno),
                                               " (see `ulimit -v` and vm.overcommit_memory)"));
  }
  ::madvise(data, bytes, MADV_DONTDUMP);
  return SharedMemory(data, bytes);
}

SharedMemory::~SharedMemory() {
  if (data_ != nullptr) ::munmap(data_, size_);
}

std::uint64_t physical_memory() {
  return static_cast<std::uint64_t>(::sysconf(_SC_PHYS_PAGES)) * ::sysconf(_SC_PAGESIZE);
}

}  // namespace plumeria::os
