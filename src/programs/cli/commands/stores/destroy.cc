// plumeria destroy rados://POOL/NAME
#include <absl/strings/ascii.h>

#include <cstdio>

#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"
#include "runtime/base/visible.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::cli {
namespace {

struct DestroyArguments {
  std::string store;
  bool yes = false;
};

Status confirm(const DestroyArguments& arguments, const std::string& what) {
  if (arguments.yes) return {};
  std::fprintf(stderr, "Remove %s for ever? [y/N] ", visible(what).c_str());
  const std::string answer = absl::AsciiStrToLower(absl::StripAsciiWhitespace(os::read_line()));
  if (!os::is_terminal(stdin)) std::fputs("\n", stderr);
  if (answer == "y" || answer == "yes") return {};
  return fail_because(
      Errc::interrupted,
      arguments.store + " stays (the answer was not yes; --yes skips the question)");
}

Result<Exit> run_destroy(DestroyArguments& arguments, Invocation& invocation) {
  TRY(const auto store, invocation.store(arguments.store, access::Naming::unchecked));
  TRY_STATUS(store->destroy([&](const std::string& what) { return confirm(arguments, what); }));
  return print(visible(store->name()) + " is removed\n");
}

}  // namespace

void add_destroy(Command parent) {
  Command command = parent.add(
      "destroy", "Remove a store that nobody uses from its pool, with its snapshots",
      "Asks first, and reads the answer from standard input. If it is interrupted, run it again.\n"
      "  plumeria destroy rados://plumeria/scratch\n");
  auto& arguments = command.runs(run_destroy);
  command.argument("STORE", arguments.store, "rados://POOL/NAME");
  command.flag("-y,--yes", arguments.yes, "do not ask");
  add_ceph_options(command);
}

}  // namespace plumeria::cli
