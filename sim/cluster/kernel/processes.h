// Tells a mount which process is behind a call of the kernel's model, as fuse::LossReporter does
// for a real kernel. A call belongs to a process if it runs under as(), and else to none.
#pragma once

#include <algorithm>
#include <map>
#include <set>
#include <vector>

#include "node/mount/callers.h"
#include "node/mount/losses/unacknowledged_losses.h"
#include "runtime/base/coro/async.h"
#include "runtime/base/coro/task_context.h"

namespace plumeria::sim {

class Processes final : public mount::Callers {
 public:
  // Runs the calls in a task context of their own, which stands for the process.
  Task<Status> as(Executor& executor, fs::Author author, Task<Status> calls) {
    std::vector<Task<Status>> alone;
    alone.push_back(in_context(author, std::move(calls)));
    const std::vector<Status> done = co_await gather(executor, std::move(alone));
    co_return done.front();
  }
  fs::Author current() const {
    const auto found = authors_.find(current_task_context());
    return found == authors_.end() ? fs::Author() : found->second;
  }
  void opened_for_mapping(fs::InodeNumber inode, fs::HandleId handle) {
    mappers_[handle] = {inode, current()};
  }
  void released(fs::HandleId handle) { mappers_.erase(handle); }
  std::vector<fs::InodeNumber> mapped_files() const {
    std::set<fs::InodeNumber> files;
    for (const auto& [handle, mapper] : mappers_) files.insert(mapper.first);
    return {files.begin(), files.end()};
  }
  // Fails if a loss has stopped the caller's session.
  Status check_session() const {
    return losses_.stops(current()) ? fail(Errc::io, "an earlier change was lost") : Status();
  }
  mount::UnacknowledgedLosses& unacknowledged() { return losses_; }

  Result<fs::Author> begin_change(std::uint64_t, fs::ChangeKind) override {
    TRY_STATUS(check_session());
    return current();
  }
  fs::Author author_of(std::uint64_t) override { return current(); }
  std::vector<fs::Author> mappers_of(fs::InodeNumber inode) const override {
    std::vector<fs::Author> authors;
    for (const auto& [handle, mapper] : mappers_) {
      if (mapper.first == inode) authors.push_back(mapper.second);
    }
    return authors;
  }
  void changes_lost(const std::vector<fs::Author>& authors) override {
    std::vector<fs::Author> processes = authors;
    std::erase_if(processes, [](const fs::Author& one) { return one.process == 0; });
    losses_.add(processes, [](std::uint32_t) { return std::uint64_t{0}; });
  }

 private:
  Task<Status> in_context(fs::Author author, Task<Status> calls) {
    const TaskContext context = current_task_context();
    authors_[context] = author;
    const Status done = co_await calls;
    authors_.erase(context);
    co_return done;
  }

  std::map<TaskContext, fs::Author> authors_;
  std::map<fs::HandleId, std::pair<fs::InodeNumber, fs::Author>> mappers_;
  mount::UnacknowledgedLosses losses_;
};

}  // namespace plumeria::sim
