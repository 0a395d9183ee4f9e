#include "fuse/cache/directory_checks.h"

#include <algorithm>
#include <utility>

#include "base/number.h"
#include "fuse/timeouts.h"

namespace plumeria::fuse {
namespace {

constexpr std::size_t revalidators_of_a_check_max = 32;

}  // namespace

Task<Status> DirectoryChecks::wait(fs::InodeNumber directory) {
  const DentryTable::Stamp arrival = table_.stamp();
  while (!table_.is_checked(kernel_.now(), directory, arrival) && !kernel_.connection.has_ended()) {
    std::shared_ptr<Check>& running = checks_[directory];
    const bool is_new = running == nullptr;
    if (is_new) running = std::make_shared<Check>(kernel_.connection.executor());
    const std::shared_ptr<Check> check = running;
    if (is_new) tasks_.spawn(run(directory, check));
    while (!check->status) co_await check->ended.next();
    CO_TRY_STATUS(*check->status);
  }
  co_return Status();
}

Task<void> DirectoryChecks::run(fs::InodeNumber directory, std::shared_ptr<Check> check) {
  check->status = co_await compare_and_retire(directory);
  checks_.erase(directory);
  check->ended.notify_all();
}

Task<Status> DirectoryChecks::compare_and_retire(fs::InodeNumber directory) {
  const DentryTable::Check begun = table_.begin_check(kernel_.now(), directory);
  CO_TRY(auto found, co_await kernel_.operations.find_names(directory, begun.names));
  std::vector<std::string> stale = table_.compare(directory, begun.names, found.value);
  found.pins.clear();
  std::vector<Name> dentries;
  for (const std::string& name : stale) dentries.emplace_back(fs::Dentry{directory, name});
  if (!dentries.empty()) co_await retire(directory, std::move(dentries));
  table_.end_check(directory, std::move(stale), begun.stamp);
  co_return Status();
}

Task<void> DirectoryChecks::retire(fs::InodeNumber directory, std::vector<Name> stale) {
  kernel_.statistics.invalidated_dentries += stale.size();
  std::shared_ptr<BlockingCall> call;
  const bool covers_all = co_await invalidate(directory, stale, &call);
  const auto is_invalidated = [&] {
    return covers_all && (call == nullptr || (call->is_done() && call->error() == 0));
  };
  // A reply that is taken after the revalidation would give the dentry its timeout back.
  const auto may_be_renewed = [this](const Name& name) {
    return kernel_.in_flight.any(kernel_.now(), Effect::renews_name,
                                 kernel_.names.inode_at(name.dentry()), Range(), reply_timeout);
  };
  std::optional<Revalidators> threads;
  const auto is_over = [&] {
    if (is_invalidated()) return true;
    if (!threads && std::ranges::any_of(stale, may_be_renewed)) return false;
    std::erase_if(
        stale, [this](const Name& name) { return !table_.is_fresh(kernel_.now(), name.dentry()); });
    if (!threads) threads = start_revalidation(directory, stale);
    std::erase_if(*threads, [this](const auto& one) { return has_succeeded(*one); });
    return threads->empty() || stale.empty();
  };
  const bool has_ended = co_await kernel_.connection.poll(2 * cache_timeout_max, is_over);
  if (!has_ended || (!is_invalidated() && threads && !threads->empty())) {
    kernel_.report_expired_wait(directory, "dentries to be invalidated");
  }
}

// Returns when `call` has ended or is blocked, and whether it leaves no stale dentry out.
Task<bool> DirectoryChecks::invalidate(fs::InodeNumber directory, std::vector<Name> stale,
                                       std::shared_ptr<BlockingCall>* call) {
  // To invalidate the old name of a renamed directory would detach the mounts inside it.
  std::vector<fs::InodeNumber> inodes;
  for (const Name& name : stale)
    moves_.start(inodes.emplace_back(kernel_.names.inode_at(name.dentry())));
  for (const fs::InodeNumber inode : inodes) co_await moves_.wait_unless_blocked(inode);
  // A move may have replaced a stale dentry with a true one.
  std::erase_if(stale, [this](const Name& name) { return !table_.is_stale(name.dentry()); });
  const auto is_moving = [this](const Name& name) {
    return moves_.is_following(kernel_.names.inode_at(name.dentry()));
  };
  const bool covers_all = std::erase_if(stale, is_moving) == 0;
  if (stale.empty()) co_return covers_all;
  // Behind a thread that waits for one slow LOOKUP, all others in the directory would wait too.
  Connection& connection = kernel_.connection;
  const auto is_free = [&] {
    return kernel_.is_alone() || !connection.replies().may_lock(directory);
  };
  const bool may_begin = co_await connection.poll(reader_timeout, is_free);
  if (!may_begin) co_return false;
  BlockingCall& begun = *(*call = kernel_.invalidate_dentries(std::move(stale)));
  const auto is_over = [&] {
    return begun.is_done() || begun.blocked_for(kernel_.now()) > Duration();
  };
  co_await connection.pause(kernel_.now(), &begun.ended());
  (void)co_await connection.poll(for_ever, is_over, &begun.ended());
  co_return covers_all;
}

DirectoryChecks::Revalidators DirectoryChecks::start_revalidation(fs::InodeNumber directory,
                                                                  const std::vector<Name>& stale) {
  Revalidators started;
  Revalidator* of_positive = nullptr;
  for (const Name& name : stale) {
    const bool is_negative = kernel_.names.inode_at(name.dentry()) == no_inode;
    Revalidator* one = is_negative ? nullptr : of_positive;
    if (one == nullptr) one = started.emplace_back(std::make_shared<Revalidator>()).get();
    if (!is_negative) of_positive = one;
    one->directory = directory;
    one->is_negative = is_negative;
    one->names.push_back(name.text);
  }
  std::vector<PathStep> path;
  for (fs::InodeNumber inode = directory; inode != kernel_.connection.root();) {
    std::optional<Name> name = kernel_.names.last_name(inode);
    if (!name || std::ranges::count(path, raw(inode), &PathStep::inode) > 0) return started;
    path.insert(path.begin(), {raw(name->parent), raw(inode), std::move(name->text)});
    inode = name->parent;
  }
  if (started.size() > revalidators_of_a_check_max) return started;
  std::erase_if(revalidators_, [](const auto& one) { return one->call->is_done(); });
  for (const std::shared_ptr<Revalidator>& one : started) {
    one->call =
        kernel_.connection.threads().start([&device = kernel_.connection.device(), path, one] {
          return revalidate(device, path, one->names, one->progress);
        });
    revalidators_.push_back(one);
  }
  return started;
}

// The kernel drops a negative dentry, and then waits for the directory to look the name up.
bool DirectoryChecks::has_succeeded(Revalidator& one) const {
  if (one.call == nullptr) return false;
  if (one.call->is_done()) return one.call->error() == 0;
  return one.is_negative && one.progress == Revalidation::looks_up &&
         one.call->blocked_for(kernel_.now()) >= holder_timeout;
}

DirectoryChecks::Revalidator* DirectoryChecks::revalidator_of(std::uint32_t thread) const {
  const auto found = std::ranges::find_if(
      revalidators_, [thread](const auto& one) { return one->call->thread() == thread; });
  return thread == 0 || found == revalidators_.end() ? nullptr : found->get();
}

fs::InodeNumber DirectoryChecks::revalidated_by(std::uint32_t thread) const {
  const Revalidator* one = revalidator_of(thread);
  return one == nullptr ? no_inode : one->directory;
}

bool DirectoryChecks::restarts(const Request& request) {
  Revalidator* one = revalidator_of(request.thread);
  if (one == nullptr || one->progress == Revalidation::none) return false;
  const bool is_first = one->progress == Revalidation::wants_estale;
  one->progress = is_first ? Revalidation::restarted : Revalidation::looks_up;
  return is_first;
}

}  // namespace plumeria::fuse
