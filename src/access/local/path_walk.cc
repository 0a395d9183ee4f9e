#include "access/local/path_walk.h"

#include <absl/strings/escaping.h>
#include <absl/strings/str_split.h>

#include <deque>
#include <vector>

#include "access/runtime.h"
#include "admin/server.h"
#include "fs/operations.h"
#include "snapdir/snapshot_tree.h"
#include "json/json.h"
#include "os/file/host_path.h"

namespace plumeria::cli {
namespace {

constexpr Duration entry_answer_timeout = 3s;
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
    const std::string address = admin_address_of_connection(parent.mount->connection);
    // Another user's daemon cannot be asked, and the text may well be the name of a lock.
    if (!may_ask(address)) {
      if (!exists_for_kernel()) return false;
      return fail(no_answer_of_mount(parent.mount->directory));
    }
    const nlohmann::json question{
        {"ask", "entry"}, {"directory", parent.inode}, {"name", absl::CEscape(name)}};
    const Result<nlohmann::json> answer = ask(address, question, entry_answer_timeout);
    if (!answer) return fail(silence_of_mount(parent.mount->directory));
    if (answer->contains("error")) {
      return fail_because(Errc::io, path + ": " + codec::member<std::string>(*answer, "error"));
    }
    if (const auto blocked = codec::member<std::uint64_t>(*answer, "blocked"); blocked != 0) {
      is_blocked_ = true;
      if (answer->contains("inode")) places_.push_back({path, parent.mount, blocked});
    } else if (answer->contains("link")) {
      std::string target;
      if (!absl::CUnescape(codec::member<std::string>(*answer, "link"), &target)) return false;
      follow(target);
    } else {
      places_.push_back({path, parent.mount, codec::member<std::uint64_t>(*answer, "inode")});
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

}  // namespace

Result<std::optional<WalkedPath>> walk_to(const std::string& text) { return PathWalk(text).run(); }

Error silence_of_mount(const std::string& point) {
  if (!may_ask(admin_address_of_mount(point))) return no_answer_of_mount(point);
  return {
      Errc::unavailable,
      point +
          ": its daemon does not answer, and every call there waits for it; see plumeria-evict(1)"};
}

}  // namespace plumeria::cli
