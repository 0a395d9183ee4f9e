#include "node/mount/losses/unacknowledged_losses.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <set>

#include "runtime/base/sections.h"

namespace plumeria::mount {
namespace {

constexpr std::size_t size_field = sizeof(std::uint32_t);

std::size_t bytes_of(const std::vector<std::string>& paths) {
  std::size_t bytes = 0;
  for (const std::string& path : paths) bytes += size_field + path.size();
  return bytes;
}

}  // namespace

struct UnacknowledgedLosses::Saved {
  struct Entry {
    std::uint32_t uid = 0;
    User user;
    void fields(auto& wire) { wire(uid, user); }
  };
  std::vector<Entry> users;
  std::vector<Session> sessions;
  void sections(auto&& section) { section(2, users, sessions); }
};

UnacknowledgedLosses::User& UnacknowledgedLosses::user(std::uint32_t uid) {
  if (users_.size() < users_max || users_.contains(uid)) return users_[uid];
  users_[unknown_user].stops_all_sessions = true;
  return users_[unknown_user];
}

void UnacknowledgedLosses::add_path(User& to, std::string path) {
  if (to.has_more_paths || std::ranges::contains(to.paths, path)) return;
  const std::size_t added = size_field + path.size();
  std::size_t all = added;
  for (const auto& [uid, one] : users_) all += bytes_of(one.paths);
  to.has_more_paths = all > paths_max || bytes_of(to.paths) + added > paths_of_user_max;
  if (!to.has_more_paths) to.paths.push_back(std::move(path));
}

void UnacknowledgedLosses::name(std::string path, std::optional<std::uint32_t> uid) {
  add_path(uid ? user(*uid) : named_, std::move(path));
}

void UnacknowledgedLosses::add(const std::vector<fs::Author>& authors,
                               absl::FunctionRef<std::uint64_t(std::uint32_t)> leader_of) {
  std::set<std::uint32_t> owners;
  for (const fs::Author& author : authors) {
    owners.insert(author.uid);
    User& owner = user(author.uid);
    const std::uint32_t id = session_of(author);
    if (sessions_.contains({id, author.uid})) continue;
    if (sessions_.size() == sessions_max) {
      owner.stops_all_sessions = true;
    } else {
      sessions_[{id, author.uid}] = {id, author.uid, id != 0 ? leader_of(id) : 0};
    }
  }
  const User named = std::exchange(named_, {});
  if (!named.paths.empty() || named.has_more_paths) {
    const bool is_one_file = named.paths.size() == 1 && !named.has_more_paths;
    if (owners.empty() || (owners.size() > 1 && !is_one_file)) owners = {unknown_user};
    for (const std::uint32_t uid : owners) {
      for (const std::string& path : named.paths) name(path, uid);
      user(uid).has_more_paths |= named.has_more_paths;
    }
  }
  publish();
}

bool UnacknowledgedLosses::stops(const fs::Author& caller) const {
  for (const std::uint32_t uid : {caller.uid, unknown_user}) {
    const auto found = users_.find(uid);
    if (found != users_.end() && found->second.stops_all_sessions) return true;
  }
  const std::uint32_t id = session_of(caller);
  return id != 0 ? !sessions(id).empty() : sessions_.contains({0, caller.uid});
}

Status UnacknowledgedLosses::report(const fs::Author& caller) const {
  constexpr std::size_t words_max = 200;
  bool has_own = false, has_more = false;
  std::string paths;
  for (const auto& [uid, one] : users_) {
    if (caller.uid != 0 && caller.uid != uid) continue;
    has_own = true;
    has_more |= one.has_more_paths || one.paths.empty();
    if (caller.uid == unknown_user) continue;  // It could be anybody.
    for (const std::string& path : one.paths) {
      const bool fits = paths.size() + path.size() + words_max < report_max;
      if (fits) absl::StrAppend(&paths, "\n  ", path);
      has_more |= !fits;
    }
  }
  if (!has_own && !stops(caller) && !users_.contains(unknown_user)) return {};
  if (!has_own || caller.uid == unknown_user) {
    return fail_because(Errc::io, "changes were lost; root must run `plumeria sync` for them");
  }
  if (paths.empty()) return fail_because(Errc::io, "changes were lost; see the mount's log");
  const char* const rest = has_more ? "\n  and more; see the mount's log" : "";
  return fail_because(Errc::io, absl::StrCat(std::string(list_heading), paths, rest));
}

void UnacknowledgedLosses::acknowledge(std::uint32_t uid) {
  if (uid == unknown_user || empty()) return;
  absl::erase_if(users_, [uid](const auto& one) { return uid == 0 || one.first == uid; });
  absl::erase_if(sessions_, [uid](const auto& one) { return uid == 0 || one.second.uid == uid; });
  publish();
}

std::vector<UnacknowledgedLosses::Session> UnacknowledgedLosses::sessions(
    std::optional<std::uint32_t> id) const {
  std::vector<Session> found;
  for (auto one = sessions_.lower_bound({id.value_or(0), 0});
       one != sessions_.end() && (!id || one->second.id == *id); ++one) {
    found.push_back(one->second);
  }
  return found;
}

Bytes UnacknowledgedLosses::save() const {
  if (empty()) return {};
  Saved saved{.sessions = sessions()};
  for (const auto& [uid, one] : users_) saved.users.push_back({uid, one});
  return codec::encode_sections(saved);
}

void UnacknowledgedLosses::restore(ByteView bytes) {
  const Saved unreadable{.users = {{.uid = unknown_user}}};
  const Saved saved = codec::decode_sections<Saved>(bytes).value_or(unreadable);
  users_.clear();
  sessions_.clear();
  for (const Saved::Entry& one : saved.users) users_[one.uid] = one.user;
  for (const Session& one : saved.sessions) sessions_[{one.id, one.uid}] = one;
}

void UnacknowledgedLosses::publish() {
  if (observer_) observer_(save());
}

}  // namespace plumeria::mount
