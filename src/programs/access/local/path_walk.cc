#include "programs/access/local/path_walk.h"

#include <absl/strings/escaping.h>
#include <absl/strings/str_split.h>

#include <deque>

#include "file_system/fs/operations.h"
#include "node/fuse/connection/kernel_locks.h"
#include "node/fuse/connection/thread_state.h"
#include "node/snapdir/snapshot_tree.h"
#include "programs/access/asker.h"
#include "programs/access/local/mounts.h"
#include "programs/access/local/sockets.h"
#include "runtime/os/file/host_path.h"
#include "schema/lock/name.h"
#include "schema/stats/mount_figures.h"
#include "schema/stats/wait_chain.h"

namespace plumeria::access {
namespace {

constexpr Duration entry_answer_timeout = 3s, chain_answer_timeout = 10s;
constexpr int walked_links_max = 40;  // as in the kernel

class PathWalk {
 public:
  explicit PathWalk(const std::string& text) : text_(text) { prepend(os::absolute_path(text)); }

  Result<std::optional<WalkedPath>> run() {
    while (!names_.empty() && !is_blocked_) {
      const std::string name = std::move(names_.front());
      names_.pop_front();
      TRY(const bool exists, step(name));
      if (!exists || links_ > walked_links_max) return std::nullopt;
    }
    const Place& end = places_.back();
    if (!end.mount) return std::nullopt;
    return WalkedPath{*end.mount, end.path, end.inode, is_blocked_};
  }

 private:
  struct Place {
    std::string path;  // empty for the root
    std::optional<fuse::MountEntry> mount;
    std::uint64_t inode = 0;  // in a mount
  };

  void prepend(const std::string& path) {
    const std::vector<std::string> names = absl::StrSplit(path, '/', absl::SkipEmpty());
    names_.insert(names_.begin(), names.begin(), names.end());
    if (path.starts_with('/')) places_.resize(1);
  }
  void follow(const std::string& link) {
    ++links_;
    prepend(link);
  }

  bool exists_for_kernel() const {
    const auto found = fuse::mount_leading_to(text_, entry_answer_timeout);
    return found && *found;
  }

  // Returns false if there is no such name.
  Result<bool> step(const std::string& name) {
    if (name == ".." && places_.size() > 1) places_.pop_back();
    if (name == "." || name == "..") return true;
    if (name.size() > fs::name_max) return false;
    const Place parent = places_.back();
    const std::string path = parent.path + "/" + name;
    if (const std::optional<fuse::MountEntry> mount = fuse::find_mount(path)) {
      places_.push_back({path, mount, mount->is_whole ? 0 : fuse::bound_inode_of(*mount)});
    } else if (parent.mount) {
      return step_in_mount(parent, name, path);
    } else if (const std::optional<std::string> link = os::link_target(path)) {
      follow(*link);
    } else {
      places_.push_back({path, std::nullopt, 0});
    }
    return true;
  }

  Result<bool> step_in_mount(const Place& parent, const std::string& name,
                             const std::string& path) {
    const std::string address = admin_address(parent.mount->connection);
    // Another user's daemon cannot be asked, and the text may well be the name of a lock.
    if (!may_ask(address)) {
      if (!exists_for_kernel()) return false;
      return fail(no_answer_of_mount(parent.mount->directory));
    }
    const admin::AskEntry question{parent.inode, absl::CEscape(name)};
    const auto answer = ask_daemon(address, question, entry_answer_timeout);
    if (!answer && answer.error().code == Errc::io) {
      return fail_because(Errc::io, path + ": " + answer.error().message());
    }
    if (!answer) return fail(silence_of_mount(parent.mount->directory));
    if (answer->blocked != 0) {
      is_blocked_ = true;
      if (answer->inode != 0) places_.push_back({path, parent.mount, answer->blocked});
    } else if (answer->link) {
      std::string target;
      if (!absl::CUnescape(*answer->link, &target)) return false;
      follow(target);
    } else {
      places_.push_back({path, parent.mount, answer->inode});
      if (places_.back().inode != 0) return true;
      if (name != snapdir::snapshot_directory_name || !exists_for_kernel()) return false;
      return fail(Errc::invalid, text_ + " is part of a snapshot, which no mount can change");
    }
    return true;
  }

  const std::string text_;
  std::deque<std::string> names_;  // still to be walked
  std::vector<Place> places_ = std::vector<Place>(1);
  int links_ = 0;
  bool is_blocked_ = false;
};

// `own` describes the mount.
void add_kernel_locks(stats::LockReport& report, const WalkedPath& walked,
                      const stats::Party& own) {
  auto locks = fuse::kernel_locks_of(walked.mount.connection, report.name.number);
  // With the lock hook, the kernel repeats the flocks on a directory that the report has already.
  if (std::ranges::contains(report.holders, stats::Party::Kind::flock, &stats::Party::kind)) {
    std::erase_if(locks, [](const fuse::KernelLock& one) { return one.is_flock; });
  }
  for (std::size_t i = 0; i < locks.size(); ++i) {
    const fuse::KernelLock& one = locks[i];
    stats::Party party = own;
    party.kind = one.is_flock ? stats::Party::Kind::flock : stats::Party::Kind::fcntl;
    party.mode = one.is_exclusive ? lock::Mode::exclusive : lock::Mode::shared;
    if (!one.is_flock) party.range = one.range;
    party.process = stats::Process{.pid = one.pid};
    if (const auto state = fuse::process_of(one.pid)) {
      party.process = stats::Process{state->pid, state->uid, state->command, {}};
    }
    // The kernel lists waiters below the lock that they wait for.
    party.blocks = !one.is_waiting && i + 1 < locks.size() && locks[i + 1].is_waiting;
    (one.is_waiting ? report.waiters : report.holders).push_back(std::move(party));
  }
}

}  // namespace

Result<std::optional<WalkedPath>> walk_to(const std::string& text) { return PathWalk(text).run(); }

Result<admin::AskChain::Answer> chain_at(const WalkedPath& walked) {
  auto answer = ask_daemon(admin_address(walked.mount.connection), admin::AskChain{walked.inode},
                           chain_answer_timeout);
  if (!answer) return fail(silence_of_mount(walked.mount.directory));
  if (!answer->chain.locks.empty()) add_kernel_locks(answer->chain.locks[0], walked, answer->own);
  return answer;
}

}  // namespace plumeria::access
