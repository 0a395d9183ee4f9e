#include "node/mount/losses/lost_paths.h"

#include <absl/strings/str_cat.h>

#include <utility>

#include "runtime/base/log/log.h"
#include "runtime/base/number.h"
#include "runtime/base/visible.h"

namespace plumeria::mount {

void LostPaths::report(fs::InodeNumber inode, const std::string& why) {
  std::string path = kernel_.path_of(inode);
  const std::string number = path.starts_with('/') ? absl::StrCat(" (inode ", raw(inode), ")") : "";
  tell(std::move(path), absl::StrCat(number, " lost changes: ", why), {});
}

void LostPaths::report(std::string path, const std::string& why, std::optional<std::uint32_t> uid,
                       const std::string& saved_as) {
  const std::string copy = saved_as.empty() ? "" : absl::StrCat(" (saved as ", saved_as, ")");
  tell(std::move(path), absl::StrCat(" lost changes: ", why, copy), uid, copy);
}

void LostPaths::tell(std::string path, const std::string& text, std::optional<std::uint32_t> uid,
                     const std::string& copy) {
  const std::string shown = kernel_.path_below(label_, path), line = shown + text;
  if (unacknowledged_ != nullptr) unacknowledged_->name(visible(shown + copy), uid);
  if (line == std::exchange(last_line_, line)) return;
  log_error(line);
  std::erase(last_, path);
  if (last_.size() == kept_max) last_.erase(last_.begin());
  last_.push_back(std::move(path));
}

}  // namespace plumeria::mount
