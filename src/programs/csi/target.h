// A path of this node at which one volume is published for one pod, by a bind mount.
//
// Invariant  The mount table is the only state, and a mount appears there with all its flags. So a
//            call may be killed anywhere, and then repeated.
// Crashes    If the daemon of the mount has died, a new bind mount is stacked on the dead one and
//            *covers* it, for containers that start later. The dead one is not removed first,
//            because a container that started just then would write to the node's own disk. It
//            also stays as the record that older containers are still cut off.
// Ownership  Borrows the volumes, and the call that it serves.
// Threads    That of the call. Only mounting waits for a store that is away. It changes the node by
//            Call::commit(), and so changes nothing once the call has become obsolete.
// Errors     Errc::invalid: the path is not absolute and normalized, leads through a symbolic link,
//            or lies in a Plumeria mount. Errc::exist, in_use: something else is there. Otherwise
//            those of csi/volumes.h and csi/call.h.
#pragma once

#include <sys/statvfs.h>

#include <optional>
#include <string>

#include "node/fuse/mounting/mount_table.h"
#include "programs/csi/call.h"
#include "programs/csi/volumes.h"

namespace plumeria::csi {

class Target {
 public:
  struct Condition {
    struct statvfs usage{};  // all zeros if it is not known
    std::string problem;     // empty if the volume is healthy
    bool is_usable = false;  // whether the pod's other files work in spite of the problem
  };

  Target(const Volumes& volumes, const Call& call, VolumePath volume, std::string path)
      : volumes_(volumes), call_(call), volume_(std::move(volume)), path_(std::move(path)) {}

  // Makes the directory, whose parent must exist, and mounts the volume there. If it is published
  // there already, the call succeeds, or fails with Errc::exist if the options do not match.
  Status publish(const PublishOptions& options) const;
  // Removes the mounts and the directory, if there are any. It needs no daemon. The call must be of
  // the kind `unpublish`.
  Status unpublish() const;
  // Returns the volume's usage and health, and covers the mount if it is dead. Errc::no_entry: the
  // volume is not published here.
  Result<Condition> examine() const;
  // Like examine(), but a volume that is not published here is judged by the node's daemon alone.
  // Errc::no_entry: the volume does not exist.
  Result<Condition> health() const;

 private:
  Status check_path() const;
  // The topmost mount at the path, if it shows this volume, or may do so.
  std::optional<fuse::MountEntry> find() const;
  bool is_in_its_place(const fuse::MountEntry& entry) const;
  Status cover_if_dead(const fuse::MountEntry& entry) const;

  const Volumes& volumes_;
  const Call& call_;
  const VolumePath volume_;
  const std::string path_;
};

}  // namespace plumeria::csi
