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

Exit print_verdict(const fsck::Report& report, const std::string& what) {
  print(absl::StrCat(what, ": ", verdict(report), "\n"));
  if (report.problem_count > 0) return Exit::damaged;
  return report.is_clean() ? Exit::ok : Exit::missing;
}

class Fsck {
 public:
  Fsck(const FsckArguments& arguments, access::Store& store)
      : arguments_(arguments), store_(store) {
    end_at_signal();
  }

  Result<Exit> check() {
    TRY(open_, store_.open(runtime_, access::Purpose::read));
    TRY(const fsck::Report report, close_after(check_while_unused()));
    return print_verdict(report, store_.name());
  }

  // The store may be in use meanwhile.
  Result<Exit> check_snapshot(const std::string& name) {
    TRY(open_, store_.open(runtime_, access::Purpose::read_snapshots));
    TRY(const disk::Snapshot snapshot, runtime_.run(mount::find_snapshot(open_->disk(), name)));
    TRY(const fsck::Report report, close_after(check_and_print(snapshot.id)));
    return print_verdict(report, absl::StrCat("snapshot ", name, " of ", store_.name()));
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
      return repaired.has_changed() ? Exit::repaired : Exit::ok;
    }
    TRY_STATUS(after);
    print(absl::StrCat(repaired.repairs, " repaired, ", repaired.losses, " lost, ", repaired.found,
                       " put into lost+found\n"));
    const Exit exit = print_verdict(*after, store_.name());
    return after->is_clean() && repaired.has_changed() ? Exit::repaired : exit;
  }

 private:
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
    const std::string half_damaged = arguments_.snapshot.empty() ? open_->half_damaged() : "";
    if (!half_damaged.empty()) {
      std::printf("torn or damaged: %s: one of its two values; the other one serves\n",
                  half_damaged.c_str());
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
  void tell_of_repair(std::string_view line) {
    progress_.clear();
    print(std::string(line) + "\n");
    if (std::ferror(stdout) != 0) complain(line);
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

  tl::unexpected<Error> give_up(const Error& error) {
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
  access::Runtime runtime_;
  CheckProgress progress_{runtime_.executor};
  std::unique_ptr<access::OpenStore> open_;
};

Result<Exit> run_fsck(FsckArguments& arguments, Invocation& invocation) {
  if (!arguments.snapshot.empty()) {
    TRY(const auto store, invocation.store(arguments.store, access::Naming::mount));
    return Fsck(arguments, *store).check_snapshot(arguments.snapshot);
  }
  TRY(const auto store, invocation.store(arguments.store, access::Naming::store));
  if (access::is_mount_for_store(store->name())) {
    return fail(Errc::invalid,
                store->name() +
                    " is a mount, not the directory of a store: name that, after "
                    "unmounting, or check it as it is used with --snapshot or `plumeria scrub`");
  }
  Fsck command(arguments, *store);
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
              "mount point or HOST[:PORT] as well")
      .excludes(repair)
      .not_empty();
  command
      .option("--findings", "NUMBER", arguments.findings_max,
              "how many lines of each kind to print")
      .shows_default();
  add_access_options(command);
}

}  // namespace plumeria::cli
