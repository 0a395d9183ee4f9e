// plumeria fsck [--repair | --snapshot NAME] STORE
#include <absl/strings/str_cat.h>

#include <cstdio>
#include <cstdlib>
#include <memory>

#include "access/pool/ceph_access.h"
#include "access/pool/open_pool.h"
#include "access/runtime.h"
#include "access/served/contact.h"
#include "cli/admin/snapshot_place.h"
#include "cli/command.h"
#include "cli/store.h"
#include "cli/store_reader.h"
#include "disk/restore_mark.h"
#include "fsck/repair/repair.h"
#include "fsck/scan/check.h"
#include "mount/snapshot.h"
#include "os/process/this_process.h"

namespace plumeria::cli {
namespace {

struct FsckArguments {
  std::string store, snapshot;
  std::size_t findings_max = 200;
  bool repair = false;
};

constexpr Duration progress_interval = 250ms;

// Shows progress on a terminal, in one line that is overwritten and erased before other output.
class Progress final : public fsck::Observer {
 public:
  explicit Progress(const Clock& clock) : clock_(clock), is_shown_(os::is_terminal(stderr)) {}
  ~Progress() override { clear(); }

  void progress(std::string_view phase, std::uint64_t done) override {
    if (!is_shown_ || clock_.now() < next_) return;
    next_ = clock_.now() + progress_interval;
    std::fprintf(stderr, "\r%.*s: %llu\033[K", static_cast<int>(phase.size()), phase.data(),
                 static_cast<unsigned long long>(done));
    is_on_screen_ = true;
  }
  bool wants_end() override { return wants_end_; }
  void end() { wants_end_ = true; }
  void clear() {
    if (is_on_screen_) std::fputs("\r\033[K", stderr);
    is_on_screen_ = false;
  }

