#include "node/mount/losses/lost_paths.h"

#include <absl/strings/str_cat.h>

#include <utility>

#include "runtime/base/log/log.h"
#include "runtime/base/number.h"

namespace plumeria::mount {

void LostPaths::report(fs::InodeNumber inode, const std::string& why) {
  std::string path = kernel_.path_of(inode);
  const std::string number = path.starts_with('/') ? absl::StrCat(" (inode ", raw(inode), ")") : "";
  const std::string line =
      absl::StrCat(kernel_.path_below(label_, path), number, " lost changes: ", why);
  if (line == std::exchange(last_line_, line)) return;
  log_error(line);
  std::erase(last_, path);
  if (last_.size() == kept_max) last_.erase(last_.begin());
  last_.push_back(std::move(path));
}

}  // namespace plumeria::mount
