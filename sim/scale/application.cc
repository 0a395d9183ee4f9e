#include "sim/scale/application.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

namespace plumeria::sim::scale {

Task<Result<Descriptor>> Application::open_to_read(std::string path) {
  return kernel_.open(std::move(path), OpenFlags{}, 0);
}

Task<Result<Descriptor>> Application::open_to_write(std::string path) {
  OpenFlags flags;
  flags.writable = flags.write_only = flags.create = true;
  return kernel_.open(std::move(path), flags, 0644);
}

Task<Status> Application::read(Descriptor file, std::uint64_t offset, std::uint64_t size) {
  CO_TRY(const Bytes bytes, co_await kernel_.pread(file, offset, static_cast<std::uint32_t>(size)));
  if (bytes.size() != size) {
    co_return fail_because(Errc::io, absl::StrCat("read ", bytes.size(), " bytes of ", size));
  }
  co_await compute(hardware_.copy_time(size));
  co_return Status();
}

Task<Status> Application::write(Descriptor file, std::uint64_t offset, std::uint64_t size) {
  co_await compute(hardware_.copy_time(size));
  Bytes bytes(size, std::byte{'x'});
  CO_TRY_STATUS(co_await kernel_.pwrite(file, offset, std::move(bytes)));
  co_return Status();
}

Task<Status> Application::read_file(std::string path, std::uint64_t size) {
  CO_TRY(const Descriptor file, co_await open_to_read(path));
  for (std::uint64_t offset = 0; offset < size; offset += read_size) {
    const std::uint64_t part = std::min<std::uint64_t>(read_size, size - offset);
    CO_TRY_STATUS(co_await read(file, offset, part));
    // The model of the kernel would keep all pages of a large file.
    if (size > (32u << 20) && offset % (2u << 20) == 0) kernel_.shrink();
  }
  co_return co_await kernel_.close(file);
}

Task<Status> Application::write_file(std::string path, std::uint64_t size, bool syncs) {
  CO_TRY(const Descriptor file, co_await open_to_write(path));
  for (std::uint64_t offset = 0; offset < size; offset += write_size) {
    const std::uint64_t part = std::min<std::uint64_t>(write_size, size - offset);
    CO_TRY_STATUS(co_await write(file, offset, part));
  }
  if (syncs) CO_TRY_STATUS(co_await kernel_.fsync(file));
  co_return co_await kernel_.close(file);
}

}  // namespace plumeria::sim::scale