 private:
  const Clock& clock_;
  const bool is_shown_;
  TimePoint next_{};
  bool is_on_screen_ = false, wants_end_ = false;
};

void print_findings(const char* kind, const std::vector<std::string>& findings,
                    std::uint64_t count) {
  for (const std::string& finding : findings) std::printf("%s: %s\n", kind, finding.c_str());
  if (count > findings.size()) {
    std::printf("%s: … and %llu more\n", kind,
                static_cast<unsigned long long>(count - findings.size()));
  }
}

std::string summary(const fsck::Report& report) {
  return absl::StrCat(report.files, " files, ", report.directories, " directories, ",
                      report.symlinks, " symbolic links, ", report.others, " others; ",
                      report.orphans, " deleted but not reclaimed; ", report.logs,
                      " logs with records, which change ", report.replayed_blocks, " blocks");
}

// Checks the disk and prints the findings.
Result<fsck::Report> check_and_print(Runtime& runtime, const FsckArguments& arguments,
                                     disk::VirtualDisk& disk, const std::string& half_damaged,
                                     Progress& progress, disk::SnapshotId snapshot = {}) {
  fsck::Options options;
  options.snapshot = snapshot;
  options.findings_max = arguments.findings_max;
  options.observer = &progress;
  auto report = runtime.executor.run_until_done(fsck::run(runtime.world(), disk, options));
  progress.clear();
  if (!report) return report;
  if (!half_damaged.empty()) {
    std::printf("torn or damaged: %s: one of its two values; the other one serves\n",
                half_damaged.c_str());
  }
  print_findings("damaged", report->problems, report->problem_count);
  print_findings("doubtful", report->doubts, report->doubt_count);
  print_findings("unused", report->leaks, report->leak_count);
  std::printf("%s\n", summary(*report).c_str());
  return report;
}

bool is_doubtful(const fsck::Report& report) {
  return report.is_clean() && report.doubt_count > 0 && !report.lacks_exemptions;
}

std::string verdict(const fsck::Report& report) {
  if (is_doubtful(report)) return absl::StrCat(report.doubt_count, " doubtful");
  return report.is_clean() ? "clean" : absl::StrCat(report.problem_count, " damaged");
}

// For as long as nothing is changed, the command may end at any point.
void end_at_signal(Runtime& runtime, Progress& progress) {
  runtime.on_signal([&progress](int) {
    progress.clear();
    std::fflush(stdout);
    complain("stopped");
    std::_Exit(static_cast<int>(Exit::failed));
  });
}

Exit print_verdict(const Result<fsck::Report>& report, const std::string& what) {
  if (!report) return complain(report.error());
  std::printf("%s: %s\n", what.c_str(), verdict(*report).c_str());
  if (is_doubtful(*report)) return Exit::doubtful;
  return report->is_clean() ? Exit::ok : Exit::damaged;
}

Exit run_check(Runtime& runtime, const FsckArguments& arguments, const Target& target) {
  Progress progress(runtime.executor);
  end_at_signal(runtime, progress);
  const auto reader = read_unused(runtime, target);
  if (!reader) return complain(reader.error());
  StoreReader& store = **reader;
  const auto report =
      check_and_print(runtime, arguments, store.disk(), store.half_damaged(), progress);
  const Status unused = runtime.executor.run_until_done(store.check_unused());
  runtime.executor.run_until_done(store.close());
  return unused ? print_verdict(report, target.text) : complain(unused.error());
}

// Checks a snapshot. The store may be in use meanwhile.
Exit run_check_of_snapshot(const FsckArguments& arguments) {
  const auto place = find_snapshot_place(arguments.store);
  if (!place) return complain(place.error());
  Runtime runtime;
  Progress progress(runtime.executor);
  end_at_signal(runtime, progress);
  const auto reader = make_reader(runtime, *place);
  if (!reader) return complain(reader.error());
  StoreReader& store = **reader;
  const Status opened =
      runtime.executor.run_until_done(store.open(ceph_options().timeout, tell_terminal));
  if (!opened) return complain(opened.error());
  const auto snapshot =
      runtime.executor.run_until_done(mount::find_snapshot(store.disk(), arguments.snapshot));
  if (!snapshot) return complain(snapshot.error());
  const auto report = check_and_print(runtime, arguments, store.disk(), /*half_damaged=*/"",
                                      progress, snapshot->id);
  runtime.executor.run_until_done(store.close());
  return print_verdict(report, absl::StrCat("snapshot ", arguments.snapshot, " of ", place->text));
}

Exit complain_of_repair(const Error& error, const std::string& path) {
  switch (error.code) {
    case Errc::interrupted:
      complain(
          absl::StrCat("stopped; what was repaired so far is in the store, which can only be "
                       "mounted safely when this has come to its end: plumeria fsck --repair ",
                       path));
      return Exit::failed;
    case Errc::corrupt:
      complain(absl::StrCat(path, ": ", error.message(),
                            ": this cannot be repaired; restore the store from a backup"));
      return Exit::damaged;
    default:
      return complain(error);
  }
}

// Prints a line of the repair report. A second run would not repeat the line, so it goes to
// standard error if standard output fails.
void tell_of_repair(std::string_view line) {
  std::printf("%.*s\n", static_cast<int>(line.size()), line.data());
  if (std::ferror(stdout) != 0) complain(std::string(line));
}

Result<fsck::RepairReport> repair_and_tell(Runtime& runtime, disk::VirtualDisk& disk,
                                           bool is_shared, Progress& progress) {
  runtime.on_signal([&runtime, &progress, is_shared](int signal) {
    progress.end();
    if (is_shared) runtime.end_soon(signal);  // The pool may never finish the current write.
  });
  fsck::RepairOptions options;
  options.observer = &progress;
  options.is_shared = is_shared;
  options.uid = os::user_id();
  options.gid = os::group_id();
  options.tell = [&progress](std::string_view line) {
    progress.clear();
    tell_of_repair(line);
  };
  auto repaired =
      runtime.executor.run_until_done(fsck::repair(runtime.world(), disk, std::move(options)));
  progress.clear();
  std::fflush(stdout);
  return repaired;
}

// `after` is the result of the check that follows the repair.
Exit print_outcome(const fsck::RepairReport& repaired, const fsck::Report& after,
                   const std::string& name) {
  const auto number = [](std::uint64_t value) { return static_cast<unsigned long long>(value); };
  std::printf("%llu repaired, %llu lost, %llu put into lost+found\n%s: %s\n",
              number(repaired.repairs), number(repaired.losses), number(repaired.found),
              name.c_str(), verdict(after).c_str());
  if (!after.is_clean()) return Exit::damaged;
  if (repaired.has_changed()) return Exit::repaired;
  return is_doubtful(after) ? Exit::doubtful : Exit::ok;
}

Exit repair_directory(Runtime& runtime, const FsckArguments& arguments, const std::string& path) {
  std::uint64_t snapshot_losses = 0, snapshot_repairs = 0;
  stores::DirectoryStore::Options opening;
  opening.salvage = [&](std::string_view line) {
    ++(line.starts_with("lost") ? snapshot_losses : snapshot_repairs);
    tell_of_repair(line);
  };
  auto disk = open_when_free(runtime, path, opening);
  if (!disk) return complain(disk.error());
  const Status has_view = runtime.executor.run_until_done(check_view(**disk));
  if (!has_view) return complain_of_repair(has_view.error(), path);
  const auto whole = runtime.executor.run_until_done(disk::check_not_half_restored(**disk));
  if (!whole) return complain(whole.error());
  Progress progress(runtime.executor);
  auto repaired = repair_and_tell(runtime, **disk, /*is_shared=*/false, progress);
  if (!repaired) return complain_of_repair(repaired.error(), path);
  repaired->losses += snapshot_losses;
  repaired->repairs += snapshot_repairs;

  const auto report =
      check_and_print(runtime, arguments, **disk, (*disk)->half_damaged(), progress);
  if (!report) return complain(report.error());
  const Status closed = runtime.executor.run_until_done((*disk)->close());
  if (!closed) return complain(closed.error());
  return print_outcome(*repaired, *report, path);
}

// A mount that has waited for a repair may begin at once. What a check finds then means nothing,
// and the result is Errc::in_use.
Result<fsck::Report> check_unless_used(Runtime& runtime, const FsckArguments& arguments,
                                       PoolStore& store, Progress& progress) {
  TRY(const lock::View before, runtime.executor.run_until_done(store.read_view()));
  if (before.coordinator.lease != lock::LeaseNumber::none) return fail(Errc::in_use);
  auto report = check_and_print(runtime, arguments, store.disk(), /*half_damaged=*/"", progress);
  TRY(const lock::View after, runtime.executor.run_until_done(store.read_view()));
  if (after.epoch != before.epoch) return fail(Errc::in_use);
  return report;
}

Exit repair_pool(Runtime& runtime, const FsckArguments& arguments, const std::string& url) {
  Progress progress(runtime.executor);
  end_at_signal(runtime, progress);
  PoolStore store(runtime, url, ceph_options().timeout);
  Status opened = runtime.executor.run_until_done(store.open());
  if (opened) opened = runtime.executor.run_until_done(store.check_may_coordinate());
  if (opened) opened = runtime.executor.run_until_done(store.check_not_half_restored());
  if (!opened) return complain(opened.error());
  const auto repaired = repair_and_tell(runtime, store.disk(), /*is_shared=*/true, progress);
  if (!repaired) {
    runtime.executor.run_until_done(store.close());
    const bool is_in_use = repaired.error().code == Errc::in_use;
    return is_in_use ? complain(store.named(repaired.error()))
                     : complain_of_repair(repaired.error(), url);
  }
  end_at_signal(runtime, progress);
  const auto report = check_unless_used(runtime, arguments, store, progress);
  runtime.executor.run_until_done(store.close());
  if (report) return print_outcome(*repaired, *report, url);
  if (report.error().code != Errc::in_use) return complain(report.error());
  complain(url + " is repaired and already in use again, so it was not checked once more");
  return repaired->has_changed() ? Exit::repaired : Exit::ok;
}

Exit run_fsck(const FsckArguments& arguments) {
  if (!arguments.snapshot.empty()) return run_check_of_snapshot(arguments);
  const auto target = resolve_store(arguments.store);
  if (!target) return complain(target.error());
  if (is_mount_for_store(target->text)) {
    complain(absl::StrCat(target->text, " is a mount, not the directory of a store: name that, ",
                          "after unmounting, or check it as it is used with --snapshot"));
    return Exit::usage;
  }
  Runtime runtime;
  if (!arguments.repair) return run_check(runtime, arguments, *target);
  // Line buffering gets each line out before the change that it describes is written, even into a
  // pipe, and even if the process is killed.
  std::setvbuf(stdout, nullptr, _IOLBF, BUFSIZ);
  return target->kind == Target::Kind::pool ? repair_pool(runtime, arguments, target->text)
                                            : repair_directory(runtime, arguments, target->text);
}

}  // namespace

void add_fsck(CLI::App& app, Exit& exit) {
  auto arguments = std::make_shared<FsckArguments>();
  CLI::App* command = app.add_subcommand(
      "fsck", "Check a store that nobody uses, exit code 4 if it is damaged; or repair it");
  command->footer(
      "Every finding is one line: \"damaged: …\" names the block or inode; \"unused: …\" is space\n"
      "that belongs to nobody, which a crash may leave and which does no harm; \"torn or damaged: "
      "…\"\n"
      "is a value of which there is another one. Logs that were not replayed are taken into "
      "account.\n"
      "\"doubtful: …\" names a file whose data seem to be missing; compare it with a backup.\n"
      "With --repair: \"repaired: …\" was put right, \"lost: …\" is missing now. Exit code 6 if "
      "anything\n"
      "was changed and the store is whole again. Copy the store first: what is lost is gone.\n"
      "  plumeria fsck /srv/store\n"
      "  cp -a --sparse=always /srv/store /srv/store.before\n"
      "  plumeria fsck --repair /srv/store\n" +
      exit_codes());
  command
      ->add_option("STORE", arguments->store, "the directory that mkfs made, or rados://POOL/NAME")
      ->required()
      ->check(not_empty())
      ->type_name("");
  CLI::Option* repair =
      command->add_flag("--repair", arguments->repair,
                        "make it a store that can be mounted, without what cannot be read");
  command
      ->add_option("--snapshot", arguments->snapshot,
                   "check this snapshot instead, while the store may be in use: STORE can be its "
                   "mount point or HOST[:PORT] as well")
      ->excludes(repair)
      ->check(not_empty())
      ->type_name("NAME");
  command->add_option("--findings", arguments->findings_max, "how many lines of each kind to print")
      ->type_name("NUMBER")
      ->capture_default_str();
  add_ceph_options(*command);
  command->callback([arguments, &exit] { exit = run_fsck(*arguments); });
}

}  // namespace plumeria::cli
