#include "sim/workloads/tree_run.h"

#include <absl/strings/str_cat.h>
#include <linux/falloc.h>
#include <sys/stat.h>

#include <map>
#include <set>
#include <vector>

#include "file_system/fs/xattr/acl.h"
#include "runtime/base/checksum.h"
#include "runtime/base/number.h"
#include "runtime/base/testing/rare.h"
#include "schema/format/xattrs.h"
#include "sim/checkers/reference.h"
#include "sim/cluster/snapshot_look.h"
#include "sim/workloads/posix.h"

namespace plumeria::sim {
namespace {

enum class Do {
  make_file,
  open,
  truncate,
  sync,
  sync_directory,
  make_directory,
  make_node,
  remove_directory,
  unlink,
  rename,
  link,
  symlink,
  read_link,
  stat,
  list,
  change_mode,
  change_owner,
  set_times,
  set_xattr,
  remove_xattr,
  see_xattrs,
  // On an open file:
  close,
  read,
  map_load,
  seek,
  stat_open,
  link_open,
  sync_open,
  flock,
  lock_bytes,
  test_bytes,
  // On one that is open for writing:
  write,
  map_store,
  space,
  truncate_open,
};
constexpr const char* kind_names[] = {
    "make_file", "open",   "truncate", "sync",    "fsyncdir", "mkdir",       "mknod",
    "rmdir",     "unlink", "rename",   "link",    "symlink",  "readlink",    "stat",
    "list",      "chmod",  "chown",    "utimens", "setxattr", "removexattr", "getxattr",
    "close",     "read",   "load",     "seek",    "fstat",    "linkat",      "fsync",
    "flock",     "setlk",  "getlk",    "write",   "store",    "fallocate",   "ftruncate"};
constexpr std::uint64_t kinds = std::size(kind_names);
static_assert(kinds == static_cast<std::uint64_t>(Do::truncate_open) + 1);
constexpr std::size_t open_max = 16, recent_max = 12;
// A longer target may take room from the extended attributes, as the size of inodes has it.
constexpr std::uint64_t short_target_max = 192;

struct Call {
  Do what{};
  std::string path, other;
  std::uint64_t offset = 0, size = 0, number = 0;
  std::uint32_t flags = 0;
  std::optional<std::uint32_t> uid, gid;
  std::optional<WallTime> atime, mtime;
  Bytes value;  // of the extended attribute `other`
  lock::Mode mode = lock::Mode::none;
  OpenFlags open_flags;
  std::optional<Descriptor> descriptor;  // the kernel's own
};

std::string text_of(const Status& status) {
  return status ? "ok"
                : absl::StrCat("error ", static_cast<int>(status.error().code), " ",
                               std::string(describe(status.error().code)));
}
template <class T>
std::string text_of_error(const Result<T>& result) {
  return text_of(Status(fail(result.error())));
}

// Times that are set lie before 1970; those of a clock are not compared.
bool was_set(WallTime time) { return raw(time) < 0; }

std::string text_of(const Attributes& a) {
  const bool sized = (a.mode & type_mask) != type_directory;
  return absl::StrCat("mode ", absl::Hex(a.mode), " links ", a.links, " uid ", a.uid, " gid ",
                      a.gid, sized ? absl::StrCat(" size ", a.size) : "",
                      a.rdev != 0 ? absl::StrCat(" device ", a.rdev) : "",
                      was_set(a.atime) ? absl::StrCat(" atime ", raw(a.atime)) : "",
                      was_set(a.mtime) ? absl::StrCat(" mtime ", raw(a.mtime)) : "");
}
std::string text_of(const std::string& text) { return text; }
std::string text_of(std::uint64_t number) { return absl::StrCat(number); }
std::string text_of(const Bytes& data) {
  return absl::StrCat(data.size(), " bytes, ", checksum(data));
}
std::string text_of(const std::vector<ListedName>& entries) {
  std::string text;
  for (const ListedName& entry : entries) {
    absl::StrAppend(&text, entry.name, ":", absl::Hex(entry.type), " ");
  }
  return text;
}
template <class T>
std::string text_of(const Result<T>& result) {
  return result ? text_of(*result) : text_of_error(result);
}

Bytes pattern(std::uint64_t number, std::uint64_t size) {
  Bytes bytes(size);
  RandomStream random(number);
  for (std::byte& byte : bytes) byte = static_cast<std::byte>(random.next() | 1);
  return bytes;
}

Task<Result<std::string>> describe_xattrs(Kernel* kernel, std::string path) {
  CO_TRY(const std::vector<std::string> names, co_await kernel->listxattr(path));
  std::string text;
  for (const std::string& name : names) {
    CO_TRY(const std::optional<Bytes> value, co_await kernel->getxattr(path, name));
    absl::StrAppend(&text, " ", name, "=", value ? absl::StrCat(checksum(*value)) : "gone");
  }
  co_return text;
}

// Where holes are is a file system's own choice, but the next one must read as zeros.
Task<Status> check_next_hole(Kernel* kernel, Descriptor file, std::uint64_t offset) {
  CO_TRY(const Attributes attributes, co_await kernel->fstat(file));
  CO_TRY(const std::uint64_t hole, co_await kernel->seek(file, offset, true));
  if (hole < offset || hole > attributes.size) co_return fail(Errc::range);
  const auto data = co_await kernel->seek(file, hole, false);
  if (!data && data.error().code != Errc::no_device) co_return fail(data.error());
  if (data && (*data <= hole || *data >= attributes.size)) co_return fail(Errc::range);
  const auto length = static_cast<std::uint32_t>(data.value_or(attributes.size) - hole);
  CO_TRY(const Bytes bytes, co_await kernel->pread(file, hole, length));
  co_return all_zero(bytes) ? Status() : fail(Errc::corrupt);
}

// A store changes the mtime when its page is written, so that is not left open where it would show.
Task<Status> store_mapped(Kernel* kernel, Descriptor file, std::uint64_t offset, Bytes data) {
  CO_TRY(const Attributes before, co_await kernel->fstat(file));
  CO_TRY_STATUS(co_await kernel->store(file, offset, std::move(data)));
  if (was_set(before.mtime)) co_return co_await kernel->msync(file);
  co_return Status();
}

Task<std::string> perform_on_path(Kernel* kernel, Call call) {
  const std::string& path = call.path;
  switch (call.what) {
    case Do::truncate:
      co_return text_of(co_await kernel->truncate(path, call.size));
    case Do::sync:
      co_return text_of(co_await kernel->sync());
    case Do::sync_directory:
      co_return text_of(co_await kernel->fsync_directory(path));
    case Do::make_directory:
      co_return text_of(co_await kernel->mkdir(path, 0755));
    case Do::make_node:
      co_return text_of(
          co_await kernel->mknod(path, call.flags, static_cast<std::uint32_t>(call.number)));
    case Do::remove_directory:
      co_return text_of(co_await kernel->rmdir(path));
    case Do::unlink:
      co_return text_of(co_await kernel->unlink(path));
    case Do::rename:
      co_return text_of(co_await kernel->rename(path, call.other, call.flags));
    case Do::link:
      co_return text_of(co_await kernel->link(path, call.other));
    case Do::symlink:
      co_return text_of(co_await kernel->symlink(call.other, path));
    case Do::read_link:
      co_return text_of(co_await kernel->readlink(path));
    case Do::stat:
      co_return text_of(co_await kernel->stat(path));
    case Do::list:
      co_return text_of(co_await kernel->list(path));
    case Do::change_mode:
      co_return text_of(co_await kernel->chmod(path, call.flags));
    case Do::change_owner:
      co_return text_of(co_await kernel->chown(path, call.uid, call.gid));
    case Do::set_times:
      co_return text_of(co_await kernel->utimens(path, call.atime, call.mtime));
    case Do::set_xattr: {
      const auto found = co_await kernel->stat(path);
      if (found && S_ISLNK(found->mode) && found->size > short_target_max) co_return "left out";
      co_return text_of(co_await kernel->setxattr(path, call.other, call.value, call.flags));
    }
    case Do::remove_xattr:
      co_return text_of(co_await kernel->removexattr(path, call.other));
    default:
      CHECK(call.what == Do::see_xattrs);
      co_return text_of(co_await describe_xattrs(kernel, path));
  }
}

Task<std::string> perform_on_file(Kernel* kernel, Descriptor file, Call call) {
  const auto size = static_cast<std::uint32_t>(call.size);
  const std::uint64_t offset = call.offset;
  switch (call.what) {
    case Do::close:
      co_return text_of(co_await kernel->close(file));
    case Do::read:
      co_return text_of(co_await kernel->pread(file, offset, size));
    case Do::map_load:
      co_return text_of(co_await kernel->load(file, offset, size));
    case Do::seek:
      co_return text_of(co_await check_next_hole(kernel, file, offset));
    case Do::stat_open:
      co_return text_of(co_await kernel->fstat(file));
    case Do::link_open:
      co_return text_of(co_await kernel->link_open(file, call.path));
    case Do::sync_open:
      co_return text_of(co_await kernel->fsync(file, call.number % 2 == 0));
    case Do::flock:
      co_return text_of(co_await kernel->flock(file, call.mode, false));
    case Do::lock_bytes:
      co_return text_of(co_await kernel->lock_bytes(file, offset, offset + size, call.mode));
    case Do::test_bytes:
      co_return text_of(co_await kernel->could_lock_bytes(file, offset, offset + size, call.mode));
    case Do::write: {
      Bytes data = pattern(call.number, size);
      co_return text_of(co_await kernel->pwrite(file, offset, std::move(data)));
    }
    case Do::map_store: {
      Bytes data = pattern(call.number, size);
      co_return text_of(co_await store_mapped(kernel, file, offset, std::move(data)));
    }
    case Do::space:
      co_return text_of(co_await kernel->fallocate(file, offset, size, call.flags));
    default:
      CHECK(call.what == Do::truncate_open);
      co_return text_of(co_await kernel->ftruncate(file, size));
  }
}

Task<std::string> perform_open(Kernel* kernel, Call call, std::optional<Descriptor>* opened) {
  const auto result = co_await kernel->open(call.path, call.open_flags, 0644);
  if (!result) co_return text_of_error(result);
  *opened = *result;
  co_return "ok";
}

// What a call answers, as text; a descriptor that it opened goes to `opened`.
Task<std::string> perform(Kernel* kernel, const Call& call, std::optional<Descriptor>* opened) {
  if (call.descriptor) return perform_on_file(kernel, *call.descriptor, call);
  if (call.what == Do::make_file || call.what == Do::open)
    return perform_open(kernel, call, opened);
  return perform_on_path(kernel, call);
}

std::string text_of(const Call& call, std::size_t mount) {
  return absl::StrCat("mount", mount, " ", kind_names[static_cast<int>(call.what)], " ", call.path,
                      " ", call.other, " offset ", call.offset, " size ", call.size, " flags ",
                      call.flags);
}

class TreeRun {
 public:
  TreeRun(Cluster& cluster, Nemesis& nemesis, RandomStream random, bool has_quota)
      : has_quota_(has_quota),
        cluster_(cluster),
        nemesis_(nemesis),
        random_(random),
        reference_node_(cluster.simulation().add_node("reference")),
        reference_kernel_(reference_node_, KernelOptions{}, 1, reference_tasks_) {
    reference_kernel_.set_operations(&reference_);
  }
  ~TreeRun() { reference_node_.crash(); }

