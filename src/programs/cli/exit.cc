#include "programs/cli/exit.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_replace.h>

#include <cstdio>
#include <ranges>

#include "node/mount/losses/unacknowledged_losses.h"
#include "runtime/base/visible.h"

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
  std::fprintf(stderr, "plumeria: %s\n", visible(text).c_str());
}

Exit complain(const Error& error) {
  complain(error.message());
  return exit_of(error);
}

Exit complain_of_losses(const Error& error) {
  if (error.code != Errc::io) return complain(error);
  constexpr std::string_view heading = mount::UnacknowledgedLosses::list_heading;
  const std::string text = error.message();
  const std::size_t found = text.find(std::string(heading) + "\n");
  const std::size_t end = found == std::string::npos ? text.size() : found + heading.size();
  complain(text.substr(0, end));
  for (const auto line : text.substr(end) | std::views::split('\n') | std::views::drop(1)) {
    const std::string once = absl::StrReplaceAll(visible(std::string_view(line)), {{"\\\\", "\\"}});
    std::fprintf(stderr, "%s\n", once.c_str());
  }
  return exit_of(error);
}

Exit wrong_usage(const std::string& text, const std::string& called) {
  complain(text);
  complain(absl::StrCat("see ", called, " --help"));
  return Exit::usage;
}

}  // namespace plumeria::cli
