// plumeria destroy rados://POOL/NAME
#include <absl/strings/ascii.h>
#include <absl/strings/str_cat.h>

#include <cstdio>
#include <memory>

#include "cli/command.h"
#include "cli/pool/ceph_access.h"
#include "cli/pool/pool_store.h"
#include "cli/runtime.h"
#include "fsck/repair/store_claim.h"
#include "os/process/this_process.h"

namespace plumeria::cli {
namespace {

struct DestroyArguments {
  std::string store;
  bool yes = false;
};

Status confirm(const DestroyArguments& arguments, const std::string& what) {
  if (arguments.yes) return {};
  std::fprintf(stderr, "Remove %s for ever? [y/N] ", what.c_str());
  const std::string answer = absl::AsciiStrToLower(absl::StripAsciiWhitespace(os::read_line()));
  if (!os::is_terminal(stdin)) std::fputs("\n", stderr);
  if (answer == "y" || answer == "yes") return {};
  return fail(Errc::interrupted,
              arguments.store + " stays (the answer was not yes; --yes skips the question)");
}

// The claim makes sure that nobody has begun to use the store since it was observed, and fences the
// leases of mounts that have died or are paused.
Task<Status> claim_and_destroy(World world, PoolStore& store, fsck::StoreUse use) {
  fsck::StoreClaim claim(world, store.disk());
  const Status taken = co_await claim.take(std::move(use), os::process_label("destroy"));
  co_await claim.stop_beating();
  CO_TRY_STATUS(taken);
  co_return co_await store.destroy();
}

Status destroy(const DestroyArguments& arguments, const std::string& url) {
  Runtime runtime;
  runtime.signals.let_through();
  os::RealExecutor& executor = runtime.executor;
  PoolStore store(runtime, url, ceph_options().timeout);
  const Status opened = executor.run_until_done(store.open_disk());
  if (!opened) {
    if (opened.error().what.find(disk::partly_removed_mark) == std::string::npos) return opened;
    TRY_STATUS(confirm(arguments, absl::StrCat("what an interrupted removal has left of ", url)));
    return executor.run_until_done(store.destroy());
  }
  TRY(fsck::StoreUse use, executor.run_until_done(store.observe_unused()));
  TRY_STATUS(confirm(arguments, absl::StrCat(url, " with all its files and snapshots")));
  return executor.run_until_done(claim_and_destroy(runtime.world(), store, std::move(use)));
}

Exit run_destroy(const DestroyArguments& arguments) {
  if (!stores::is_rados_url(arguments.store)) {
    complain(arguments.store + " is not rados://POOL/NAME; rm -r removes a store in a directory");
    return Exit::usage;
  }
  const Result<Target> target = resolve(arguments.store);
  if (!target) return complain(target.error());
  const Status removed = destroy(arguments, target->text);
  if (!removed) return complain(removed.error());
  std::printf("%s is removed\n", target->text.c_str());
  return Exit::ok;
}

}  // namespace

void add_destroy(CLI::App& app, Exit& exit) {
  auto arguments = std::make_shared<DestroyArguments>();
  CLI::App* command = app.add_subcommand(
      "destroy", "Remove a store that nobody uses from its pool, with its snapshots");
  command->footer(
      "Asks first, and reads the answer from standard input. If it is interrupted, run it again.\n"
      "  plumeria destroy rados://plumeria/scratch\n" +
      exit_codes());
  command->add_option("STORE", arguments->store, "rados://POOL/NAME")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command->add_flag("-y,--yes", arguments->yes, "do not ask");
  add_ceph_options(*command);
  command->callback([arguments, &exit] { exit = run_destroy(*arguments); });
}

}  // namespace plumeria::cli
