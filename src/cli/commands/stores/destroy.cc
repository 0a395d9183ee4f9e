// plumeria destroy rados://POOL/NAME
#include <absl/strings/ascii.h>
#include <absl/strings/str_cat.h>

#include <cstdio>
#include <memory>

#include "access/pool/ceph_access.h"
#include "access/pool/open_pool.h"
#include "access/runtime.h"
#include "cli/command.h"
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
  return fail_because(
      Errc::interrupted,
      arguments.store + " stays (the answer was not yes; --yes skips the question)");
}

// The claim makes sure that nobody has begun to use the store since it was observed, and fences the
// leases of mounts that have died or are paused. Whoever takes the store over fences the claim.
Task<Status> claim_and_begin_removal(World world, PoolStore& store, fsck::StoreUse use) {
  fsck::StoreClaim claim(world, store.disk());
  const Status taken = co_await claim.take(std::move(use), os::process_label("destroy"));
  co_await claim.stop_beating();
  CO_TRY_STATUS(taken);
  const Status begun = co_await store.disk().begin_removal(claim.lease());
  if (begun || begun.error().code != Errc::fenced) co_return begun;
  co_return fail(Errc::in_use, store.url() + " (somebody has just begun to use it)");
}

// Asks the user, and makes the store unusable unless it is so already.
Status begin_removal(const DestroyArguments& arguments, Runtime& runtime, PoolStore& store) {
  os::RealExecutor& executor = runtime.executor;
  const std::string damaged = absl::StrCat("the damaged store ", store.url());
  const Status opened = executor.run_until_done(store.open_disk());
  if (!opened) {
    if (opened.error().code == Errc::corrupt) return confirm(arguments, damaged);
    if (opened.error().what.find(disk::partly_removed_mark) == std::string::npos) return opened;
    return confirm(arguments, "what an interrupted removal has left of " + store.url());
  }
  Result<fsck::StoreUse> use = executor.run_until_done(store.observe_unused());
  if (!use) {
    // No lease is renewed while the view is damaged.
    if (use.error().code != Errc::corrupt) return fail(use.error());
    TRY_STATUS(confirm(arguments, damaged));
    return executor.run_until_done(store.disk().begin_removal(lock::LeaseNumber::none));
  }
  TRY_STATUS(confirm(arguments, store.url() + " with all its files and snapshots"));
  return executor.run_until_done(claim_and_begin_removal(runtime.world(), store, *std::move(use)));
}

Status destroy(const DestroyArguments& arguments, const std::string& url) {
  Runtime runtime;
  PoolStore store(runtime, url, ceph_options().timeout);
  TRY_STATUS(begin_removal(arguments, runtime, store));
  return runtime.executor.run_until_done(store.finish_removal());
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
