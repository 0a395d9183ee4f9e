#include "programs/cli/output/byte_meter.h"

#include <absl/strings/str_format.h>

#include <algorithm>
#include <chrono>
#include <cstdio>

#include "programs/cli/output/short_bytes.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::cli {
namespace {

constexpr Duration meter_interval = 250ms;

}  // namespace

ByteMeter::ByteMeter(const Clock& clock, std::string what)
    : clock_(clock),
      what_(std::move(what)),
      is_shown_(os::is_terminal(stderr)),
      begun_(clock.now()) {}

void ByteMeter::show(std::uint64_t bytes) {
  bytes_ = bytes;
  if (!is_shown_ || clock_.now() < next_) return;
  next_ = clock_.now() + meter_interval;
  is_on_screen_ = true;
  print();
}

void ByteMeter::count_answer() {
  if (bytes_ > 0) return;
  ++answers_;
  begun_ = clock_.now();
  show(0);
}

void ByteMeter::finish() {
  if (!std::exchange(is_on_screen_, false)) return;
  print();
  std::fputs("\n", stderr);
}

void ByteMeter::print() const {
  if (bytes_ == 0 && answers_ > 0) {
    std::fputs(
        absl::StrFormat("\r%s: examining the store, %d reads\033[K", what_, answers_).c_str(),
        stderr);
    return;
  }
  const std::chrono::duration<double> taken = std::max<Duration>(clock_.now() - begun_, 1ms);
  const auto rate = static_cast<double>(bytes_) / taken.count();
  std::fprintf(stderr, "\r%s: %s, %s/s\033[K", what_.c_str(),
               short_bytes(static_cast<double>(bytes_)).c_str(), short_bytes(rate).c_str());
}

}  // namespace plumeria::cli
