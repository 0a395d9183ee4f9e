// A model of the kernel above one mount, including the part of the daemon that talks to it. It
// turns an application's system calls into requests, and caches as much as the replies allow.
//
// It caches dentries (positive and negative) and attributes until they time out, and data pages
// without a limit. Cached items are served without asking the mount, so an invalidation that is
// missing or too early shows as a stale result. It behaves as Linux with FUSE and write-through:
//
//   - A path needs the attributes of each directory before it uses a dentry there.
//   - Dentries, open files and calls keep an inode. After the last of them it is forgotten.
//   - A READ locks its pages until its reply fills them, and an invalidation waits for that.
//   - A direct handle reads and writes past the pages. A WRITE through a cached handle changes them
//     before the mount has ordered it.
//   - A shared mapping changes a cached page without any request. The dirty page is written at any
//     time, at msync or fsync, or at the latest when the mount invalidates the pages.
//   - Changes of one directory, and writes of one file, are serialized (the inode's i_rwsem).
//
// The daemon's side decides with the production classes of fuse/cache/policy
// (docs/design/kernel.md). Unlike Linux, the model takes each reply at once, never ignores a size,
// and always sends a RENAME. So it has no use for RepliesInFlight, SizeBelief and placeholders.
//
// Coverage   A reply is cached only if it carries a pin of that inode's lock.
// Ownership  Borrows the operations, which are set before the first call and outlive the last one.
// Threads    The node's executor. Each life of a mount has its own Kernel, which dies with the
//            process.
// Errors     What an application would see; Errc::io for a mount that lost its lease.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "file_system/fs/operations.h"
#include "node/fuse/cache/policy/dentry_table.h"
#include "node/fuse/cache/policy/inode_names.h"
#include "node/fuse/cache/policy/known_inodes.h"
#include "node/fuse/cache/policy/old_files.h"
#include "node/fuse/cache/policy/open_handles.h"
#include "node/fuse/cache/policy/pending_writes.h"
#include "node/fuse/cache/policy/retained_pages.h"
#include "node/fuse/timeouts.h"
#include "node/mount/kernel_cache.h"
#include "node/mount/losses/lock_holders.h"
#include "runtime/base/coro/async.h"
#include "sim/cluster/kernel/gate.h"
#include "sim/cluster/kernel/processes.h"
#include "sim/world/world.h"

namespace plumeria::sim {

using fs::Attributes;
using fs::InodeNumber;

enum class Descriptor : std::uint32_t {};

// Flags of open(), named as in open(2); independent of the host's numbers except where they are
// handed on to fs::Operations.
struct OpenFlags {
  bool writable = false;
  bool create = false, exclusive = false, truncate = false, append = false;
  bool nameless = false;    // O_TMPFILE: the path is that of a directory
  bool durable = false;     // O_DSYNC
  bool write_only = false;  // with `writable`: O_WRONLY instead of O_RDWR
};

struct ListedName {
  std::string name;
  std::uint32_t type = 0;  // S_IFMT bits
  friend bool operator==(const ListedName&, const ListedName&) = default;
};

struct KernelOptions {
  Duration request_time_max = 20us;  // of a request to the daemon, or of its answer
  // The kernel writes dirty pages of mappings back by itself after at most this time.
  Duration write_back_max = 500ms;
  std::uint32_t read_ahead_pages_min = 1, read_ahead_pages = 4;  // of a READ
  // Linux 6.6 or later. Otherwise a handle for reading and writing is cached, unless it appends.
  bool direct_may_map = true;
  // Changing files are read through direct handles, as on a real mount. Most files of a short run
  // are changing, so with this few reads use the page cache.
  bool reads_changing_directly = false;
  // Of dentries and attributes. It is fuse::for_ever if no other mount can change the files, which
  // requires `direct_may_map`. A Cluster sets it as the daemon does.
  Duration cache_timeout = fuse::cache_timeout_max;
  // See fuse::OldFiles::Options. With zero, every regular file is old.
  std::optional<Duration> old_file_age = fuse::old_file_age;
  bool has_processes = false;  // The mount is given processes(), and tells them of their losses.
  // If set, all requests that change something have numbers, which follow this one. A journal needs
  // them. Otherwise only requests for data have numbers.
  std::optional<std::uint64_t> requests_before;
};

struct KernelCount {
  std::uint64_t calls = 0, requests = 0;
  std::uint64_t served_names = 0, served_attributes = 0, served_pages = 0;
  std::uint64_t direct_reads = 0, cached_writes = 0;
  std::uint64_t drops = 0, dirty_pages_at_drop = 0;
  std::uint64_t checks = 0, invalidated_names = 0, refused_renames = 0;
  std::uint64_t pruned_names = 0, forgets = 0;
  GateCount gates;
};

class Kernel final : public mount::KernelCache {
 public:
  // An inode that is not forgotten while this lasts, as with an O_PATH descriptor.
  struct Used {
    InodeNumber number{};
    std::shared_ptr<const void> use;
    operator InodeNumber() const { return number; }
  };

