#include "observe/mount/entry_answer.h"

#include <absl/strings/escaping.h>

#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "base/coro/async.h"
#include "base/number.h"
#include "json/json.h"

namespace plumeria::cli {
namespace {

constexpr Duration entry_timeout = 1s;

struct EntryLookup {
  explicit EntryLookup(Executor& executor) : ended(executor) {}
  void end() const {
    if (!ended.is_set()) ended.set(true);
  }

  nlohmann::json answer;  // what to say if the time runs out now
  Promise<bool> ended;
};

nlohmann::json blocked_at(fs::InodeNumber inode) { return {{"blocked", raw(inode)}}; }

nlohmann::json entry_error(const Error& error) {
  const bool is_missing = error.code == Errc::no_entry || error.code == Errc::not_directory ||
                          error.code == Errc::name_too_long;
  return is_missing ? nlohmann::json::object() : nlohmann::json{{"error", error.message()}};
}

Task<void> look_entry_up(mount::Mount& mount, fs::InodeNumber directory, std::string name,
                         std::shared_ptr<EntryLookup> lookup) {
  lookup->answer = blocked_at(directory);
  const Result<std::optional<mount::Entry>> found = co_await mount.find_entry(directory, name);
  nlohmann::json answer = nlohmann::json::object();
  if (!found) answer = entry_error(found.error());
  if (found && *found) answer["inode"] = raw((*found)->inode);
  if (found && *found && (*found)->is_symlink) {
    lookup->answer = blocked_at((*found)->inode);
    lookup->answer.update(answer);
    const Result<std::string> target = co_await mount.operations().readlink((*found)->inode);
    if (target) answer["link"] = absl::CEscape(*target);
    if (!target) answer = entry_error(target.error());
  }
  lookup->answer = std::move(answer);
  lookup->end();
}

}  // namespace

Task<nlohmann::json> answer_entry(World world, mount::Mount& mount, fs::InodeNumber root,
                                  TaskScope& tasks, nlohmann::json question) {
  const auto number = codec::member<std::uint64_t>(question, "directory");
  const fs::InodeNumber directory = number == 0 ? root : fs::InodeNumber{number};
  std::string name;
  if (!absl::CUnescape(codec::member<std::string>(question, "name"), &name)) name.clear();
  const auto lookup = std::make_shared<EntryLookup>(world.executor);
  const TimerId timer =
      world.executor.at(world.clock.now() + entry_timeout, [lookup] { lookup->end(); });
  tasks.spawn(look_entry_up(mount, directory, name, lookup));
  Future<bool> ended = lookup->ended.future();
  (void)co_await ended;
  world.executor.cancel(timer);
  co_return lookup->answer;
}

}  // namespace plumeria::cli
