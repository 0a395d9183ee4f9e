// Every operation on names, attributes and space, on all mounts at once, in one small tree: two
// directories in which files, directories and links come, go, and move. All that happened in it has
// one order (sim/checkers/tree_history.h).
#include <absl/strings/str_cat.h>
#include <linux/falloc.h>
#include <linux/fs.h>
#include <sys/stat.h>

#include <algorithm>

#include "runtime/base/checksum.h"
#include "runtime/base/number.h"
#include "sim/checkers/tree_history.h"
#include "sim/workloads/workload.h"

namespace plumeria::sim {
namespace {

using Kind = TreeCall::Kind;

constexpr int operation_clients_per_mount = 2;
// Calls come in bursts: so many of them meet, and few are to be judged.
constexpr Duration burst = 100ms, burst_every = 1s;
// A file's own number stands at its start. Nobody makes a file shorter than that, or a hole there.
constexpr std::uint64_t kept_size = 4096, size_max = 200'000;
constexpr const char* attribute_name = "user.value";

TreeType type_of(std::uint32_t mode) {
  if (S_ISDIR(mode)) return TreeType::directory;
  return S_ISLNK(mode) ? TreeType::symlink : TreeType::file;
}

// What says how things are, and not that something went wrong.
bool is_answer(Errc code) {
  constexpr Errc answers[] = {Errc::no_entry,     Errc::not_directory, Errc::exist,
                              Errc::is_directory, Errc::not_empty,     Errc::not_permitted,
                              Errc::invalid};
  return std::ranges::find(answers, code) != std::end(answers);
}

TreeCall call_of(Kind kind, TreePath from, TreePath to = {}) {
  TreeCall call;
  call.kind = kind;
  call.from = from;
  call.to = to;
  return call;
}

class OperationWorkload final : public Workload {
 public:
  using Workload::Workload;

  std::string name() const override { return "operations"; }

  void prepare() override {
    const Status made = cluster_.run(0, make_tree(&cluster_.kernel(0)));
    if (!made) violate(absl::StrCat("cannot make the tree: ", made.error().message()));
  }

  void start_clients(std::size_t mount) override {
    for (int i = 0; i < operation_clients_per_mount; ++i) spawn_client(mount, client);
  }

  std::string verify() override {
    for (std::size_t mount = 0; mount < cluster_.mounts(); ++mount) {
      cluster_.run(mount, look_at_all(this, mount));
    }
    if (!violation().empty()) return violation();
    for (const auto& [who, what] : errors_) {
      if (!losers_.contains(who) && !disk_has_failed_) return what;
    }
    return verdict(check_tree(recorder_.with_losses(history_, "tree")), "the tree");
  }

 private:
  static Task<Status> make_tree(Kernel* kernel) {
    CO_TRY_STATUS(co_await kernel->mkdir("p", 0755));
    CO_TRY_STATUS(co_await kernel->mkdir("q", 0755));
    co_return co_await kernel->sync();
  }

  TreePath random_path() {
    const auto name = [this] { return static_cast<std::uint8_t>(random_.below(tree_names)); };
    TreePath path{static_cast<std::uint8_t>(random_.below(2)), name(), {}};
    if (random_.with_probability(1, 3)) path.below = name();
    return path;
  }

  static Task<void> client(Workload* workload, Client* client) {
    auto* self = static_cast<OperationWorkload*>(workload);
    while (self->goes_on(*client)) {
      co_await self->one_call(client);
      co_await self->pause_between_calls(*client);
      co_await self->wait_for_burst(client);
    }
  }

  Task<void> wait_for_burst(Client* client) {
    const Duration since = cluster_.simulation().now() % burst_every;
    if (since < burst) co_return;
    client->doing = "waiting for the next burst";
    co_await sleep_for(cluster_.node(client->mount).world(), burst_every - since);
  }

