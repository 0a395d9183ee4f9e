// plumeria fsck [--repair | --snapshot NAME] STORE
#include <absl/strings/str_cat.h>

#include <cstdio>
#include <cstdlib>

#include "file_system/fsck/repair/repair.h"
#include "file_system/fsck/scan/check.h"
#include "node/mount/snapshot.h"
#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"
#include "programs/cli/output/check_report.h"
#include "runtime/base/number.h"
#include "runtime/base/visible.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::cli {
namespace {

struct FsckArguments {
  std::string store, snapshot;
  std::size_t findings_max = 200;
  bool repair = false;
};

std::string summary(const fsck::Report& report) {
  return absl::StrCat(report.files, " files, ", report.directories, " directories, ",
                      report.symlinks, " symbolic links, ", report.others, " others; ",
                      report.orphans, " deleted but not reclaimed; ", report.logs,
                      " logs with records, which change ", report.replayed_blocks, " blocks");
}

std::string verdict(const fsck::Report& report) {
  if (report.problem_count > 0) return absl::StrCat(report.problem_count, " damaged");
  return report.is_clean() ? "clean" : absl::StrCat(report.unreadable.size(), " unreadable");
}

Exit exit_for(const fsck::Report& report) {
  if (report.problem_count > 0) return Exit::damaged;
  return report.is_clean() ? Exit::ok : Exit::missing;
}

void put_check(json::Coder to, const fsck::Report& report) {
  to.put("clean", report.is_clean());
  to.put("damaged", report.problem_count);
  to.put("unreadable", report.unreadable.size());
  to.put("unused", report.leak_count);
  to.put("notices_missing_data", true);  // No key is ever taken out of the JSON.
  to.put("files", report.files);
  to.put("directories", report.directories);
  to.put("symlinks", report.symlinks);
  to.put("others", report.others);
  to.put("orphans", report.orphans);
  to.put("logs", report.logs);
  to.put("replayed_blocks", report.replayed_blocks);
  put_findings(to.member("findings"), report);
  to.member("findings").put("unused", report.leaks);
}

// Text is printed as the work goes on. JSON is printed at the end, and only if there is a verdict.
class Fsck {
 public:
  Fsck(const FsckArguments& arguments, access::Store& store, const Invocation& invocation)
      : arguments_(arguments), store_(store), invocation_(invocation) {
    end_at_signal();
  }

  Result<Exit> check() {
    TRY(open_, store_.open(runtime_, access::Purpose::read));
    TRY(const fsck::Report report, close_after(check_while_unused()));
    show(absl::StrCat(visible(store_.name()), ": ", verdict(report), "\n"), &report);
    return exit_for(report);
  }

  // The store may be in use meanwhile.
  Result<Exit> check_snapshot(const std::string& name) {
    TRY(open_, store_.open(runtime_, access::Purpose::read_snapshots));
    TRY(const disk::Snapshot snapshot, runtime_.run(mount::find_snapshot(open_->disk(), name)));
    TRY(const fsck::Report report, close_after(check_and_print(snapshot.id)));
    show(absl::StrCat("snapshot ", name, " of ", visible(store_.name()), ": ", verdict(report),
                      "\n"),
         &report);
    return exit_for(report);
  }

  Result<Exit> repair() {
    // Line buffering gets each line out before the change that it describes is written, even into a
    // pipe, and even if the process is killed.
    std::setvbuf(stdout, nullptr, _IOLBF, BUFSIZ);
    TRY(const fsck::RepairReport repaired, open_and_repair());
    // A mount that has waited for the repair may begin at once. What a check finds then means
    // nothing.
    if (open_->is_shared()) end_at_signal();
    const Status unused = open_->check_unused();
    const auto after = close_after(unused ? check_while_unused() : fail(unused.error()));
    if (!after && after.error().code == Errc::in_use) {
      complain(store_.name() +
               " is repaired and already in use again, so it was not checked once more");
      show("", nullptr, &repaired);
      return repaired.has_changed() ? Exit::repaired : Exit::ok;
    }
    TRY_STATUS(after);
    show(
        absl::StrCat(repaired.repairs, " repaired, ", repaired.losses, " lost, ", repaired.found,
                     " put into lost+found\n", visible(store_.name()), ": ", verdict(*after), "\n"),
        &*after, &repaired);
    return after->is_clean() && repaired.has_changed() ? Exit::repaired : exit_for(*after);
  }