  // `tasks` is destroyed before the mount is.
  Kernel(Node& node, KernelOptions options, std::uint64_t seed, TaskScope& tasks);
  ~Kernel() override;
  Kernel(const Kernel&) = delete;
  Kernel& operator=(const Kernel&) = delete;

  void set_operations(fs::Operations* operations) { operations_ = operations; }
  const KernelCount& count() const { return count_; }
  mount::LockHolders& lock_holders() { return holders_; }
  Processes& processes() { return processes_; }
  // Makes the calls as those of this process.
  Task<Status> as(fs::Author author, Task<Status> calls) {
    return processes_.as(world_.executor, author, std::move(calls));
  }

  // System calls. Paths are relative to the root of the mount, without a leading slash; "" is it.
  Task<Result<Descriptor>> open(std::string path, OpenFlags flags, std::uint32_t mode);
  Task<Result<Used>> open_path(std::string path) { return must_find(std::move(path)); }
  Task<Status> close(Descriptor descriptor);
  Task<Result<Bytes>> pread(Descriptor descriptor, std::uint64_t offset, std::uint32_t size);
  // The number of bytes written; with `append` the offset does not matter.
  Task<Result<std::uint64_t>> pwrite(Descriptor descriptor, std::uint64_t offset, Bytes data);
  Task<Status> ftruncate(Descriptor descriptor, std::uint64_t size);
  // `mode` as fallocate(2).
  Task<Status> fallocate(Descriptor descriptor, std::uint64_t offset, std::uint64_t length,
                         std::uint32_t mode);
  Task<Status> fsync(Descriptor descriptor, bool data_only = false);
  Task<Result<Attributes>> fstat(Descriptor descriptor);
  // The size that the kernel uses without a request, as for FIONREAD.
  std::uint64_t cached_size(Descriptor descriptor) const {
    return inodes_.at(inode_of(descriptor))->size;
  }
  // SEEK_HOLE or SEEK_DATA.
  Task<Result<std::uint64_t>> seek(Descriptor descriptor, std::uint64_t offset, bool hole);

  // Shared mappings: loads and stores of bytes within one page; Errc::range beyond the file's last
  // page (SIGBUS).
  Task<Result<Bytes>> load(Descriptor descriptor, std::uint64_t offset, std::uint32_t size);
  Task<Status> store(Descriptor descriptor, std::uint64_t offset, Bytes data);
  Task<Status> msync(Descriptor descriptor);

  Task<Result<Attributes>> stat(std::string path);
  Task<Status> truncate(std::string path, std::uint64_t size);
  Task<Status> chmod(std::string path, std::uint32_t mode);
  Task<Status> chown(std::string path, std::optional<std::uint32_t> uid,
                     std::optional<std::uint32_t> gid);
  Task<Status> utimens(std::string path, std::optional<WallTime> atime,
                       std::optional<WallTime> mtime);
  // Nothing: there is no attribute of that name.
  Task<Result<std::optional<Bytes>>> getxattr(std::string path, std::string name);
  Task<Result<std::vector<std::string>>> listxattr(std::string path);
  Task<Status> setxattr(std::string path, std::string name, Bytes value, std::uint32_t flags);
  Task<Status> removexattr(std::string path, std::string name);
  Task<Status> mkdir(std::string path, std::uint32_t mode);
  Task<Status> mknod(std::string path, std::uint32_t mode, std::uint32_t rdev);
  Task<Status> rmdir(std::string path);
  Task<Status> unlink(std::string path);
  Task<Status> rename(std::string from, std::string to, std::uint32_t flags);
  Task<Status> link(std::string from, std::string to);
  Task<Status> link_open(Descriptor from, std::string to);  // linkat(2) with AT_EMPTY_PATH
  Task<Status> symlink(std::string target, std::string path);
  Task<Result<std::string>> readlink(std::string path);
  Task<Result<std::vector<ListedName>>> list(std::string path);  // without "." and ".."
  // The same in the order of readdir(3), and not by name.
  Task<Result<std::vector<ListedName>>> list_unsorted(std::string path);
  Task<Status> fsync_directory(std::string path);
  Task<Status> sync();

