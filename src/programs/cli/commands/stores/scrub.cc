// plumeria scrub STORE
#include "programs/access/scrub.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>
#include <absl/strings/str_join.h>

#include <chrono>

#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"
#include "programs/cli/output/check_report.h"
#include "programs/cli/output/short_bytes.h"
#include "runtime/base/visible.h"

namespace plumeria::cli {
namespace {

struct ScrubArguments {
  std::string store;
  std::uint64_t rate = 0;
  bool data = false, restart = false;
  Duration timeout = 60s;
};

std::string scrub_text(const access::ScrubOutcome& outcome, const std::string& store) {
  const fsck::Report& report = outcome.report;
  const admin::ScrubResult& result = outcome.result;
  const std::string text =
      findings_text("damaged", report.problems, report.problem_count) + unreadable_text(report);
  const std::string data = result.bytes
                               ? short_bytes(static_cast<double>(*result.bytes)) + " of data read"
                               : "their data are left to Ceph's deep scrub, or to --data";
  return absl::StrFormat("%s%d files checked in %.1f s; %s\n%s: %s\n", text, result.files,
                         std::chrono::duration<double>(result.duration).count(), data,
                         visible(store), result.verdict());
}

Result<Exit> run_scrub(ScrubArguments& arguments, Invocation& invocation) {
  invocation.context.set_timeout(arguments.timeout);
  TRY(const auto store, invocation.store(arguments.store, access::Naming::mount));
  const fsck::ScrubOptions wanted{.reads_data = arguments.data || !store->traits().scrubs_its_data,
                                  .rate = arguments.rate};
  const os::RealExecutor clock;
  CheckProgress progress(clock);
  TRY(const auto outcome,
      access::scrub(*store, {.observer = &progress, .scrub = wanted}, arguments.restart));
  progress.clear();
  invocation.show(scrub_text(outcome, store->name()), [&outcome](json::Coder to) {
    to.put(outcome.result);
    put_findings(to.member("findings"), outcome.report);
  });
  if (!outcome.recorded) {
    complain("warning: the store's status will not show this result: " +
             outcome.recorded.error().message());
  }
  const Exit exit =
      outcome.snapshot_deleted ? Exit::ok : complain(outcome.snapshot_deleted.error());
  return outcome.report.is_clean() ? exit : Exit::damaged;
}

}  // namespace

void add_scrub(Command parent) {
  Command command = parent.add(
      "scrub", "Check a store while it is in use, and name each file that cannot be read",
      "It makes a snapshot, checks that as fsck does, reads every file, and deletes the snapshot.\n"
      "It repairs nothing. `plumeria status` and the metrics show the last result.\n"
      "A scrub that was stopped is continued by the next one.\n"
      "  plumeria scrub /mnt --rate 100M\n"
      "  plumeria scrub rados://plumeria/home --data\n");
  auto& arguments = command.runs(run_scrub);
  add_any_store(command, "STORE", arguments.store);
  command.option("--rate", "SIZE", arguments.rate, "read at most so many bytes a second, e.g. 100M")
      .convert(size_between(1024, std::uint64_t{1} << 40, 1));
  command.flag("--data", arguments.data,
               "read the data of files on a pool too, although Ceph's deep scrub does that");
  command.flag("--restart", arguments.restart,
               "begin at the first file, even if the last scrub was stopped further on");
  command
      .option("--timeout", "DURATION", arguments.timeout,
              "how long to wait until a server or Ceph can be reached")
      .convert(seconds_between(0.1, 86400))
      .shows_default();
  add_json_flag(command);
  add_access_options(command);
}

}  // namespace plumeria::cli
