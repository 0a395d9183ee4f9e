#include "file_system/backup/unreadable_files.h"

#include <absl/strings/str_cat.h>

#include <algorithm>

#include "file_system/fsck/scan/check.h"
#include "runtime/base/log/log.h"
#include "runtime/base/number.h"

namespace plumeria::backup {

Task<Result<Unreadable>> find_unreadable(World world, Image& image) {
  Unreadable found;
  if (image.failures().empty()) co_return found;
  found.has_metadata = std::ranges::any_of(image.failures(), [](const auto& failure) {
    return !format::holds_file_data(raw(failure.first.segment));
  });
  fsck::Options options;
  options.snapshot = image.id();
  options.scrub.emplace().reads_data = false;
  options.known_failures = image.failures();
  CO_TRY(const fsck::Report report, co_await fsck::run(world, image.disk(), options));
  for (const auto& [inode, file] : report.unreadable) {
    if (!file.ranges.empty()) found.files.emplace(inode, file.path);
  }
  co_return found;
}

Error report_unreadable(const Unreadable& unreadable, const Image& image) {
  for (const auto& [inode, path] : unreadable.files) {
    log_warning(absl::StrCat("unreadable: inode ", inode, " (", path, ")"));
  }
  const std::size_t count = unreadable.files.size();
  std::string what = unreadable.has_metadata ? "metadata" : "";
  if (count > 0) {
    absl::StrAppend(&what, what.empty() ? "" : " and ", count, count == 1 ? " file" : " files");
  }
  return fail_because(Errc::corrupt,
                      absl::StrCat("the snapshot has ", what, " that cannot be read (",
                                   image.failures().begin()->second, "); see `plumeria scrub`; ",
                                   "only with --force is such a stream complete"))
      .error();
}

}  // namespace plumeria::backup
