#include "programs/cli/output/byte_meter.h"

#include <absl/strings/str_format.h>

#include <algorithm>
#include <chrono>

#include "programs/cli/output/short_bytes.h"

namespace plumeria::cli {

ByteMeter::ByteMeter(const Clock& clock, std::string what)
    : clock_(clock), what_(std::move(what)), line_(clock), begun_(clock.now()) {}

void ByteMeter::show(std::uint64_t bytes) {
  bytes_ = bytes;
  if (line_.is_due()) line_.show(text());
}

void ByteMeter::count_answer() {
  if (bytes_ > 0) return;
  ++answers_;
  begun_ = clock_.now();
  show(0);
}

std::string ByteMeter::text() const {
  if (bytes_ == 0 && answers_ > 0) {
    return absl::StrFormat("%s: examining the store, %d reads", what_, answers_);
  }
  const std::chrono::duration<double> taken = std::max<Duration>(clock_.now() - begun_, 1ms);
  const auto bytes = static_cast<double>(bytes_);
  return absl::StrFormat("%s: %s, %s/s", what_, short_bytes(bytes),
                         short_bytes(bytes / taken.count()));
}

}  // namespace plumeria::cli
