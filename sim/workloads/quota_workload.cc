// All mounts make, grow, shrink, move and remove a few files in two nested trees that are mostly
// full, and beside them. The usage must never be above a limit, and must be exact in the end.
#include <absl/strings/str_cat.h>

#include "runtime/base/testing/rare.h"
#include "sim/checkers/quota_usage.h"
#include "sim/workloads/posix.h"
#include "sim/workloads/workload.h"

namespace plumeria::sim {
namespace {

class QuotaWorkload final : public Workload {
 public:
  using Workload::Workload;

  std::string name() const override { return "quotas"; }

  // An earlier run may have left the trees.
  void prepare() override {
    for (const char* path : directories)
      (void)cluster_.run(0, cluster_.kernel(0).mkdir(path, 0755));
    Status set = cluster_.run(0, set_quota(cluster_, 0, outer, {.bytes = 64 * Kernel::page_size}));
    if (set)
      set = cluster_.run(0, set_quota(cluster_, 0, inner, {.inodes = files, .detaches = true}));
    if (!set) violate("cannot set the quotas: " + set.error().message());
    check_trees();
  }

  void start_clients(std::size_t mount) override {
    for (int i = 0; i < 2 && !cluster_.is_read_only(mount); ++i) {
      spawn_client(mount, [](Workload* self, Client* client) {
        return static_cast<QuotaWorkload*>(self)->run(client);
      });
    }
  }

  // Also removes all files.
  std::string verify() override {
    check_trees();
    for (const char* directory : directories) {
      for (std::uint64_t i = 0; i < files; ++i) {
        (void)cluster_.run(0, cluster_.kernel(0).unlink(absl::StrCat(directory, "/", i)));
      }
    }
    check_trees();
    return violation();
  }

 private:
  static constexpr const char *outer = "quotas/outer", *inner = "quotas/outer/inner";
  static constexpr const char* directories[] = {"quotas", outer, inner};
  static constexpr std::uint64_t files = 4, size_max = 150'000;  // in a directory; bytes

  void check_trees() {
    for (const char* root : {outer, inner}) {
      const std::string wrong = check_usage(cluster_, 0, root, 12s);
      if (!wrong.empty()) violate(wrong);
    }
  }

  std::string some_path() {
    const char* directory = random_.with_probability(1, 2) ? outer : directories[random_.below(3)];
    return absl::StrCat(directory, "/", random_.below(files));
  }

  Task<void> run(Client* client) {
    while (goes_on(*client)) {
      const Status done = co_await one_call(client);
      if (!done && done.error().code == Errc::quota) rarely<"quotas: a call is refused">();
      if (!done && done.error().code == Errc::corrupt) violate(done.error().message());
      co_await sleep_for(cluster_.node(client->mount).world(),
                         random_.between(Duration(), Duration(100ms)));
      co_await pause_between_calls(*client);
    }
  }

  Task<Status> one_call(Client* client) {
    Kernel& kernel = cluster_.kernel(client->mount);
    const std::string path = some_path();
    const std::uint64_t kind = random_.below(16);
    ++calls_;
    client->doing = absl::StrCat("call ", kind, " on ", path);
    switch (kind) {
      case 0:
        return never_refused("unlink", kernel.unlink(path));
      case 1:
        return never_refused("emptying", kernel.truncate(path, 0));
      case 2:
        return kernel.truncate(path, random_.below(size_max));
      case 3:
        return kernel.rename(path, some_path(), 0);
      case 4:
        return kernel.rename(path, some_path(), rename_exchange);
      case 5:
        return check_limit(client->mount, random_.with_probability(1, 2) ? outer : inner);
      case 6:
        return kernel.setxattr(outer, "user.x", Bytes(random_.below(20'000)), 0);
      default:
        return use_file(kernel, path);
    }
  }

  Task<Status> never_refused(const char* call, Task<Status> work) {
    const Status done = co_await work;
    if (!done && done.error().code == Errc::quota) violate(absl::StrCat(call, " gets EDQUOT"));
    co_return done;
  }

  Task<Status> check_limit(std::size_t mount, const char* root) {
    CO_TRY(const fs::Quota quota, co_await find_quota(cluster_, mount, root));
    if (!quota.used.fits_in(quota.limit)) violate(absl::StrCat(root, " is above its limit"));
    co_return Status();
  }

  Task<Status> use_file(Kernel& kernel, std::string path) {
    const bool is_nameless = random_.with_probability(1, 10);
    const OpenFlags flags{.writable = true,
                          .create = true,
                          .append = random_.with_probability(1, 2),
                          .nameless = is_nameless};
    const std::string opened = is_nameless ? outer : path;
    CO_TRY(const Descriptor file, co_await kernel.open(opened, flags, 0644));
    Status done = co_await grow(kernel, file);
    if (done && is_nameless) done = co_await kernel.link_open(file, path);
    if (random_.with_probability(1, 6)) (void)co_await never_refused("fsync", kernel.fsync(file));
    (void)co_await never_refused("close", kernel.close(file));
    co_return done;
  }

  Task<Status> grow(Kernel& kernel, Descriptor file) {
    const std::uint64_t offset = random_.below(size_max), length = random_.between(1, 6000);
    if (random_.with_probability(1, 8))
      co_return co_await kernel.fallocate(file, offset, length, 0);
    Bytes data(length, std::byte{1});
    CO_TRY_STATUS(co_await kernel.pwrite(file, offset, std::move(data)));
    co_return Status();
  }
};

}  // namespace

std::unique_ptr<Workload> make_quota_workload(Cluster& cluster, RandomStream random) {
  return std::make_unique<QuotaWorkload>(cluster, random);
}

}  // namespace plumeria::sim
