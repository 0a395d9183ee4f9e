// plumeria mkfs STORE
#include <absl/strings/str_cat.h>

#include <cstdio>

#include "access/pool/ceph_access.h"
#include "access/pool/open_pool.h"
#include "access/runtime.h"
#include "cli/command.h"
#include "format/superblock.h"
#include "lock/lease.h"
#include "mount/mount.h"
#include "os/process/this_process.h"
#include "wal/log.h"

namespace plumeria::cli {
namespace {

struct MkfsArguments {
  std::string store, label;
  std::uint64_t log_size = wal::log_size_default;
  format::Geometry geometry;
  double lease_seconds = 10;
};

// The lease number under which mkfs writes. No clerk or server gets it: theirs count up from 1.
constexpr lock::LeaseNumber maker{~0ull};

Task<Status> format(Runtime& runtime, disk::VirtualDisk& disk, const MkfsArguments& arguments) {
  mount::FormatOptions options;
  options.label = arguments.label;
  options.log_size = arguments.log_size;
  options.geometry = arguments.geometry;
  options.lease_duration = duration_of(arguments.lease_seconds);
  options.lease = maker;
  options.now = runtime.executor.wall();
  options.hash_seed = runtime.random.next();
  options.uid = os::user_id();
  options.gid = os::group_id();
  CO_TRY_STATUS(co_await disk.admit(maker));
  CO_TRY_STATUS(co_await mount::format_store(disk, std::move(options)));
  CO_TRY_STATUS(co_await disk.flush());
  CO_TRY_STATUS(co_await disk.unbind(maker));
  co_return co_await disk.fence(maker);
}

Status make_in_directory(Runtime& runtime, const MkfsArguments& arguments) {
  runtime.wind_up_at_signal([] {});  // Finishing takes a moment, and half a store is of no use.
  TRY(std::unique_ptr<stores::DirectoryStore> disk,
      stores::DirectoryStore::create(runtime.executor, runtime.pool, arguments.store, {}));
  Status made = runtime.executor.run_until_done(format(runtime, *disk, arguments));
  if (made) made = runtime.executor.run_until_done(disk->close());
  if (!made) {
    disk.reset();
    stores::DirectoryStore::remove(arguments.store);
    return made;
  }
  const auto space = runtime.executor.run_until_done(disk->usage());
  if (space && space->available < arguments.log_size) {
    complain(absl::StrCat("warning: each mount needs ", arguments.log_size >> 20,
                          " MiB for its log, and the disk has ", space->available >> 20,
                          " free; make room before you mount it, or choose a smaller --log-size"));
  }
  return {};
}

Status make_on_pool(Runtime& runtime, const MkfsArguments& arguments) {
  TRY(const Target target, resolve(arguments.store));
  PoolStore store(runtime, target.text, ceph_options().timeout);
  TRY_STATUS(runtime.executor.run_until_done(store.create()));
  const Status made = runtime.executor.run_until_done(
      store.within(store.timeout(), format(runtime, store.disk(), arguments)));
  if (!made) {
    // A write may still be in flight, and would land after a removal by this process.
    complain(absl::StrCat("`plumeria destroy ", target.text, "` removes what has been written"));
    return made;
  }
  runtime.executor.run_until_done(store.close());
  return {};
}

Exit run_mkfs(const MkfsArguments& arguments) {
  Runtime runtime;
  const Status made = stores::is_rados_url(arguments.store) ? make_on_pool(runtime, arguments)
                                                            : make_in_directory(runtime, arguments);
  if (!made) return complain(made.error());
  std::printf("%s is a store now; mount it: plumeria mount %s DIR\n", arguments.store.c_str(),
              arguments.store.c_str());
  return Exit::ok;
}

}  // namespace

void add_mkfs(CLI::App& app, Exit& exit) {
  auto arguments = std::make_shared<MkfsArguments>();
  CLI::App* command = app.add_subcommand(
      "mkfs", "Make an empty store in a new or empty directory, or on a Ceph pool");
  command->footer(
      absl::StrCat("A directory's file system needs sparse files. A pool must be replicated.\n"
                   "  plumeria mkfs /srv/store --label home --lease 5\n"
                   "  plumeria mkfs rados://plumeria/home\n",
                   exit_codes()));
  command->add_option("STORE", arguments->store, "the directory, or rados://POOL/NAME")
      ->required()
      ->check(not_empty())
      ->type_name("");
  command
      ->add_option("--label", arguments->label,
                   "a name by which it is found and mounted, up to 63 bytes")
      ->check([](const std::string& label) {
        return label.size() <= format::label_max ? "" : "longer than 63 bytes";
      })
      ->type_name("TEXT");
  command
      ->add_option("--log-size", arguments->log_size,
                   "bytes of each mount's log, at least 1M, e.g. 64M: more is faster under load, "
                   "and takes longer to replay")
      ->transform(size_between(wal::log_size_min, std::uint64_t{1} << 40, format::block_size))
      ->type_name("SIZE")
      ->default_str("64M");
  command
      ->add_option("--inode-size", arguments->geometry.inode_size,
                   "bytes of each inode: 512, 1K, 2K or 4K; all but 320 of them hold the data of a "
                   "small file or directory")
      ->transform(size_between(format::inode_size_min, format::block_size, 1))
      ->check(CLI::IsMember({512, 1024, 2048, 4096}).description(""))
      ->type_name("SIZE")
      ->default_str("4K");
  command
      ->add_option("--lease", arguments->lease_seconds,
                   "how long a mount may be silent before its lease expires, 1s to 1h")
      ->transform(seconds_between(lease_seconds_min, lease_seconds_max))
      ->type_name("DURATION")
      ->capture_default_str();
  add_ceph_options(*command);
  command->callback([arguments, &exit] { exit = run_mkfs(*arguments); });
}

}  // namespace plumeria::cli
