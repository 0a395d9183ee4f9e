// What the status of a node's daemon means for one volume. Nothing here does I/O.
//
// Each function returns a *problem*, which is a message for the pod's owner, or empty if the volume
// is healthy. A problem names no file, because Kubernetes shows it to the whole namespace.
#pragma once

#include <string>

#include "programs/admin/status.h"

namespace plumeria::csi {

// What keeps the daemon from serving any volume.
std::string problem_of_daemon(const admin::StatusReport& status);
// Whether an open file that has lost changes or locks lies in the volume, or may lie in it. `shown`
// is the volume's directory as the mount table has it (fuse::MountEntry::root).
std::string problem_of_lost_files(const admin::StatusReport& status, const std::string& shown);

}  // namespace plumeria::csi
