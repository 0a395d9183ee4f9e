#include "runtime/base/check.h"

#include <unistd.h>

#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <stacktrace>
#include <string>

// Where this program or library is loaded. The linker defines it.
extern "C" [[gnu::visibility("hidden")]] const char __ehdr_start;

namespace plumeria {
namespace {

constexpr std::size_t stack_frames_max = 64;
constexpr unsigned stack_trace_timeout_seconds = 10;

// Each frame is printed by itself, because syslog makes one message of each write. It is noexcept
// so that nobody can catch a lack of memory, and go on after the CHECK.
void print_stack_trace() noexcept {
  // The names are read from the files of the program and its libraries. That can hang, as when this
  // daemon's own mount covers one of them, and the process must end all the same.
  std::signal(SIGALRM, SIG_DFL);
  alarm(stack_trace_timeout_seconds);
  std::fprintf(stderr, "plumeria: stack trace (loaded at %p):\n",
               static_cast<const void*>(&__ehdr_start));
  for (const std::stacktrace_entry& frame : std::stacktrace::current(1, stack_frames_max)) {
    std::fprintf(stderr, "  %s\n", std::to_string(frame).c_str());
  }
  std::fflush(stderr);
}

}  // namespace

void check_failed(const char* condition, const char* file, int line) {
  std::fprintf(stderr, "plumeria: CHECK failed at %s:%d: %s\n", file, line, condition);
  std::fflush(stderr);
  print_stack_trace();
  std::abort();
}

}  // namespace plumeria
