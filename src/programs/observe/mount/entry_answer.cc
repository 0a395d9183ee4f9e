#include "programs/observe/mount/entry_answer.h"

#include <absl/strings/escaping.h>

#include "runtime/base/coro/async.h"

namespace plumeria::observe {
namespace {

using Entry = admin::AskEntry::Answer;

constexpr Duration entry_timeout = 1s;

struct EntryLookup {
  explicit EntryLookup(Executor& executor) : ended(executor) {}
  void end() const {
    if (!ended.is_set()) ended.set(true);
  }

  Result<Entry> answer;  // what to say if the time runs out now
  Promise<bool> ended;
};

Task<Result<Entry>> find_entry(mount::Mount& mount, fs::InodeNumber directory, std::string name,
                               Entry& if_late) {
  if_late.blocked = raw(directory);
  CO_TRY(const std::optional<mount::Entry> found, co_await mount.find_entry(directory, name));
  Entry entry;
  if (found) entry.inode = raw(found->inode);
  if (!found || !found->is_symlink) co_return entry;
  if_late.inode = if_late.blocked = entry.inode;
  CO_TRY(const std::string target, co_await mount.operations().readlink(found->inode));
  entry.link = absl::CEscape(target);
  co_return entry;
}

bool is_missing(Errc code) {
  return code == Errc::no_entry || code == Errc::not_directory || code == Errc::name_too_long;
}

Task<void> look_entry_up(mount::Mount& mount, fs::InodeNumber directory, std::string name,
                         std::shared_ptr<EntryLookup> lookup) {
  lookup->answer = co_await find_entry(mount, directory, name, *lookup->answer);
  if (!lookup->answer && is_missing(lookup->answer.error().code)) lookup->answer = Entry();
  lookup->end();
}

}  // namespace

Task<Result<Entry>> answer_entry(World world, mount::Mount& mount, fs::InodeNumber root,
                                 TaskScope& tasks, admin::AskEntry question) {
  const auto number = question.directory;
  const fs::InodeNumber directory = number == 0 ? root : fs::InodeNumber{number};
  std::string name;
  if (!absl::CUnescape(question.name, &name)) name.clear();
  const auto lookup = std::make_shared<EntryLookup>(world.executor);
  const TimerId timer =
      world.executor.at(world.clock.now() + entry_timeout, [lookup] { lookup->end(); });
  tasks.spawn(look_entry_up(mount, directory, name, lookup));
  Future<bool> ended = lookup->ended.future();
  (void)co_await ended;
  world.executor.cancel(timer);
  co_return lookup->answer;
}

}  // namespace plumeria::observe
