// Writes the repair report: one line for each thing that was changed or lost.
#pragma once

#include <absl/functional/any_invocable.h>
#include <absl/strings/str_cat.h>

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

namespace plumeria::fsck {

class ReportWriter {
 public:
  // Receives each line, without a newline. If it is empty, the lines are only counted.
  using Tell = absl::AnyInvocable<void(std::string_view)>;
  explicit ReportWriter(Tell tell) : tell_(std::move(tell)) {}

  // Reports a correction by which no user loses anything.
  void repaired(const std::string& what) {
    ++repairs_;
    if (tell_) tell_(absl::StrCat("repaired: ", what));
  }
  // Reports that a user has lost a file, a name or data.
  void lost(const std::string& what) {
    ++losses_;
    if (tell_) tell_(absl::StrCat("lost: ", what));
  }
  std::uint64_t repairs() const { return repairs_; }
  std::uint64_t losses() const { return losses_; }

 private:
  Tell tell_;
  std::uint64_t repairs_ = 0, losses_ = 0;
};

}  // namespace plumeria::fsck
