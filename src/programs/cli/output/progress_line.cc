#include "programs/cli/output/progress_line.h"

#include <cstdio>
#include <utility>

#include "runtime/os/process/this_process.h"

namespace plumeria::cli {
namespace {

constexpr Duration progress_interval = 250ms;

void overwrite_line(const std::string& text, const char* end = "") {
  std::fprintf(stderr, "\r%s\033[K%s", text.c_str(), end);
}

}  // namespace

ProgressLine::ProgressLine(const Clock& clock)
    : clock_(clock), is_terminal_(os::is_terminal(stderr)) {}

void ProgressLine::show(const std::string& text) {
  if (!is_terminal_) return;
  next_ = clock_.now() + progress_interval;
  is_on_screen_ = true;
  overwrite_line(text);
}

void ProgressLine::erase() {
  if (std::exchange(is_on_screen_, false)) overwrite_line("");
}

void ProgressLine::end_with(const std::string& text) {
  if (std::exchange(is_on_screen_, false)) overwrite_line(text, "\n");
}

}  // namespace plumeria::cli
