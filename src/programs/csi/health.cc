#include "programs/csi/health.h"

#include <absl/strings/str_cat.h>

#include "node/fuse/mounting/outer_root.h"

namespace plumeria::csi {

std::string problem_of_daemon(const admin::StatusReport& status) {
  if (status.outage) return status.outage->text;
  const std::string lease = status.mount ? admin::lease_state(*status.mount) : "live";
  return lease == "live" ? "" : "the lease of the node's daemon is " + lease;
}

std::string problem_of_lost_files(const admin::StatusReport& status, const std::string& shown) {
  if (!status.mount) return "";
  const std::string inner_root = absl::StrCat("/", fuse::inner_root_name);
  const std::size_t skipped = shown.starts_with(inner_root + "/") ? inner_root.size() : 0;
  const std::string in_store = absl::StrCat(status.subdirectory, shown.substr(skipped), "/");
  // The list is bounded.
  bool is_unsure = status.mount->lost_files > status.mount->lost_open_paths.size();
  for (const std::string& path : status.mount->lost_open_paths) {
    if ((path + "/").starts_with(in_store)) {
      return "an open file has lost changes or locks, and fails until it is closed; restart the "
             "pod";
    }
    if (!path.starts_with('/')) is_unsure = true;  // The daemon does not know where it is.
  }
  if (!is_unsure) return "";
  return "open files of this node have lost changes or locks, perhaps in this volume";
}

}  // namespace plumeria::csi
