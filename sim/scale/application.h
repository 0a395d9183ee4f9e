// The program that works on one mount. It has a CPU of its own, and pays there for the bytes that
// it reads and writes, so that even reading the page cache takes virtual time.
//
// Ownership  Borrows its kernel, and so ends with the mount's process.
// Errors     Those of the kernel. Errc::io if a read is short.
#pragma once

#include <cstdint>
#include <string>

#include "sim/cluster/kernel/model.h"
#include "sim/world/hardware.h"

namespace plumeria::sim::scale {

class Application {
 public:
  // The bytes of one call of read_file() and write_file().
  static constexpr std::uint32_t read_size = 128u << 10, write_size = 1u << 20;

  Application(std::size_t index, Node& node, Kernel& kernel, const Hardware& hardware)
      : index_(index), node_(node), kernel_(kernel), hardware_(hardware) {}

  std::size_t index() const { return index_; }  // of its mount
  Kernel& kernel() { return kernel_; }
  Duration now() const { return node_.simulation().now(); }
  // The path of a name in the directory that make_directory() makes.
  std::string own(const std::string& name) const { return directory() + "/" + name; }

  Task<Status> make_directory() { return kernel_.mkdir(directory(), 0755); }
  Task<void> compute(Duration duration) { return sleep_for(node_.world(), duration); }

  Task<Result<Descriptor>> open_to_read(std::string path);
  Task<Result<Descriptor>> open_to_write(std::string path);  // Creates the file if necessary.
  Task<Status> read(Descriptor file, std::uint64_t offset, std::uint64_t size);
  Task<Status> write(Descriptor file, std::uint64_t offset, std::uint64_t size);

  // Each opens the file, goes through its first `size` bytes, and closes it.
  Task<Status> read_file(std::string path, std::uint64_t size);
  Task<Status> write_file(std::string path, std::uint64_t size, bool syncs = false);

 private:
  std::string directory() const { return "mount" + std::to_string(index_); }

  const std::size_t index_;
  Node& node_;
  Kernel& kernel_;
  const Hardware& hardware_;
};

}  // namespace plumeria::sim::scale
