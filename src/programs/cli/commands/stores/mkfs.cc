// plumeria mkfs STORE
#include <absl/strings/str_cat.h>

#include "file_system/wal/log.h"
#include "node/mount/mount.h"
#include "programs/cli/command.h"
#include "programs/cli/commands/commands.h"
#include "runtime/base/visible.h"
#include "runtime/os/file/host_directory.h"
#include "schema/format/geometry.h"
#include "schema/format/layout.h"
#include "schema/format/superblock.h"

namespace plumeria::cli {
namespace {

struct MkfsArguments {
  std::string store;
  mount::FormatOptions format;
  std::uint64_t inode_size = format.geometry.inode_size;
};

Result<Exit> run_mkfs(MkfsArguments& arguments, Invocation& invocation) {
  arguments.format.geometry.inode_size = static_cast<std::uint32_t>(arguments.inode_size);
  TRY(const auto store, invocation.store(arguments.store, access::Naming::unchecked));
  TRY_STATUS(store->create(arguments.format));
  const std::string shown = visible(arguments.store);
  std::string text =
      absl::StrCat(shown, " is a store now; mount it: plumeria mount ", shown, " DIR\n");
  if (!store->traits().scrubs_its_data && !os::has_data_checksums(store->name())) {
    text += "note: the host's file system keeps no checksums of file data; see plumeria-scrub(1)\n";
  }
  invocation.show(text, [&](json::Coder to) {
    to.put("store", store->name());
    to.sparse("data_pool", invocation.context.data_pool);
    to.put("label", arguments.format.label);
  });
  return Exit::ok;
}

}  // namespace

void add_mkfs(Command parent) {
  Command command = parent.add(
      "mkfs", "Make an empty store in a new or empty directory, or on a Ceph pool",
      "A directory's file system needs sparse files. Only a data pool may be erasure-coded.\n"
      "  plumeria mkfs /srv/store --label home --lease 5\n"
      "  plumeria mkfs rados://plumeria/home\n");
  auto& arguments = command.runs(run_mkfs);
  command.argument("STORE", arguments.store, "the directory, or rados://POOL/NAME");
  command
      .option("--label", "TEXT", arguments.format.label,
              "a name by which it is found and mounted, up to 63 bytes")
      .check([](const std::string& label) {
        return label.size() <= format::label_max ? "" : "longer than 63 bytes";
      });
  command
      .option("--log-size", "SIZE", arguments.format.log_size,
              "bytes of each mount's log, at least 1M, e.g. 64M: more is faster under load, "
              "and takes longer to replay")
      .convert(size_between(wal::log_size_min, std::uint64_t{1} << 40, format::block_size))
      .shows_default("64M");
  command
      .option("--inode-size", "SIZE", arguments.inode_size,
              "bytes of each inode: 512, 1K, 2K or 4K; all but 320 of them hold the data of a "
              "small file or directory")
      .convert(size_between(format::inode_size_min, format::block_size, 1))
      .one_of({"512", "1024", "2048", "4096"})
      .shows_default("4K");
  command
      .option("--lease", "DURATION", arguments.format.lease_duration,
              "how long others wait for the locks of a silent mount, 1s to 1h")
      .convert(seconds_between(lease_seconds_min, lease_seconds_max))
      .shows_default();
  add_data_pool_option(command);
  add_json_flag(command);
  add_ceph_options(command);
}

}  // namespace plumeria::cli