  Task<void> one_call(Client* client) {
    const std::size_t mount = client->mount;
    const TreePath path = random_path(), other = random_path();
    const std::uint64_t what = random_.below(20);
    client->doing = absl::StrCat("call of kind ", what, " of ", text_of(path));
    switch (what) {
      case 0:
      case 1:
        co_return co_await make_file(client, path);
      case 2:
      case 3:
        co_return co_await make_other(mount, path, TreeType::directory);
      case 4:
        co_return co_await make_other(mount, path, TreeType::symlink);
      case 5:
        co_return co_await remove(mount, path, Kind::unlink);
      case 6:
        co_return co_await remove(mount, path, Kind::remove_directory);
      case 7:
      case 8:
        co_return co_await move(mount, path, other);
      case 9:
        co_return co_await link(mount, path, other);
      case 10:
        co_return co_await set_mode(mount, path);
      case 11:
        co_return co_await set_attribute(mount, path);
      case 12:
        co_return co_await see_attribute(this, mount, path);
      case 13:
        co_return co_await grow(mount, path);
      case 14:
        co_return co_await sync_all(mount);
      case 15:
      case 16:
        co_return co_await list(this, mount, path);
      default:
        co_return co_await see(this, mount, path);
    }
  }

  // Its outcome is unknown until it has returned.
  std::size_t called(std::size_t mount, TreeCall call) {
    ++calls_;
    call.mount = identity(mount);
    call.called = cluster_.simulation().now();
    history_.push_back(call);
    return history_.size() - 1;
  }
  void returned(std::size_t mount, std::size_t at, const Status& status) {
    TreeCall& call = history_[at];
    const bool is_known = status || is_answer(status.error().code);
    (is_known ? call.returned : call.failed) = cluster_.simulation().now();
    if (!status && is_known) call.error = status.error().code;
    note(mount, text_of(call), status);
  }
  // Only a mount that loses its lease may see such an error. Whether it did is known only later.
  void note(std::size_t mount, const std::string& what, const Status& status) {
    if (status || is_answer(status.error().code) || status.error().code == Errc::stale) return;
    errors_.emplace(identity(mount), absl::StrCat(what, " fails on mount", mount, " at ",
                                                  cluster_.simulation().now() / 1us,
                                                  " us: ", status.error().message()));
  }

  // Makes a file, and uses it for a while, whatever becomes of its name.
  Task<void> make_file(Client* client, TreePath path) {
    const std::size_t mount = client->mount;
    Kernel& kernel = cluster_.kernel(mount);
    TreeCall call = call_of(Kind::make, {}, path);
    call.object = ++last_object_;
    call.type = TreeType::file;
    call.mode = 0644;
    const std::size_t at = called(mount, call);
    OpenFlags flags;
    flags.writable = flags.create = flags.exclusive = true;
    auto descriptor = co_await kernel.open(text_of(path), flags, 0644);
    const Status made = descriptor ? Status() : fail(descriptor.error());
    returned(mount, at, made);
    if (!descriptor) co_return;
    const Status used = co_await use_file(client, *descriptor, call.object);
    note(mount, "using an open file", used);
    (void)co_await kernel.close(*descriptor);
  }

  Task<Status> use_file(Client* client, Descriptor descriptor, std::uint64_t number) {
    Kernel& kernel = cluster_.kernel(client->mount);
    Bytes content(sizeof number);
    store(content.data(), number);
    CO_TRY_STATUS(co_await kernel.ftruncate(descriptor, kept_size));
    CO_TRY(const std::uint64_t written, co_await kernel.pwrite(descriptor, 0, content));
    CHECK(written == content.size());
    for (std::uint64_t i = random_.below(4); i > 0; --i) {
      co_await pause_between_calls(*client);
      CO_TRY_STATUS(co_await change_space(&kernel, descriptor));
      if (random_.with_probability(1, 3)) {
        CO_TRY_STATUS(co_await kernel.fsync(descriptor, random_.with_probability(1, 2)));
        CO_TRY(const Attributes attributes, co_await kernel.fstat(descriptor));
        synced_[identity_of(attributes)] = number;
      }
      CO_TRY(const Bytes read, co_await kernel.pread(descriptor, 0, sizeof number));
      if (read != content) violate("an open file has lost its content");
    }
    co_return Status();
  }

  Task<Status> change_space(Kernel* kernel, Descriptor descriptor) {
    constexpr std::uint32_t modes[] = {0, FALLOC_FL_KEEP_SIZE, FALLOC_FL_ZERO_RANGE,
                                       FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE};
    const std::uint32_t mode = modes[random_.below(std::size(modes))];
    const std::uint64_t offset = random_.between(kept_size, size_max);
    const std::uint64_t length = random_.between(1, size_max);
    const Status done = co_await kernel->fallocate(descriptor, offset, length, mode);
    // A tree with a quota reserves nothing beyond the end of a file.
    const bool may_be_refused = mode == FALLOC_FL_KEEP_SIZE && cluster_.options().has_quotas;
    co_return !done && may_be_refused && done.error().code == Errc::not_supported ? Status() : done;
  }

