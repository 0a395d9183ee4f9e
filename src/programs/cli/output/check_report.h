// What `plumeria fsck` and `plumeria scrub` print: their progress and their findings.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "file_system/fsck/scan/check.h"
#include "file_system/fsck/scan/observer.h"
#include "programs/cli/output/progress_line.h"
#include "runtime/base/world.h"
#include "runtime/json/json.h"

namespace plumeria::cli {

// Shows progress on a terminal, in one line that is overwritten and erased before other output.
// Borrows the clock.
class CheckProgress final : public fsck::Observer {
 public:
  explicit CheckProgress(const Clock& clock) : clock_(clock), line_(clock) {}

  void progress(std::string_view phase, std::uint64_t done) override;
  void data_progress(std::uint64_t done, std::uint64_t total) override;
  bool wants_end() override { return wants_end_; }
  void end() { wants_end_ = true; }
  void clear() { line_.erase(); }

 private:
  const Clock& clock_;
  ProgressLine line_;
  std::optional<TimePoint> data_begun_;
  std::uint64_t done_at_first_ = 0;  // bytes, by `data_begun_`
  bool wants_end_ = false;
};

// A line "KIND: …" for each finding, and one for those that were only counted.
std::string findings_text(const char* kind, const std::vector<std::string>& findings,
                          std::uint64_t count);
// A line "unreadable: …" for each such file, and a note if the store cannot notice missing data.
std::string unreadable_text(const fsck::Report& report);
// Writes an object with the lists "damaged" and "unreadable".
void put_findings(json::Coder to, const fsck::Report& report);

}  // namespace plumeria::cli