  std::string run(std::uint64_t calls, std::uint64_t* done) {
    for (; *done < calls; ++*done) {
      if (random_.with_probability(1, 15)) {
        const Duration delay = random_.between(Duration{0}, Duration(3ms));
        Nemesis* nemesis = &nemesis_;
        cluster_.simulation().after(delay, [nemesis] { nemesis->strike(); });
      }
      if (random_.with_probability(1, 70)) make_snapshot();
      std::string difference = one_call();
      if (!difference.empty()) return difference;
      nemesis_.watch();
      if (random_.with_probability(1, 50)) {
        const std::size_t mount = random_.below(cluster_.mounts());
        if (cluster_.is_up(mount)) cluster_.kernel(mount).shrink();
      }
    }
    nemesis_.heal();
    cluster_.wait_until_all_up(300s);
    std::string difference = compare_trees();
    return difference.empty() ? compare_snapshots() : difference;
  }

 private:
  struct Open {
    std::size_t mount = 0;
    Descriptor descriptor{}, reference{};
    bool writable = false;
  };

  template <class T>
  T one_of(std::initializer_list<T> choices) {
    return choices.begin()[random_.below(choices.size())];
  }
  std::uint32_t below(std::uint32_t limit) {
    return static_cast<std::uint32_t>(random_.below(limit));
  }

