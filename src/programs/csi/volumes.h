// The volumes of one store, which are directories below a root:
//
//   volumes/ID        has the quota, whose limit is the volume's capacity
//   volumes/ID/data   is what pods see
//   trash/NUMBER      was the volumes/ID with this inode number, and is being removed
//
// Others may use directories called `volumes` and `trash` too. So the driver marks each volumes/ID
// with an extended attribute, and neither adopts nor deletes what it has not made. Any directory
// outside those two can be an existing volume (csi/arguments.h), which is only ever opened.
//
// Invariant  A volume exists if and only if its `data` does. One rename makes it appear, with its
//            quota, and one makes it vanish. So a call may be killed anywhere, and then repeated.
//            What a call reports is durable. No state is kept, and nothing stays open.
// Threads    Any, but one at a time for each volume. Calls wait for as long as the store is away.
// Errors     Errc::no_entry: there is no such volume. Errc::not_permitted: the directory is
//            somebody else's. Otherwise those of csi/directory.h.
#pragma once

#include <cstdint>
#include <string>

#include "programs/csi/arguments.h"
#include "programs/csi/directory.h"

namespace plumeria::csi {

class Volumes {
 public:
  explicit Volumes(std::string root) : root_(std::move(root)) {}

  const std::string& root() const { return root_; }
  // Whether the store is mounted, and its daemon listens.
  bool is_ready() const;
  // Both return the capacity in bytes, and never reduce it. create() of a volume that exists
  // changes nothing, and fails with Errc::exist if its capacity is outside `range`. expand() fails
  // with Errc::range if the capacity is above `range` already.
  Result<std::int64_t> create(const VolumeId& id, CapacityRange range) const;
  Result<std::int64_t> expand(const VolumeId& id, CapacityRange range) const;
  // Moves the volume into the trash, even one that is half made. It succeeds if there is none.
  Status remove(const VolumeId& id) const;

  // Follows no symbolic link. Errc::invalid: something else is mounted on the way.
  Result<Directory> open_data(const VolumePath& volume) const;
  Result<Directory> open_trash() const;
  // Opens an entry of the trash. Errc::no_entry unless remove() has put it there.
  static Result<Directory> open_deleted(const Directory& trash, const std::string& name);

 private:
  Result<Directory> open_volume(const VolumeId& id) const;

  const std::string root_;
};

}  // namespace plumeria::csi
