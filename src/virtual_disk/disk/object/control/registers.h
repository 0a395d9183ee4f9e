// The registers and settings of a disk on a pool, which are values of its object `control`.
//
// Ownership  Borrows the control object, and has no state of its own.
#pragma once

#include <string>

#include "virtual_disk/disk/object/control/control_object.h"

namespace plumeria::disk::object {

// read() and write() implement the calls of VirtualDisk for registers, and the other two methods
// those of ObjectDisk for settings. PoolSnapshot::head reads a register's present value.
class Registers {
 public:
  explicit Registers(const ControlObject& control) : control_(control) {}

  Task<Result<Register>> read(std::string name, PoolSnapshot snapshot) const;
  Task<Result<std::uint64_t>> write(std::string name, std::uint64_t expected, Bytes value,
                                    LeaseNumber lease) const;

  Task<Result<Bytes>> setting(std::string name) const;
  Task<Result<bool>> replace_setting(const std::string& name, Bytes expected, Bytes value) const;

 private:
  const ControlObject& control_;
};

}  // namespace plumeria::disk::object
