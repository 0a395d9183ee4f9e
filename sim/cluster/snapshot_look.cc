#include "sim/cluster/snapshot_look.h"

#include <absl/strings/str_cat.h>

#include "file_system/fsck/scan/check.h"
#include "file_system/fsck/scan/superblocks.h"
#include "node/mount/mount.h"
#include "node/serve/server.h"
#include "runtime/net/loopback.h"
#include "schema/format/superblock.h"
#include "sim/cluster/kernel/model.h"
#include "sim/workloads/tree_run.h"
#include "virtual_disk/disk/snapshot_view.h"

namespace plumeria::sim {
namespace {

mount::MountOptions mount_options() {
  mount::MountOptions options;
  options.label = "looker";
  return options;
}

serve::ServerOptions server_options(const format::Superblock& superblock) {
  serve::ServerOptions options;
  options.log_size = superblock.log_size;
  options.geometry = superblock.geometry;
  options.in_process = options.of_snapshot = true;
  options.searches_whole_logs = false;
  return options;
}

// As the command `snapshot mount` puts it together.
struct Looker {
  Looker(Node& node, disk::VirtualDisk& disk, disk::SnapshotId id,
         const format::Superblock& superblock)
      : view(disk, id),
        loopback(node.world().executor),
        server(node.world(), view, loopback.server(), server_options(superblock)),
        kernel(node, KernelOptions{}, 1, applications),
        mount(node.world(), view, loopback.client(), loopback.client().connect("server"), kernel,
              mount_options()) {
    kernel.set_operations(&mount.operations());
  }

  Task<std::string> look(const SnapshotVisitor& visit) {
    Status started = co_await server.start();
    if (started) started = co_await mount.start();
    if (!started) co_return absl::StrCat("cannot start: ", started.error().message());
    if (visit) co_await visit(kernel);
    co_return co_await describe_tree(&kernel, "");
  }

  disk::SnapshotView view;
  net::Loopback loopback;
  serve::Server server;
  TaskScope applications;
  Kernel kernel;
  mount::Mount mount;
};

}  // namespace

SnapshotLook look_at_snapshot(const Backend& store, disk::SnapshotId id,
                              const SnapshotVisitor& visit) {
  SnapshotLook look;
  Simulation elsewhere(1);
  Node& node = elsewhere.add_node("looker");
  const std::unique_ptr<StoreCopy> copy = store.copy_after_power_cut(node);
  disk::SnapshotView view(copy->disk(), id);
  const auto report = elsewhere.run(node, fsck::run(node.world(), view, {}));
  if (report) {
    look.problems = report->problems;
    look.leaks = report->leaks;
  } else {
    look.problems.push_back(absl::StrCat("the check is impossible: ", report.error().message()));
  }
  const auto superblock = elsewhere.run(node, fsck::read_superblock(copy->disk()));
  Looker looker(node, copy->disk(), id, superblock.value());
  look.tree = elsewhere.run(node, looker.look(visit));
  node.crash();
  return look;
}

}  // namespace plumeria::sim
