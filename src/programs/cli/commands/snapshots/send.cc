// plumeria snapshot send STORE NAME [--since OLDER]
#include "file_system/backup/send.h"

#include <absl/strings/str_cat.h>

#include "file_system/backup/stream_io.h"
#include "programs/access/open_store.h"
#include "programs/cli/commands/commands.h"
#include "programs/cli/output/byte_meter.h"
#include "runtime/os/process/standard_streams.h"
#include "runtime/os/process/this_process.h"
#include "virtual_disk/disk/snapshot_name.h"

namespace plumeria::cli {
namespace {

struct SendArguments {
  std::string store, name, since;
  Duration timeout = 60s;
  bool force = false;
};

// Writes in the thread pool, so that the next reads go on while the pipe is full.
class OutputSink final : public backup::ByteSink {
 public:
  explicit OutputSink(os::ThreadPool& pool) : pool_(pool) {}

  Task<Status> write(std::vector<SharedBytes> parts) override {
    return pool_.run([all = std::move(parts)] { return os::write_standard_output(all); });
  }

 private:
  os::ThreadPool& pool_;
};

Result<Exit> send_snapshot(SendArguments& arguments, Invocation& invocation) {
  if (os::is_terminal(stdout)) {
    return fail_because(Errc::invalid,
                        "the stream is not for a terminal; redirect it into a file or a pipe");
  }
  if (disk::series_of(arguments.name) == disk::scrub_series) {
    return fail(Errc::invalid, arguments.name +
                                   " belongs to `plumeria scrub`, which would delete its "
                                   "copy too; make a snapshot of your own");
  }
  os::enlarge_standard_pipes();
  invocation.context.set_timeout(arguments.timeout);
  TRY(const auto found, invocation.store(arguments.store, access::Naming::mount));
  if (found->location().is_named_by_part) {
    return fail_because(
        Errc::invalid,
        absl::StrCat(arguments.store, " is only a part of its store, but a stream has all files; ",
                     "to send them all, name ", found->name(), " or the root of a mount of it; ",
                     "to copy one directory, take it from .snapshots"));
  }
  access::Runtime runtime;
  TRY(const auto store, found->open(runtime, access::Purpose::read_snapshots));

  ByteMeter meter(runtime.executor, "sending " + arguments.name);
  backup::SendOptions options{.name = arguments.name, .since = arguments.since};
  options.progress = [&meter](std::uint64_t bytes) { meter.show(bytes); };
  options.activity = [&meter] { meter.count_answer(); };
  options.is_forced = arguments.force;
  OutputSink sink(runtime.pool);
  const Status sent =
      runtime.run(backup::send(runtime.world(), store->disk(), sink, std::move(options)));
  meter.finish();
  (void)runtime.run(store->close(/*has_failed=*/!sent));
  TRY_STATUS(sent);
  return Exit::ok;
}

}  // namespace

void add_snapshot_send(Command parent) {
  Command command = parent.add(
      "send", "Write a snapshot to standard output, as a stream for `snapshot receive`",
      "The store may be in use meanwhile. The stream has checksums, and is neither compressed nor\n"
      "encrypted.\n"
      "  plumeria snapshot send /mnt monday | plumeria snapshot receive /srv/copy\n"
      "  plumeria snapshot send /mnt tuesday --since monday >tuesday.stream\n");
  auto& arguments = command.runs(send_snapshot);
  command.argument("STORE", arguments.store,
                   "a store, the root of a mount of all of it, or HOST[:PORT] of `plumeria serve`");
  command.argument("NAME", arguments.name, "of the snapshot");
  command
      .option("--since", "OLDER", arguments.since,
              "send only what has changed since this snapshot, which the receiver has")
      .not_empty();
  command.flag("--force", arguments.force, "complete the stream even if the snapshot is damaged");
  command
      .option("--timeout", "DURATION", arguments.timeout,
              "how long to wait until a server or Ceph can be reached")
      .convert(seconds_between(0.1, 86400))
      .shows_default();
  add_access_options(command);
}

}  // namespace plumeria::cli