 private:
  // Prints the last lines of the text, or all of the JSON. A step that has not run is null.
  void show(const std::string& text, const fsck::Report* checked,
            const fsck::RepairReport* repaired = nullptr) const {
    invocation_.show(text, [&](json::Coder to) {
      to.put("store", store_.name());
      if (!arguments_.snapshot.empty()) to.put("snapshot", arguments_.snapshot);
      if (checked != nullptr) put_check(to, *checked);
      if (!half_damaged_.empty()) to.member("findings").put("torn", half_damaged_);
      if (repaired == nullptr) return;
      const json::Coder repair = to.member("repair");
      repair.put("repaired", repaired->repairs);
      repair.put("lost", repaired->losses);
      repair.put("found", repaired->found);
      repair.put("actions", actions_);
    });
  }

  // For as long as nothing is changed, the command may end at any point.
  void end_at_signal() {
    runtime_.on_signal([this](int) {
      progress_.clear();
      std::fflush(stdout);
      complain("stopped");
      std::_Exit(raw(Exit::failed));
    });
  }

  Result<fsck::Report> check_and_print(disk::SnapshotId snapshot = {}) {
    fsck::Options options;
    options.snapshot = snapshot;
    options.findings_max = arguments_.findings_max;
    options.observer = &progress_;
    auto report = runtime_.run(fsck::run(runtime_.world(), open_->disk(), options));
    progress_.clear();
    if (!report) return report;
    if (arguments_.snapshot.empty()) half_damaged_ = open_->half_damaged();
    if (invocation_.wants_json) return report;
    if (!half_damaged_.empty()) {
      std::printf("torn or damaged: %s: one of its two values; the other one serves\n",
                  visible(half_damaged_).c_str());
    }
    print(findings_text("damaged", report->problems, report->problem_count));
    print(unreadable_text(*report));
    print(findings_text("unused", report->leaks, report->leak_count));
    std::printf("%s\n", summary(*report).c_str());
    return report;
  }

  Result<fsck::Report> check_while_unused() {
    Result<fsck::Report> report = check_and_print();
    TRY_STATUS(open_->check_unused());
    return report;
  }

  Result<fsck::Report> close_after(Result<fsck::Report> report) {
    TRY_STATUS(runtime_.run(open_->close(/*has_failed=*/!report)));
    return report;
  }

  // A second run would not repeat the line, so it goes to standard error if standard output fails.
  // With --json it always does, because a repair that is interrupted prints no JSON.
  void tell_of_repair(std::string_view line) {
    progress_.clear();
    if (invocation_.wants_json) {
      actions_.emplace_back(line);
    } else {
      print(visible(line) + "\n");
    }
    if (invocation_.wants_json || std::ferror(stdout) != 0) complain(line);
  }

  Result<fsck::RepairReport> open_and_repair() {
    std::uint64_t losses = 0, repairs = 0;
    const auto salvage = [&](stores::Salvaged outcome, std::string_view what) {
      const bool is_lost = outcome == stores::Salvaged::lost;
      ++(is_lost ? losses : repairs);
      tell_of_repair((is_lost ? "lost: " : "repaired: ") + std::string(what));
    };
    TRY(open_, store_.open(runtime_, access::Purpose::repair, {.salvage = salvage}));
    runtime_.on_signal([this](int signal) {
      progress_.end();
      if (open_->is_shared()) runtime_.end_soon(signal);  // The current write may never finish.
    });
    fsck::RepairOptions options;
    options.observer = &progress_;
    options.is_shared = open_->is_shared();
    options.uid = os::user_id();
    options.gid = os::group_id();
    options.tell = [this](std::string_view line) { tell_of_repair(line); };
    auto repaired = runtime_.run(fsck::repair(runtime_.world(), open_->disk(), std::move(options)));
    progress_.clear();
    if (!repaired) return give_up(repaired.error());
    repaired->losses += losses;
    repaired->repairs += repairs;
    return repaired;
  }

