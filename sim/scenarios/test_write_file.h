// For tests: writes a whole file through the simulated kernel.
#pragma once

#include <string>
#include <utility>

#include "runtime/base/check.h"
#include "sim/cluster/kernel/model.h"

namespace plumeria::sim {

// Makes the file if there is none, and leaves it open. Its changes thus stay uncommitted.
inline Task<Result<Descriptor>> write_and_keep_open(Kernel* kernel, std::string path, Bytes content,
                                                    std::uint64_t offset = 0) {
  OpenFlags flags;
  flags.writable = flags.create = true;
  const std::uint64_t size = content.size();
  CO_TRY(const Descriptor file, co_await kernel->open(path, flags, 0644));
  CO_TRY(const std::uint64_t written, co_await kernel->pwrite(file, offset, std::move(content)));
  CHECK(written == size);
  co_return file;
}

// The same, but it closes the file. It does not sync.
inline Task<Status> write_file(Kernel* kernel, std::string path, Bytes content,
                               std::uint64_t offset = 0) {
  CO_TRY(const Descriptor file,
         co_await write_and_keep_open(kernel, std::move(path), std::move(content), offset));
  co_return co_await kernel->close(file);
}

}  // namespace plumeria::sim