  Task<Status> flock(Descriptor descriptor, lock::Mode mode, bool wait);
  // F_OFD_SETLK and F_OFD_GETLK, of the bytes from `first` to `last`.
  Task<Status> lock_bytes(Descriptor descriptor, std::uint64_t first, std::uint64_t last,
                          lock::Mode mode);
  Task<Result<bool>> could_lock_bytes(Descriptor descriptor, std::uint64_t first,
                                      std::uint64_t last, lock::Mode mode);

  // Memory pressure: evicts clean pages, attributes and dentries at random.
  void shrink();
  // Evicts all dentries, and with them every inode that is not in use.
  void drop_caches();
  InodeNumber inode_of(Descriptor descriptor) const;
  // As getcwd(2), which sends no request. The path begins with a slash.
  std::string path_of(InodeNumber directory) const { return names_.path_of(directory); }
  // For checkers: "attributes", "pages" or the "name" of an old file, if they would be served
  // without its lock, and otherwise nothing. Other names depend on their directory's attributes.
  std::string what_is_cached(InodeNumber inode) const;

  // mount::KernelCache.
  void hold(InodeNumber inode) override;
  Task<void> drop(InodeNumber inode, mount::Invalidation what) override;
  void release(InodeNumber inode) override;
  void granted(InodeNumber inode, bool is_intact) override;
  bool keeps_write(InodeNumber inode) const override;
  void catch_up() override;
  Task<bool> invalidate_all(TimePoint deadline) override;
  Task<void> write_pages_back(InodeNumber inode) override { (void)co_await write_back(inode); }
  std::vector<InodeNumber> mapped_files() const override { return processes_.mapped_files(); }
  void on_held_up(HeldUp handler) override { held_up_ = std::move(handler); }
  void attributes_changed(InodeNumber inode) override { forget_attributes(inode); }
  InodeNumber inode_at(fs::Dentry dentry) const override { return names_.inode_at(dentry); }
  std::string name_of(InodeNumber inode) const override {
    return names_.last_name(inode).value_or(fuse::Name()).text;
  }

  // fs::Upcalls.
  std::uint64_t cached_generation(InodeNumber inode) const override {
    return known_.generation(inode);
  }
  bool may_hold(InodeNumber inode) const override;
  std::vector<InodeNumber> cached_inodes() const override { return known_.all(); }
  bool is_directory(InodeNumber inode) const override { return known_.is_directory(inode); }
  InodeNumber directory_of(InodeNumber inode) const override { return names_.last_parent(inode); }
  bool has_old_file(fs::Dentry dentry, InodeNumber inode) const override {
    return old_files_.is_cached(now(), dentry, inode);
  }
  void prune(InodeNumber inode) override;
  Task<void> follow_directory(InodeNumber directory) override;
  void follow_file(const lock::FileChange& change, Callback done) override;
  bool caches_writes(InodeNumber inode) const override { return handles_.has_cached_writer(inode); }
  bool may_have_pages(InodeNumber inode) const override;
  bool may_have_dirty_pages(InodeNumber inode) const override;
  // The model's callers have every capability, and none is killed.
  fs::Credentials credentials_of(const fs::Caller&, const fs::Permissions&) const override {
    return fs::Credentials::of_root();
  }
  bool may_take_effect(std::uint64_t) override { return true; }
  bool is_unanswered(std::uint64_t request) const override {
    return unanswered_->contains(request);
  }
  bool is_rename_source(fs::Dentry dentry, InodeNumber file) const override;
  void renamed(fs::Dentry from, fs::Dentry to, InodeNumber moved, InodeNumber exchanged) override;
  void lost_data(InodeNumber inode) override;

  static constexpr std::uint64_t page_size = 4096;

 private:
  struct Page {
    std::array<std::byte, page_size> bytes{};
    bool dirty = false;
  };
  struct Inode;
  // Held by dentries, open files and calls. The inode is forgotten when the last one ends.
  using Use = std::shared_ptr<const Inode>;
  using Pins = std::vector<clerk::Pin>;
  struct Found {
    std::optional<InodeNumber> inode;  // nothing: the name is absent
    std::uint32_t type = 0;
    Use use;
  };
  struct Entry {
    Found found;
    TimePoint valid_until{};  // It keeps its inode beyond that.
  };
  struct Inode {
    Inode(World world, InodeNumber n, GateCount& count)
        : number(n), changing(world.executor), checking(world.executor), gate(world, count) {}

