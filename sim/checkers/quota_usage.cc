#include "sim/checkers/quota_usage.h"

#include <absl/strings/str_cat.h>
#include <sys/stat.h>

#include <algorithm>
#include <set>

#include "schema/format/xattrs.h"
#include "sim/workloads/posix.h"

namespace plumeria::sim {
namespace {

// `doubt` gets the bytes that the extended attributes of regular files may take.
Task<Result<format::Amount>> add_up(Cluster& cluster, std::size_t mount, std::string directory,
                                    std::uint64_t* doubt) {
  constexpr std::uint64_t page = Kernel::page_size;
  Kernel& kernel = cluster.kernel(mount);
  CO_TRY(const Attributes own, co_await kernel.stat(directory));
  // st_blocks of a directory includes its inode, which has at most a page.
  format::Amount sum{std::max(page, (own.blocks * 512 - 1) / page * page), 1};
  CO_TRY(const std::vector<ListedName> names, co_await kernel.list(directory));
  std::set<fs::InodeNumber> seen;  // Links are expected within one directory only.
  for (const ListedName& one : names) {
    const std::string path = directory.empty() ? one.name : directory + "/" + one.name;
    CO_TRY(const Attributes found, co_await kernel.stat(path));
    if (!seen.insert(found.inode).second) continue;
    format::Amount part{std::max(page, (found.size + page - 1) / page * page), 1};
    if (S_ISREG(found.mode)) {
      *doubt += std::min(found.blocks * 512 / page, format::xattr_blocks_max) * page;
    } else if (one.type != type_directory) {
      part.bytes = std::max(page, found.blocks * 512);
    } else {
      CO_TRY(const auto quota, co_await cluster.mount(mount).operations().quota_of(found.inode));
      if (quota && quota->root == found.inode) continue;
      CO_TRY(part, co_await add_up(cluster, mount, path, doubt));
    }
    sum = sum + part;
  }
  co_return sum;
}

std::string usage_text(format::Amount amount) {
  return absl::StrCat(amount.narrow_bytes(), " bytes and ", amount.inodes, " inodes");
}

}  // namespace

Task<Status> set_quota(Cluster& cluster, std::size_t mount, std::string path,
                       fs::QuotaLimits limits) {
  CO_TRY(const Kernel::Used inode, co_await cluster.kernel(mount).open_path(path));
  CO_TRY_STATUS(co_await cluster.mount(mount).set_quota(inode, limits));
  co_return Status();
}

Task<Status> remove_quota(Cluster& cluster, std::size_t mount, std::string path) {
  CO_TRY(const Kernel::Used inode, co_await cluster.kernel(mount).open_path(path));
  co_return co_await cluster.mount(mount).remove_quota(inode);
}

Task<Result<fs::Quota>> find_quota(Cluster& cluster, std::size_t mount, std::string path) {
  CO_TRY(const Kernel::Used inode, co_await cluster.kernel(mount).open_path(path));
  CO_TRY(const std::optional<fs::Quota> quota, co_await cluster.mount(mount).find_quota(inode));
  if (!quota) co_return fail(Errc::no_data);
  co_return *quota;
}

std::string check_usage(Cluster& cluster, std::size_t mount, const std::string& root,
                        Duration timeout, bool may_have_xattrs) {
  std::uint64_t doubt = 0;
  const std::string name = "the tree /" + root;
  const Result<format::Amount> sum = cluster.run(mount, add_up(cluster, mount, root, &doubt));
  if (!sum) return name + " cannot be read: " + sum.error().message();
  Simulation& simulation = cluster.simulation();
  for (const Duration end = simulation.now() + timeout;; simulation.run_for(250ms)) {
    const Result<fs::Quota> quota = cluster.run(mount, find_quota(cluster, mount, root));
    if (!quota) return name + " shows no quota: " + quota.error().message();
    const std::string has = name + " has " + usage_text(*sum);
    if (!sum->fits_in(quota->limit)) return has + ", but a limit of " + usage_text(quota->limit);
    const format::Amount most = *sum + format::Amount{may_have_xattrs ? doubt : 0};
    if (sum->fits_in(quota->used) && quota->used.fits_in(most)) return "";
    if (simulation.now() >= end) return has + ", but reports " + usage_text(quota->used);
  }
}

}  // namespace plumeria::sim