  Task<void> make_other(std::size_t mount, TreePath path, TreeType type) {
    Kernel& kernel = cluster_.kernel(mount);
    TreeCall call = call_of(Kind::make, {}, path);
    call.object = ++last_object_;
    call.type = type;
    call.mode = type == TreeType::directory ? 0755 : 0777;
    call.value = call.object;
    const std::size_t at = called(mount, call);
    const std::string target = absl::StrCat(call.object);
    Status made;
    if (type == TreeType::directory) {
      made = co_await kernel.mkdir(text_of(path), 0755);
    } else {
      made = co_await kernel.symlink(target, text_of(path));
    }
    returned(mount, at, made);
  }

  Task<void> remove(std::size_t mount, TreePath path, Kind kind) {
    Kernel& kernel = cluster_.kernel(mount);
    const std::size_t at = called(mount, call_of(kind, path));
    Status removed;
    if (kind == Kind::unlink) {
      removed = co_await kernel.unlink(text_of(path));
    } else {
      removed = co_await kernel.rmdir(text_of(path));
    }
    returned(mount, at, removed);
  }

  Task<void> move(std::size_t mount, TreePath from, TreePath to) {
    if (from == to) co_return;
    const std::uint64_t what = random_.below(6);
    const Kind kind = what == 0 ? Kind::exchange : what == 1 ? Kind::move_to_free : Kind::move;
    const std::uint32_t flags = what == 0 ? RENAME_EXCHANGE : what == 1 ? RENAME_NOREPLACE : 0;
    const std::size_t at = called(mount, call_of(kind, from, to));
    returned(mount, at, co_await cluster_.kernel(mount).rename(text_of(from), text_of(to), flags));
  }

  Task<void> link(std::size_t mount, TreePath from, TreePath to) {
    const std::size_t at = called(mount, call_of(Kind::link, from, to));
    returned(mount, at, co_await cluster_.kernel(mount).link(text_of(from), text_of(to)));
  }

  Task<void> set_mode(std::size_t mount, TreePath path) {
    TreeCall call = call_of(Kind::set_mode, path);
    call.mode = static_cast<std::uint32_t>(random_.below(01000));
    const std::size_t at = called(mount, call);
    returned(mount, at, co_await cluster_.kernel(mount).chmod(text_of(path), call.mode));
  }

  Task<void> set_attribute(std::size_t mount, TreePath path) {
    TreeCall call = call_of(Kind::set_attribute, path);
    call.value = ++last_value_;
    Bytes value(sizeof last_value_);
    store(value.data(), last_value_);
    const std::size_t at = called(mount, call);
    const Status set = co_await cluster_.kernel(mount).setxattr(text_of(path), attribute_name,
                                                                std::move(value), 0);
    returned(mount, at, set);
  }

  static Task<void> see_attribute(OperationWorkload* self, std::size_t mount, TreePath path) {
    const std::size_t at = self->called(mount, call_of(Kind::see_attribute, path));
    const auto value =
        co_await self->cluster_.kernel(mount).getxattr(text_of(path), attribute_name);
    if (value && *value) self->history_[at].value = load<std::uint64_t>((*value)->data());
    self->returned(mount, at, value ? Status() : fail(value.error()));
  }

  // Sizes are not judged here: the files' own workload does.
  Task<void> grow(std::size_t mount, TreePath path) {
    ++calls_;
    const std::uint64_t size = random_.between(kept_size, size_max);
    const Status grown = co_await cluster_.kernel(mount).truncate(text_of(path), size);
    note(mount, absl::StrCat("truncating ", text_of(path)), grown);
  }

  Task<void> sync_all(std::size_t mount) {
    ++calls_;
    const Duration begin = cluster_.simulation().now();
    const Status synced = co_await cluster_.kernel(mount).sync();
    note(mount, "sync", synced);
    if (synced) recorder_.synced("tree", identity(mount), begin);
  }