    void invalidate_attributes();
    // Whether a request is reading or writing the page.
    bool is_busy(std::uint64_t page) const {
      return reading.contains(page) || writing.contains(page);
    }
    bool is_dirty(std::uint64_t page) const;
    bool has_dirty_pages() const;
    void erase_clean_pages(fuse::Range range);
    // The pages beyond `end` go, and the last one is zero from there on.
    void cut_pages(std::uint64_t end);
    // Changes the pages that are there, and makes those that the data fill wholly.
    void copy_into_pages(std::uint64_t offset, ByteView data);

    InodeNumber number;
    std::uint64_t generation = 0;  // 0: never seen
    std::weak_ptr<const Inode> use;
    std::uint64_t lookups = 0;  // for FORGET
    std::optional<Attributes> attributes;
    TimePoint attributes_valid_until{};
    // i_size. It is right only while `size_valid`, which no timeout ends: mappings never ask again.
    std::uint64_t size = 0;
    bool size_valid = false;
    Mutex changing;  // i_rwsem, held by those who change

    // Of a directory.
    std::map<std::string, Entry> entries;
    fuse::Name place;  // its one dentry
    Mutex checking;

    // Of a regular file. Gate::changed() also tells of changes to `reading`, `writing` and
    // `truncating`.
    std::map<std::uint64_t, Page> pages;
    std::set<std::uint64_t> reading;  // pages that are locked and empty until a READ is answered
    std::set<std::uint64_t> writing;  // pages with a WRITE of a dirty page under way
    bool truncating = false;          // no dirty page is sent meanwhile
    Gate gate;
  };
  struct File {
    InodeNumber inode{};
    Use use;
    fs::HandleId handle{};
    OpenFlags flags;
    bool is_direct = false;
    bool has_file_lock = false, has_byte_locks = false;
  };
  struct Resolved {  // where a path leads, all but its last name walked
    InodeNumber parent{};
    std::string name;  // empty: the root itself
    Use use;           // of the parent
  };

  // A request is unanswered while this lasts. A temporary lasts until its co_await has returned.
  struct Request {
    fs::Caller caller;
    std::shared_ptr<const void> unanswered;
    operator fs::Caller() const { return caller; }
  };

  // model.cc
  Request new_request(fs::Caller by = {});
  std::shared_ptr<const void> await_answer(std::uint64_t request);
  TimePoint now() const { return world_.clock.now(); }
  bool is_alone() const { return options_.cache_timeout == fuse::for_ever; }
  TimePoint valid_until(Duration timeout) const;
  bool is_old(const Attributes& file) const;
  Inode& inode_at(InodeNumber number);
  static bool covered(const Pins& pins, InodeNumber inode);
  Task<void> request_time();
  void trace(const char* what, InodeNumber inode, std::uint64_t number = 0);
  void take_attributes(const Attributes& attributes, bool is_covered);
  void forget_attributes(InodeNumber inode);
  Task<Result<Attributes>> attributes_of(InodeNumber inode);
  Task<Status> refresh_size(InodeNumber inode);
  Task<void> reload(InodeNumber inode, Callback done);
  Task<void> wait_for_listeners(InodeNumber inode);
  Task<Status> change_attributes(std::string path, fs::Changes changes);

  // dentries.cc
  Task<Result<Found>> look_up(InodeNumber parent, std::string name);
  Found take_inode(const Attributes& attributes, const Pins& pins);
  // `is_new`: the request has made the name.
  Found take_entry(fs::Dentry dentry, const std::optional<Attributes>& attributes, const Pins& pins,
                   bool is_new);
  void put_entry(fs::Dentry dentry, Entry entry);
  std::optional<Entry> remove_entry(fs::Dentry dentry);
  void expire_entry(fs::Dentry dentry);
  Found entry_made(fs::Dentry dentry, const fs::Covered<Attributes>& made);
  void entry_removed(fs::Dentry dentry);
  Task<Status> check_entries(InodeNumber directory);
  void revoke_old_names(InodeNumber file, bool with_lease);
  void expire_old_names(InodeNumber directory);
  Use use_of(InodeNumber inode);
  Task<void> evict(InodeNumber inode);
  Task<void> prune_soon(InodeNumber inode);
  Task<void> look_up_new_path(InodeNumber directory, std::shared_ptr<bool> is_done);
  Task<Result<std::string>> true_path_of(InodeNumber directory);