  std::string random_name() {
    const std::size_t length = random_.with_probability(1, 12) ? fs::name_max : 1;
    return std::string(length, static_cast<char>('a' + random_.below(4)));
  }
  std::string random_path() {
    std::string path =
        random_.with_probability(1, 2) ? recent_[random_.below(recent_max)] : random_name();
    while (random_.with_probability(1, 4)) path += "/" + random_name();
    return path;
  }

  // Small and large offsets and sizes, on and off the borders of pages and of the small blocks.
  std::uint64_t random_offset() {
    constexpr std::uint64_t centres[] = {0, 100, 3600, 4096, 8192, 65536, 100'000};
    const std::uint64_t centre = centres[random_.below(std::size(centres))];
    return random_.with_probability(1, 2) ? centre : centre + random_.below(3000);
  }

  Bytes random_list() {
    constexpr std::uint16_t owner = 1, user = 2, group = 4, mask = 16, others = 32;  // tags
    fs::Acl list;
    const bool is_minimal = random_.with_probability(1, 4);
    for (const std::uint16_t tag : {owner, user, group, mask, others}) {
      if (is_minimal && (tag == user || tag == mask)) continue;
      list.push_back({tag, static_cast<std::uint16_t>(below(8)), tag == user ? 7 : ~0u});
    }
    return fs::encode_acl(list);
  }

  Do random_kind(const Open* open) {
    constexpr auto on_paths = static_cast<std::uint64_t>(Do::close);
    if (open == nullptr) {
      return random_.with_probability(1, 6) ? one_of({Do::make_file, Do::open, Do::unlink})
                                            : static_cast<Do>(random_.below(on_paths));
    }
    if (open_.size() > open_max) return Do::close;
    const Do what = random_.with_probability(1, 4)
                        ? one_of({Do::write, Do::read})
                        : static_cast<Do>(on_paths + random_.below(kinds - on_paths));
    return what >= Do::write && !open->writable ? Do::read : what;
  }

  OpenFlags random_open_flags(bool create) {
    OpenFlags flags;
    flags.create = create;
    flags.nameless = create && random_.with_probability(1, 8);
    flags.exclusive = create && random_.with_probability(1, 3);
    flags.writable = create || random_.with_probability(1, 2);
    flags.truncate = flags.writable && random_.with_probability(1, 6);
    flags.append = flags.writable && random_.with_probability(1, 4);
    flags.durable = flags.writable && random_.with_probability(1, 8);
    return flags;
  }

  Call random_call(const Open* open) {
    Call call;
    call.what = random_kind(open);
    call.path = random_path();
    call.other = random_path();
    call.offset = random_offset();
    call.size =
        random_.with_probability(1, 3) ? random_.between(1, 20'000) : random_.between(1, 600);
    call.number = random_.next();
    choose_arguments(call);
    return call;
  }

  // Those that differ from kind to kind.
  void choose_arguments(Call& call) {
    switch (call.what) {
      case Do::make_file:
      case Do::open:
        call.open_flags = random_open_flags(call.what == Do::make_file);
        if (call.open_flags.nameless && random_.with_probability(1, 2)) call.path = "";
        break;
      case Do::rename:
        if (random_.with_probability(1, 4)) call.flags = below(6);
        break;
      case Do::symlink:
        if (random_.with_probability(1, 3))
          call.other.resize(std::min(call.size, fs::symlink_max), 't');
        break;
      case Do::make_node:
        call.flags = one_of<std::uint32_t>({S_IFREG, S_IFIFO, S_IFSOCK, S_IFCHR, S_IFBLK}) | 0666;
        if (!S_ISCHR(call.flags) && !S_ISBLK(call.flags)) call.number = 0;
        break;
      case Do::change_mode:
        call.flags = below(010000);
        break;
      case Do::change_owner:
        if (random_.with_probability(1, 2)) call.uid = 1000 + below(2);
        if (random_.with_probability(1, 2)) call.gid = 1000 + below(2);
        break;
      case Do::set_times:
        if (random_.with_probability(2, 3)) call.atime = WallTime{-1 - std::int64_t{below(1000)}};
        if (random_.with_probability(2, 3)) call.mtime = WallTime{-1 - std::int64_t{below(1000)}};
        break;
      case Do::space:
        call.flags = one_of<std::uint32_t>({0, FALLOC_FL_KEEP_SIZE, FALLOC_FL_ZERO_RANGE,
                                            FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                                            FALLOC_FL_ZERO_RANGE | FALLOC_FL_KEEP_SIZE});
        if (has_quota_ && (call.flags & FALLOC_FL_PUNCH_HOLE) == 0) {
          call.flags &= ~std::uint32_t{FALLOC_FL_KEEP_SIZE};
        }
        break;
      case Do::set_xattr:
      case Do::remove_xattr:
        call.other = one_of<std::string_view>(
            {"user.x", "trusted.x", "security.x", fs::access_acl_name, fs::default_acl_name});
        call.size = random_.with_probability(1, 3) ? below(format::xattr_value_max + 1)
                                                   : std::min<std::uint64_t>(call.size, 3000);
        call.value =
            call.other.starts_with("system.") ? random_list() : pattern(call.number, call.size);
        call.flags = below(3);
        break;
      case Do::list:
      case Do::sync_directory:
        if (random_.with_probability(1, 3)) call.path = "";
        break;
      case Do::truncate:
      case Do::truncate_open:
        call.size = random_offset();
        break;
      case Do::map_store:
      case Do::map_load:
        call.size = std::min(call.size, 4096 - call.offset % 4096);
        break;
      case Do::flock:
      case Do::lock_bytes:
      case Do::test_bytes:
        call.offset = below(8);
        call.size = below(8);
        call.mode = one_of({lock::Mode::shared, lock::Mode::exclusive});
        if (call.what != Do::test_bytes && random_.with_probability(1, 4))
          call.mode = lock::Mode::none;
        break;
      default:
        break;
    }
  }

  std::string one_call() {
    std::size_t at = 0;
    const bool on_open = !open_.empty() && random_.with_probability(1, 2);
    std::size_t mount = random_.below(cluster_.mounts());
    if (on_open) {
      at = random_.below(open_.size());
      mount = open_[at].mount;
    }
    Call call = random_call(on_open ? &open_[at] : nullptr);
    if (on_open) call.descriptor = open_[at].descriptor;
    if (call.mtime && is_regular(call.path)) write_mapped_pages();
    if (call.what == Do::map_store) stored_into_.insert(mount);
    cluster_.simulation().trace("tree", text_of(call, mount));
    if (!cluster_.is_up(mount)) cluster_.wait_until_all_up(300s);
    std::optional<Descriptor> opened, reference_opened;
    const std::string got = cluster_.run(mount, perform(&cluster_.kernel(mount), call, &opened));
    Call same = call;
    if (on_open) same.descriptor = open_[at].reference;
    const std::string wanted = cluster_.simulation().run(
        reference_node_, perform(&reference_kernel_, same, &reference_opened));
    if (got != wanted) {
      return absl::StrCat(text_of(call, mount), ": got '", got, "', not '", wanted, "'");
    }
    if (got == "ok" && !on_open && !call.path.empty()) {
      recent_[random_.below(recent_max)] = call.what == Do::rename ? call.other : call.path;
    }
    if (opened) {
      open_.push_back(Open{mount, *opened, *reference_opened, call.open_flags.writable});
    }
    if (call.what == Do::close) open_.erase(open_.begin() + static_cast<std::ptrdiff_t>(at));
    return "";
  }

  std::string compare_trees() {
    const std::string wanted =
        cluster_.simulation().run(reference_node_, describe_tree(&reference_kernel_, ""));
    for (std::size_t i = 0; i < cluster_.mounts(); ++i) {
      const std::string got = cluster_.run(i, describe_tree(&cluster_.kernel(i), ""));
      if (got != wanted) {
        return absl::StrCat("the tree on mount", i, " is\n", got, "and not\n", wanted);
      }
    }
    return "";
  }

  bool is_regular(const std::string& path) {
    const auto found = cluster_.simulation().run(reference_node_, reference_kernel_.stat(path));
    return found && S_ISREG(found->mode);
  }

  void write_mapped_pages() {
    for (std::size_t i = 0; i < cluster_.mounts(); ++i) {
      if (!cluster_.is_up(i)) cluster_.wait_until_all_up(300s);
      if (stored_into_.erase(i) > 0) (void)cluster_.run(i, cluster_.kernel(i).sync());
    }
    (void)cluster_.simulation().run(reference_node_, reference_kernel_.sync());
  }

  // Between two calls, so the reference is in the same state. What mappings have changed is
  // nobody's before the kernel writes it.
  void make_snapshot() {
    const std::size_t mount = random_.below(cluster_.mounts());
    write_mapped_pages();
    const std::string name = absl::StrCat("s", snapshots_.size());
    const auto made = cluster_.try_run(mount, cluster_.mount(mount).create_snapshot(name));
    if (!made || !*made) return;  // Its mount has died, or lost its lease.
    rarely<"tree: a snapshot is made">();
    snapshots_[(*made)->id] = {
        name, cluster_.simulation().run(reference_node_, describe_tree(&reference_kernel_, ""))};
  }

  std::string compare_snapshots() {
    for (const auto& [id, snapshot] : snapshots_) {
      const SnapshotLook look = look_at_snapshot(cluster_.backend(), id);
      if (look.tree != snapshot.tree) {
        return absl::StrCat("snapshot ", snapshot.name, " shows\n", look.tree, "and not\n",
                            snapshot.tree);
      }
      if (!look.problems.empty()) {
        return absl::StrCat("fsck of snapshot ", snapshot.name, ": ", look.problems[0]);
      }
      const Status removed = cluster_.run(0, cluster_.mount(0).delete_snapshot(snapshot.name));
      if (!removed) return absl::StrCat("a snapshot stays: ", removed.error().message());
    }
    return "";
  }

  const bool has_quota_;
  Cluster& cluster_;
  Nemesis& nemesis_;
  RandomStream random_;
  struct TakenSnapshot {
    std::string name, tree;
  };
  std::map<disk::SnapshotId, TakenSnapshot> snapshots_;
  std::set<std::size_t> stored_into_;  // mounts whose kernel may have dirty pages of mappings
  Node& reference_node_;
  ReferenceFileSystem reference_;
  TaskScope reference_tasks_;
  Kernel reference_kernel_;
  std::vector<Open> open_;
  std::vector<std::string> recent_{recent_max, "a"};  // paths with which a call has succeeded
};

}  // namespace

Task<std::string> describe_tree(Kernel* kernel, std::string path) {
  auto attributes = co_await kernel->stat(path);
  if (!attributes) co_return absl::StrCat(path, ": ", text_of_error(attributes), "\n");
  std::string text;
  const std::uint32_t type = attributes->mode & type_mask;
  if (!path.empty()) text = absl::StrCat(path, ": ", text_of(*attributes));
  if (type == type_symlink) {
    auto target = co_await kernel->readlink(path);
    absl::StrAppend(&text, " -> ", target ? *target : text_of_error(target));
  }
  auto xattrs = co_await describe_xattrs(kernel, path);
  if (!xattrs) co_return absl::StrCat(text, " ", text_of_error(xattrs), "\n");
  text += *xattrs;
  if (type == type_regular) {
    auto descriptor = co_await kernel->open(path, OpenFlags{}, 0);
    if (!descriptor) co_return absl::StrCat(text, " ", text_of_error(descriptor), "\n");
    const auto size = static_cast<std::uint32_t>(attributes->size + 1);
    auto data = co_await kernel->pread(*descriptor, 0, size);
    absl::StrAppend(&text, " content ", data ? absl::StrCat(checksum(*data)) : text_of_error(data));
    (void)co_await kernel->close(*descriptor);
  }
  text += "\n";
  if (type != type_directory) co_return text;
  auto listed = co_await kernel->list(path);
  if (!listed) co_return absl::StrCat(text, text_of_error(listed), "\n");
  for (const ListedName& entry : *listed) {
    const std::string below = path.empty() ? entry.name : absl::StrCat(path, "/", entry.name);
    text += co_await describe_tree(kernel, below);
  }
  co_return text;
}

std::string run_tree(Cluster& cluster, Nemesis& nemesis, RandomStream random,
                     TreeRunOptions options, std::uint64_t* calls_done) {
  TreeRun run(cluster, nemesis, random, options.has_quota);
  return run.run(options.calls, calls_done);
}

}  // namespace plumeria::sim
