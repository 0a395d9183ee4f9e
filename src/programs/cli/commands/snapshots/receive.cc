// plumeria snapshot receive STORE
#include "file_system/backup/receive.h"

#include <absl/strings/str_cat.h>
#include <absl/strings/str_format.h>

#include "file_system/backup/stream.h"
#include "file_system/backup/stream_io.h"
#include "programs/access/restore.h"
#include "programs/cli/commands/commands.h"
#include "programs/cli/output/byte_meter.h"
#include "programs/cli/output/short_bytes.h"
#include "runtime/base/visible.h"
#include "runtime/os/process/standard_streams.h"
#include "runtime/os/process/this_process.h"

namespace plumeria::cli {
namespace {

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

Result<std::unique_ptr<access::OpenStore>> open_for(const backup::StreamHeader& header,
                                                    access::Runtime& runtime,
                                                    access::Store& store) {
  if (!header.base) return store.open(runtime, access::Purpose::receive);
  auto opened = store.open(runtime, access::Purpose::rewrite);
  if (opened) return opened;
  const Error& error = opened.error();
  if (error.code != Errc::no_entry && error.code != Errc::not_a_store) return opened;
  return fail_because(error.code,
                      absl::StrCat(error.message(), "; the stream is based on snapshot ",
                                   header.base->name, ", and only a full one makes a new store"));
}

Result<Exit> receive_snapshot(std::string& named, Invocation& invocation) {
  if (os::is_terminal(stdin)) {
    return fail_because(Errc::invalid,
                        "standard input is a terminal; pipe `plumeria snapshot send` into it");
  }
  os::enlarge_standard_pipes();
  access::Runtime runtime;
  InputSource source(runtime.pool);
  backup::StreamReader stream(source);
  // The header comes first, so that a sender that fails at once leaves no store behind.
  TRY_STATUS(runtime.run(stream.read_header()));
  const backup::StreamHeader& header = stream.header();
  TRY(const auto found, invocation.store(named, access::Naming::unchecked));
  TRY(const auto store, open_for(header, runtime, *found));
  const auto job = [&](disk::VirtualDisk& disk, backup::RestoreOptions options) {
    ByteMeter meter(runtime.executor, "receiving " + header.snapshot.name);
    options.progress = [&meter, &stream](std::uint64_t) { meter.show(stream.size()); };
    options.activity = [&meter] { meter.count_answer(); };
    return runtime.run(backup::receive(runtime.world(), disk, stream, std::move(options)));
  };
  TRY_STATUS(access::run_restore(runtime, *store, "snapshot receive", job));
  const std::string text =
      absl::StrFormat("snapshot %s: %s received into %s\n", visible(header.snapshot.name),
                      short_bytes(static_cast<double>(stream.size())), visible(named));
  return invocation.show(text, [&](json::Coder to) {
    to.put("name", header.snapshot.name);
    to.put("bytes", stream.size());
    to.put("since", header.base ? std::optional(header.base->name) : std::nullopt);
  });
}

}  // namespace

void add_snapshot_receive(Command parent) {
  Command command = parent.add(
      "receive", "Make or advance a store from a stream of `snapshot send` on standard input",
      "A full stream makes a new store. An incremental one needs a store that nobody uses, and\n"
      "whose files have not been changed since the snapshot that it is based on. If the stream is\n"
      "cut off or damaged, the store returns to that snapshot.\n"
      "  plumeria snapshot send /mnt monday | plumeria snapshot receive /srv/copy\n"
      "  plumeria snapshot receive /srv/copy <tuesday.stream\n");
  std::string& store = command.runs(receive_snapshot);
  command.argument("STORE", store, "a directory, or rados://POOL/NAME");
  add_json_flag(command);
  add_access_options(command);
  add_data_pool_option(command);
}

}  // namespace plumeria::cli
