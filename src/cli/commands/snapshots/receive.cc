// plumeria snapshot receive STORE
#include "backup/receive.h"

#include <absl/strings/str_cat.h>

#include <cstdio>
#include <memory>
#include <nlohmann/json.hpp>
#include <utility>

#include "access/pool/ceph_access.h"
#include "cli/backup/restored_store.h"
#include "cli/commands/snapshot_backup.h"
#include "cli/output/byte_meter.h"
#include "cli/output/status_report.h"
#include "os/process/standard_streams.h"
#include "os/process/this_process.h"

namespace plumeria::cli {
namespace {

struct ReceiveArguments {
  std::string store;
  bool json = false;
};

// Waits in the thread pool, so that the claim on a pool keeps beating while the sender is silent.
class InputSource final : public backup::ByteSource {
 public:
  explicit InputSource(os::ThreadPool& pool) : pool_(pool) {}

  Task<Result<Bytes>> read(std::size_t length) override {
    if (input_->has(length)) return Task<Result<Bytes>>::ready(input_->read(length));
    return pool_.run([input = input_, length] { return input->read(length); });
  }

 private:
  os::ThreadPool& pool_;
  const std::shared_ptr<os::StandardInput> input_ = std::make_shared<os::StandardInput>();
};

Status open_for(const backup::StreamHeader& header, RestoredStore& store) {
  if (!header.base) return store.open_or_create();
  const Status opened = store.open();
  if (opened) return opened;
  const Error& error = opened.error();
  if (error.code != Errc::no_entry && error.code != Errc::not_a_store) return opened;
  return fail_because(error.code,
                      absl::StrCat(error.message(), "; the stream is based on snapshot ",
                                   header.base->name, ", and only a full one makes a new store"));
}

void print_received(const ReceiveArguments& arguments, const backup::StreamReader& stream) {
  const backup::StreamHeader& header = stream.header();
  if (!arguments.json) {
    std::printf("snapshot %s: %s received into %s\n", header.snapshot.name.c_str(),
                in_mebibytes(stream.size()).c_str(), arguments.store.c_str());
    return;
  }
  nlohmann::json received{
      {"name", header.snapshot.name}, {"since", nullptr}, {"bytes", stream.size()}};
  if (header.base) received["since"] = header.base->name;
  std::fputs(to_json_text(received).c_str(), stdout);
}

Status receive_snapshot(const ReceiveArguments& arguments) {
  if (os::is_terminal(stdin)) {
    return fail_because(Errc::invalid,
                        "standard input is a terminal; pipe `plumeria snapshot send` into it");
  }
  os::enlarge_standard_pipes();
  Runtime runtime;
  InputSource source(runtime.pool);
  backup::StreamReader stream(source);
  // The header comes first, so that a sender that fails at once leaves no store behind.
  TRY_STATUS(runtime.executor.run_until_done(stream.read_header()));
  RestoredStore store(runtime, arguments.store);
  TRY_STATUS(open_for(stream.header(), store));

  ByteMeter meter(runtime.executor, "receiving " + stream.header().snapshot.name);
  backup::RestoreOptions options = store.options("snapshot receive");
  options.progress = [&meter, &stream](std::uint64_t) { meter.show(stream.size()); };
  const Status received = runtime.executor.run_until_done(
      backup::receive(runtime.world(), store.disk(), stream, std::move(options)));
  meter.finish();
  TRY_STATUS(store.close(received));
  print_received(arguments, stream);
  return {};
}

}  // namespace

void add_snapshot_receive(CLI::App& group, Exit& exit) {
  auto arguments = std::make_shared<ReceiveArguments>();
  CLI::App* command = group.add_subcommand(
      "receive", "Make or advance a store from a stream of `snapshot send` on standard input");
  command->footer(
      "A full stream makes a new store. An incremental one needs a store that nobody uses, and\n"
      "whose files have not been changed since the snapshot that it is based on. If the stream is\n"
      "cut off or damaged, the store returns to that snapshot.\n"
      "  plumeria snapshot send /mnt monday | plumeria snapshot receive /srv/copy\n"
      "  plumeria snapshot receive /srv/copy <tuesday.stream\n" +
      exit_codes());
  command->add_option("STORE", arguments->store, "a directory, or rados://POOL/NAME")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command->add_flag("--json", arguments->json, "as JSON, for programs");
  add_ceph_options(*command);
  command->callback([arguments, &exit] {
    const Status received = receive_snapshot(*arguments);
    exit = received ? Exit::ok : complain(received.error());
  });
}

}  // namespace plumeria::cli
