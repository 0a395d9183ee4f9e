#include "programs/cli/output/check_report.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>
#include <absl/strings/str_join.h>

#include <chrono>

#include "programs/cli/output/short_bytes.h"
#include "runtime/base/visible.h"

namespace plumeria::cli {
namespace {

constexpr std::uint64_t progress_bar_width = 20;

}  // namespace

void CheckProgress::progress(std::string_view phase, std::uint64_t done) {
  if (line_.is_due()) line_.show(absl::StrCat(std::string(phase), ": ", done));
}

void CheckProgress::data_progress(std::uint64_t done, std::uint64_t total) {
  if (total == 0) return;
  if (!data_begun_) {
    data_begun_ = clock_.now();
    done_at_first_ = done;
  } else if (!line_.is_due()) {
    return;
  }
  std::string bar(progress_bar_width * done / total, '#');
  bar.resize(progress_bar_width, '.');
  std::string line = absl::StrFormat("[%s] %3d%% of %s", bar, 100 * done / total,
                                     short_bytes(static_cast<double>(total)));
  if (done > done_at_first_) {
    const std::chrono::duration<double> taken = clock_.now() - *data_begun_;
    const double rate = static_cast<double>(done - done_at_first_) / taken.count();
    const auto left = static_cast<std::uint64_t>(static_cast<double>(total - done) / rate);
    absl::StrAppendFormat(&line, ", %s/s, %d:%02d:%02d left", short_bytes(rate), left / 3600,
                          left / 60 % 60, left % 60);
  }
  line_.show(line);
}

std::string findings_text(const char* kind, const std::vector<std::string>& findings,
                          std::uint64_t count) {
  std::string text;
  for (const std::string& finding : findings)
    absl::StrAppend(&text, kind, ": ", visible(finding), "\n");
  if (count > findings.size()) {
    absl::StrAppend(&text, kind, ": … and ", count - findings.size(), " more\n");
  }
  return text;
}

std::string unreadable_text(const fsck::Report& report) {
  std::string text;
  for (const auto& [inode, file] : report.unreadable) {
    const std::string ranges =
        absl::StrJoin(file.ranges, ", ", [](std::string* to, disk::Extent at) {
          absl::StrAppend(to, at.offset, "-", at.offset + at.length - 1);
        });
    absl::StrAppend(&text, "unreadable: inode ", inode, " (", visible(file.path),
                    "): ", ranges.empty() ? "" : "bytes " + ranges + ": ", visible(file.reason),
                    "\n");
  }
  return text;
}

void put_findings(json::Coder to, const fsck::Report& report) {
  to.make_object();
  to.put("damaged", report.problems);
  const std::vector files(report.unreadable.begin(), report.unreadable.end());
  to.member("unreadable").put_each(files, [](json::Coder one, const auto& entry) {
    one.put("inode", entry.first);
    one.put("path", entry.second.path);
    one.put("reason", entry.second.reason);
    one.member("ranges").put_each(entry.second.ranges, [](json::Coder range, disk::Extent extent) {
      range.put("offset", extent.offset);
      range.put("length", extent.length);
    });
  });
}

}  // namespace plumeria::cli
