#include "runtime/base/log/limited_log.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

namespace plumeria {

void LimitedLog::line(TimePoint now, Severity severity, std::string text) {
  const auto is_exhausted = [&] { return paid_until_ > now + (burst - 1) * interval; };
  if (is_exhausted()) {
    ++left_out_;
    return;
  }
  paid_until_ = std::max(paid_until_, now) + interval;
  if (left_out_ > 0) {
    absl::StrAppend(&text, " (", std::exchange(left_out_, 0), " lines of this kind were left out)");
  } else if (is_exhausted()) {
    absl::StrAppend(&text, " (further lines of this kind are limited to one a minute)");
  }
  log_line(severity, text);
}

}  // namespace plumeria