  static Task<void> see(OperationWorkload* self, std::size_t mount, TreePath path) {
    const std::size_t at = self->called(mount, call_of(Kind::see, path));
    const auto attributes = co_await self->cluster_.kernel(mount).stat(text_of(path));
    if (attributes) {
      TreeCall& call = self->history_[at];
      call.type = type_of(attributes->mode);
      call.mode = attributes->mode & 07777;
      call.links = attributes->links;
      call.value = identity_of(*attributes);
    }
    self->returned(mount, at, attributes ? Status() : fail(attributes.error()));
    if (attributes && S_ISLNK(attributes->mode)) co_await see_target(self, mount, path);
  }

  static Task<void> see_target(OperationWorkload* self, std::size_t mount, TreePath path) {
    const std::size_t at = self->called(mount, call_of(Kind::see_target, path));
    const auto target = co_await self->cluster_.kernel(mount).readlink(text_of(path));
    if (target) self->history_[at].value = std::strtoull(target->c_str(), nullptr, 10);
    self->returned(mount, at, target ? Status() : fail(target.error()));
  }

  // Of the directory that `path` is in. A listing tells of each name how it was at some moment, and
  // not of all at the same.
  static Task<void> list(OperationWorkload* self, std::size_t mount, TreePath path) {
    std::uint8_t& last = path.below ? *path.below : path.name;
    std::size_t seen[tree_names] = {};
    for (last = 0; last < tree_names; ++last) {
      seen[last] = self->called(mount, call_of(Kind::see_name, path));
    }
    const std::string text = text_of(path);
    const auto listed = co_await self->cluster_.kernel(mount).list(text.substr(0, text.rfind('/')));
    for (std::uint8_t name = 0; name < tree_names; ++name) {
      if (listed) self->history_[seen[name]].type = type_in(*listed, name);
      self->returned(mount, seen[name], listed ? Status() : fail(listed.error()));
    }
  }
  static TreeType type_in(const std::vector<ListedName>& listed, std::uint8_t name) {
    const auto found = std::ranges::find(listed, absl::StrCat(name), &ListedName::name);
    return found == listed.end() ? TreeType::none : type_of(found->type);
  }

  // Once all is quiet.
  static Task<void> look_at_all(OperationWorkload* self, std::size_t mount) {
    for (std::uint8_t i = 0; i < 2 * tree_names; ++i) {
      TreePath path{static_cast<std::uint8_t>(i % 2), static_cast<std::uint8_t>(i / 2), {}};
      co_await look_at(self, mount, path);
      for (std::uint8_t below = 0; below < tree_names; ++below) {
        path.below = below;
        co_await look_at(self, mount, path);
      }
    }
  }
  static Task<void> look_at(OperationWorkload* self, std::size_t mount, TreePath path) {
    co_await see(self, mount, path);
    co_await see_attribute(self, mount, path);
    co_await look_at_content(self, mount, path);
  }

  static Task<void> look_at_content(OperationWorkload* self, std::size_t mount, TreePath path) {
    Kernel& kernel = self->cluster_.kernel(mount);
    const auto descriptor = co_await kernel.open(text_of(path), OpenFlags{}, 0);
    if (!descriptor) co_return;
    const auto attributes = co_await kernel.fstat(*descriptor);
    const auto content = co_await kernel.pread(*descriptor, 0, sizeof(std::uint64_t));
    (void)co_await kernel.close(*descriptor);
    if (!attributes) co_return;
    const auto synced = self->synced_.find(identity_of(*attributes));
    if (synced == self->synced_.end()) co_return;
    if (!content || content->size() != sizeof synced->second ||
        load<std::uint64_t>(content->data()) != synced->second) {
      self->violate(absl::StrCat(text_of(path), " has lost what was synced"));
    }
  }

  std::vector<TreeCall> history_;
  std::map<std::uint64_t, std::uint64_t> synced_;  // numbers of files, by identity
  std::map<std::uint32_t, std::string> errors_;    // the first of each mount's life
  std::uint32_t last_object_ = 2;
  std::uint64_t last_value_ = 0;
};

}  // namespace

std::unique_ptr<Workload> make_operation_workload(Cluster& cluster, RandomStream random) {
  return std::make_unique<OperationWorkload>(cluster, random);
}

}  // namespace plumeria::sim
