#include "programs/cli/exit.h"

#include <absl/strings/str_cat.h>

#include <cstdio>

namespace plumeria::cli {

static_assert(static_cast<int>(Exit::failed) == EXIT_FAILURE);  // what os::Daemon exits with

Exit exit_of(const Error& error) {
  switch (error.code) {
    case Errc::in_use:
    case Errc::busy:
      return Exit::in_use;
    case Errc::corrupt:
    case Errc::not_a_store:
    case Errc::version:
      return Exit::damaged;
    case Errc::unavailable:
      return Exit::unreachable;
    case Errc::invalid:
      return Exit::usage;
    default:
      return Exit::failed;
  }
}

std::string exit_codes() {
  return "Exit codes: 0 done; 1 failed; 2 wrong arguments; 3 in use; 4 damaged, foreign or of\n"
         "another version; 5 nobody answers; 6 repaired; 7 lease lost; 8 data are missing.";
}

void complain(std::string_view text) {
  std::fprintf(stderr, "plumeria: %.*s\n", static_cast<int>(text.size()), text.data());
}

Exit complain(const Error& error) {
  complain(error.message());
  return exit_of(error);
}

Exit wrong_usage(const std::string& text, const std::string& called) {
  complain(text);
  complain(absl::StrCat("see ", called, " --help"));
  return Exit::usage;
}

}  // namespace plumeria::cli
