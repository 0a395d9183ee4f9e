// The losses of changes that `plumeria sync` has not reported yet, and whose calls fail meanwhile
// (docs/design/leases.md, "Who hears of a loss"). Does no I/O.
//
// A loss belongs to the user who made the change. It *stops* the session in which the change was
// made, for as long as that session lives. Where there is no session, the user stands for it.
//
// Memory     save() returns less than 60,000 bytes. Beyond the bounds paths are left out, and more
//            sessions are stopped, but no loss is forgotten.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/functional/function_ref.h>

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "file_system/fs/author.h"
#include "runtime/base/bytes.h"
#include "runtime/base/result.h"

namespace plumeria::mount {

// Author::group has the process group in its lower half, and the session in its upper half. Each is
// 0 if the daemon cannot see it, and so is the session in an author from release 1.3.
constexpr std::uint32_t group_of(const fs::Author& author) {
  return static_cast<std::uint32_t>(author.group);
}
constexpr std::uint32_t session_of(const fs::Author& author) {
  return static_cast<std::uint32_t>(author.group >> 32);
}
constexpr std::uint64_t group_and_session(std::uint32_t group, std::uint32_t session) {
  return std::uint64_t{session} << 32 | group;
}

class UnacknowledgedLosses {
 public:
  static constexpr std::uint32_t unknown_user = ~std::uint32_t{0};
  static constexpr std::size_t users_max = 512, sessions_max = 1024;
  // In bytes: the paths of all users, those of one, and the text of report().
  static constexpr std::size_t paths_max = 36'000, paths_of_user_max = 12'000, report_max = 16'000;
  // In a report, the names of files follow this, each on a line of its own and escaped.
  static constexpr std::string_view list_heading = "changes of these files were lost:";

  struct Session {
    std::uint32_t id = 0, uid = 0;
    std::uint64_t leader = 0;  // tells the session from a later one with the same id
    void fields(auto& wire) { wire(id, uid, leader); }
  };

  // Names a file that has lost changes. Without `uid`, the next add() tells whose it is.
  void name(std::string path, std::optional<std::uint32_t> uid);
  // Records that these authors have lost changes. If they are of several users, and several files
  // were named without one, only root learns those. `leader_of` gives Session::leader for an id.
  void add(const std::vector<fs::Author>& authors,
           absl::FunctionRef<std::uint64_t(std::uint32_t)> leader_of);

  bool empty() const { return users_.empty(); }
  // Whether the caller's changes and its fsync fail.
  bool stops(const fs::Author& caller) const;
  // Fails if a sync of the mount has to: the caller is stopped or is root, or a loss is of its
  // user or of an unknown one. The error names the files that the caller may learn.
  Status report(const fs::Author& caller) const;
  // Forgets the losses of this user, or for root those of all.
  void acknowledge(std::uint32_t uid);

  // The sessions that are stopped, either all or those with this id. The id 0 stands for a user's
  // callers without a session.
  std::vector<Session> sessions(std::optional<std::uint32_t> id = {}) const;
  // Stops the session no longer. Its user's loss stays.
  void session_ended(const Session& session) { sessions_.erase({session.id, session.uid}); }

  // A format that outlives the program's version. It is empty if there is no loss.
  Bytes save() const;
  // Replaces everything. Bytes that make no sense count as a loss of an unknown user.
  void restore(ByteView bytes);
  // The observer gets save() whenever a loss was added or acknowledged. It may be empty.
  void observe(std::function<void(ByteView)> observer) { observer_ = std::move(observer); }

 private:
  struct User {
    std::vector<std::string> paths;
    bool has_more_paths = false;
    bool stops_all_sessions = false;  // For unknown_user, those of all users.
    void fields(auto& wire) { wire(paths, has_more_paths, stops_all_sessions); }
  };
  struct Saved;

  User& user(std::uint32_t uid);
  void add_path(User& to, std::string path);
  void publish();

  absl::btree_map<std::uint32_t, User> users_;
  absl::btree_map<std::pair<std::uint32_t, std::uint32_t>, Session> sessions_;  // by id and uid
  User named_;                                                                  // until add()
  std::function<void(ByteView)> observer_;
};

}  // namespace plumeria::mount