  std::unexpected<Error> give_up(const Error& error) {
    (void)runtime_.run(open_->close(/*has_failed=*/true));
    if (error.code == Errc::in_use) return fail(open_->named(error));
    if (error.code != Errc::interrupted) return fail(access::beyond_repair(error, store_.name()));
    return fail_because(error.code,
                        "stopped; what was repaired so far is in the store, which can only be "
                        "mounted safely when this has come to its end: plumeria fsck --repair " +
                            store_.name());
  }

  const FsckArguments& arguments_;
  access::Store& store_;
  const Invocation& invocation_;
  std::string half_damaged_;          // see access::OpenStore::half_damaged()
  std::vector<std::string> actions_;  // the lines of a repair, for --json
  access::Runtime runtime_;
  CheckProgress progress_{runtime_.executor};
  std::unique_ptr<access::OpenStore> open_;
};

Result<Exit> run_fsck(FsckArguments& arguments, Invocation& invocation) {
  if (!arguments.snapshot.empty()) {
    TRY(const auto store, invocation.store(arguments.store, access::Naming::mount));
    return Fsck(arguments, *store, invocation).check_snapshot(arguments.snapshot);
  }
  TRY(const auto store, invocation.store(arguments.store, access::Naming::store));
  if (access::is_mount_for_store(store->name())) {
    return fail(Errc::invalid,
                store->name() +
                    " is a mount, not the directory of a store: name that, after "
                    "unmounting, or check it as it is used with --snapshot or `plumeria scrub`");
  }
  Fsck command(arguments, *store, invocation);
  return arguments.repair ? command.repair() : command.check();
}

}  // namespace

void add_fsck(Command parent) {
  Command command = parent.add(
      "fsck", "Check a store that nobody uses, exit code 4 if it is damaged; or repair it",
      "Every finding is one line: \"damaged: …\" names the block or inode; \"unused: …\" is space\n"
      "that belongs to nobody, which a crash may leave and which does no harm; \"torn or damaged: "
      "…\"\n"
      "is a value of which there is another one. Logs that were not replayed are taken into "
      "account.\n"
      "\"unreadable: …\" names a file whose data are missing; replace it from a backup.\n"
      "With --repair: \"repaired: …\" was put right, \"lost: …\" is missing now. Exit code 6 if "
      "anything\n"
      "was changed and the store is whole again. Copy the store first: what is lost is gone.\n"
      "  plumeria fsck /srv/store\n"
      "  cp -a --sparse=always /srv/store /srv/store.before\n"
      "  plumeria fsck --repair /srv/store\n");
  auto& arguments = command.runs(run_fsck);
  command.argument("STORE", arguments.store, "the directory that mkfs made, or rados://POOL/NAME");
  const Option repair =
      command.flag("--repair", arguments.repair,
                   "make it a store that can be mounted, without what cannot be read");
  command
      .option("--snapshot", "NAME", arguments.snapshot,
              "check this snapshot instead, while the store may be in use: STORE can be its "
              "mount point or HOST[:PORT] as well (not with --repair)")
      .excludes(repair)
      .not_empty();
  command
      .option("--findings", "NUMBER", arguments.findings_max,
              "how many lines of each kind to print")
      .shows_default();
  add_json_flag(command);
  add_access_options(command);
}

}  // namespace plumeria::cli