  // names.cc
  Task<Result<Resolved>> resolve(std::string path);
  Task<Result<Found>> find(std::string path);
  Task<Result<Used>> must_find(std::string path);
  Task<Status> link_inode(InodeNumber inode, std::string to);
  Task<Status> try_rename(Resolved source, Resolved target, std::uint32_t flags);
  void directory_removed(InodeNumber directory);

  // files.cc
  Task<Result<Descriptor>> create(InodeNumber parent, std::string name, OpenFlags flags,
                                  std::uint32_t mode);
  Task<Result<Descriptor>> open_found(InodeNumber inode, OpenFlags flags);
  Descriptor add_file(InodeNumber inode, fs::HandleId handle, OpenFlags flags,
                      std::uint32_t host_flags, bool is_changing);
  Gate::Turn new_turn(fuse::DataKind kind, fuse::Range range);
  Task<Result<Bytes>> read_directly(InodeNumber inode, std::uint64_t offset, std::uint32_t size);
  Task<Result<Bytes>> read_in_page(InodeNumber inode, std::uint64_t offset, std::uint32_t size);
  Task<Result<Bytes>> fill_page(InodeNumber inode, std::uint64_t offset, std::uint32_t size);
  Task<Status> write_directly(File file, std::uint64_t offset, SharedBytes bytes);
  Task<Status> write_through_pages(File file, std::uint64_t offset, SharedBytes bytes);
  Task<Status> send_write(File file, Gate::Turn turn, SharedBytes bytes);
  Task<Result<fs::WriteReply>> write_once(File file, fuse::DataRequest request, SharedBytes bytes,
                                          fs::Access access);
  Task<Status> set_size(InodeNumber inode, std::uint64_t size);
  Task<Status> change_space(InodeNumber number, std::uint64_t offset, std::uint64_t length,
                            std::uint32_t mode);
  Task<Status> write_back(InodeNumber inode, fuse::Range range = fuse::Range());
  Task<Status> write_back_page(InodeNumber inode, std::uint64_t page);
  Task<void> write_back_later(InodeNumber inode, Duration delay);
  Task<Status> set_lock(File file, clerk::FileLock wanted, bool wait);
  Status check_locks(const File& file) const { return holders_.check(file.inode, file.handle); }

  // revokes.cc
  // `is_revoke`: the lock is held and is being revoked. Otherwise it is for discard().
  Task<void> drop_pages(InodeNumber inode, mount::Invalidation what, bool is_revoke);
  Task<void> wait_for_round(InodeNumber inode, bool is_revoke);
  // `unblocks`: it is part of a drop, and has the requests answered that it waits for.
  Task<void> invalidate_pages(InodeNumber inode, std::vector<fuse::Range> ranges, bool unblocks);
  Task<void> discard(InodeNumber inode, std::shared_ptr<std::uint64_t> left);
  void invalidate_around_requests(Inode& inode);
  Task<void> force_drops(Duration after);

  Result<File> file_of(Descriptor descriptor) const;
  fs::Caller caller() const { return fs::Caller{1000, 1000, 022}; }
  struct User final : fs::Unprivileged {
    bool is_in_group(std::uint32_t gid) const override { return gid == 1000; }
  };

  Node& node_;
  User user_;
  World world_;
  const KernelOptions options_;
  RandomStream random_;
  fs::Operations* operations_ = nullptr;
  std::map<InodeNumber, std::unique_ptr<Inode>> inodes_;
  std::map<Descriptor, File> files_;
  std::uint32_t last_descriptor_ = 2;
  std::uint64_t last_lock_request_ = 0, last_unique_ = 0;
  const std::shared_ptr<std::set<std::uint64_t>> unanswered_ =
      std::make_shared<std::set<std::uint64_t>>();
  Mutex renaming_;  // s_vfs_rename_mutex
  // The daemon's side.
  fuse::DentryTable dentries_;
  fuse::KnownInodes known_;
  fuse::InodeNames names_;
  fuse::OldFiles old_files_;
  fuse::OpenHandles handles_;
  fuse::RetainedPages retained_;
  fuse::PendingWrites pending_writes_;
  mount::LockHolders holders_;
  Processes processes_;
  HeldUp held_up_;
  KernelCount count_;
  TaskScope& tasks_;
  // Declared last, so that it ends before the dentries and files do.
  const std::shared_ptr<char> life_ = std::make_shared<char>();
};

}  // namespace plumeria::sim
