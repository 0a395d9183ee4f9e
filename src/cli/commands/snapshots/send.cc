// plumeria snapshot send STORE NAME [--since OLDER]
#include "backup/send.h"

#include <cstdio>
#include <memory>
#include <utility>

#include "access/pool/ceph_access.h"
#include "access/runtime.h"
#include "access/served/contact.h"
#include "cli/admin/snapshot_place.h"
#include "cli/commands/snapshot_backup.h"
#include "cli/output/byte_meter.h"
#include "cli/store_reader.h"
#include "os/process/standard_streams.h"
#include "os/process/this_process.h"

namespace plumeria::cli {
namespace {

struct SendArguments {
  std::string store, name, since;
  double timeout_seconds = 60;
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

Result<Exit> send_snapshot(const SendArguments& arguments) {
  if (os::is_terminal(stdout)) {
    return fail_because(Errc::invalid,
                        "the stream is not for a terminal; redirect it into a file or a pipe");
  }
  os::enlarge_standard_pipes();
  TRY(const SnapshotPlace place, find_snapshot_place(arguments.store));
  Runtime runtime;
  TRY(const std::unique_ptr<StoreReader> store, make_reader(runtime, place));
  const Duration timeout = duration_of(arguments.timeout_seconds);
  TRY_STATUS(runtime.executor.run_until_done(store->open(timeout, tell_terminal)));

  ByteMeter meter(runtime.executor, "sending " + arguments.name);
  backup::SendOptions options{.name = arguments.name, .since = arguments.since};
  options.progress = [&meter](std::uint64_t bytes) { meter.show(bytes); };
  options.is_forced = arguments.force;
  std::string doubt;
  options.on_doubt = [&doubt](const std::string& text) -> Status {
    doubt = text;
    return fail_because(Errc::corrupt, text);
  };
  OutputSink sink(runtime.pool);
  const Status sent = runtime.executor.run_until_done(
      backup::send(runtime.world(), store->disk(), sink, std::move(options)));
  meter.finish();
  runtime.executor.run_until_done(store->close());
  if (sent) return Exit::ok;
  if (doubt.empty()) return fail(sent.error());
  complain(doubt);
  return Exit::doubtful;
}

}  // namespace

void add_snapshot_send(CLI::App& group, Exit& exit) {
  auto arguments = std::make_shared<SendArguments>();
  CLI::App* command = group.add_subcommand(
      "send", "Write a snapshot to standard output, as a stream for `snapshot receive`");
  command->footer(
      "The store may be in use meanwhile. The stream has checksums, and is neither compressed nor\n"
      "encrypted.\n"
      "  plumeria snapshot send /mnt monday | plumeria snapshot receive /srv/copy\n"
      "  plumeria snapshot send /mnt tuesday --since monday >tuesday.stream\n" +
      exit_codes());
  command
      ->add_option("STORE", arguments->store,
                   "a store, the mount point of one, or HOST[:PORT] of `plumeria serve`")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command->add_option("NAME", arguments->name, "of the snapshot")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command
      ->add_option("--since", arguments->since,
                   "send only what has changed since this snapshot, which the receiver has")
      ->check(not_empty())
      ->type_name("OLDER");
  command->add_flag("--force", arguments->force,
                    "complete the stream even if the snapshot seems to lack data");
  command
      ->add_option("--timeout", arguments->timeout_seconds,
                   "how long to wait until a server or Ceph can be reached")
      ->transform(seconds_between(0.1, 86400))
      ->type_name("DURATION")
      ->capture_default_str();
  add_ceph_options(*command);
  command->callback([arguments, &exit] {
    const Result<Exit> sent = send_snapshot(*arguments);
    exit = sent ? *sent : complain(sent.error());
  });
}

}  // namespace plumeria::cli
