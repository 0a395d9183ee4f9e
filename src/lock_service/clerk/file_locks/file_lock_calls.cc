#include "lock_service/clerk/file_locks/file_lock_calls.h"

#include <algorithm>
#include <utility>

#include "runtime/base/check.h"
#include "runtime/base/coro/run_all.h"

namespace plumeria::clerk {
namespace {

constexpr std::size_t drops_together = 256;

}  // namespace

FileLockCalls::FileLockCalls(World world, LockServers& servers, std::function<bool()> may_decide,
                             Callback rearm)
    : world_(world),
      servers_(servers),
      may_decide_(std::move(may_decide)),
      rearm_(std::move(rearm)) {}

void FileLockCalls::carry_out(const FileLockClient::Step& step) {
  for (const FileLockSession::Message& message : step.messages) {
    const auto* copy = std::get_if<lock::FileLockCopy>(&message);
    if (copy && copy->holder == former_) {
      servers_.send_now(lock::FileLockReclaim{*copy});
    } else {
      std::visit([this](const auto& item) { servers_.send(item); }, message);
    }
  }
  for (const lock::FileLockAnswer& answer : step.ended) {
    const auto waiting = waiting_.extract(answer.call);
    CHECK(!waiting.empty());
    waiting.mapped().set(answer);
  }
  for (const std::uint64_t inode : step.wanted) {
    if (on_wanted_) on_wanted_(inode);
  }
}

// Carries out the step in which this call has begun.
Future<FileLockCalls::Answer> FileLockCalls::answer_to(CallNumber number,
                                                       const FileLockClient::Step& step) {
  Promise<Answer> promise(world_.executor);
  waiting_.emplace(number, promise);
  carry_out(step);
  if (!step.messages.empty()) rearm_();
  return promise.future();
}

Task<FileLockCalls::Answer> FileLockCalls::call(lock::FileLockKind kind, FileLock lock, bool wait,
                                                std::uint64_t request) {
  FileLockClient::Step step = begin_step();
  auto future = answer_to(client_.begin(kind, lock, wait, request, step), step);
  Answer answer = co_await future;
  co_return answer;
}

Task<Status> FileLockCalls::set(FileLock lock, bool wait, std::uint64_t request) {
  if (lock.mode == lock::Mode::none && client_.nothing_to_drop(lock)) co_return Status{};
  Task<Answer> calling = call(lock::FileLockKind::set, lock, wait, request);
  CO_TRY(const lock::FileLockAnswer answer, co_await calling);
  if (answer.result == lock::FileLockResult::ok) co_return Status{};
  if (answer.result == lock::FileLockResult::exceeded) {
    co_return fail_because(Errc::no_lock, "this machine has too many file locks");
  }
  const Errc code = answer.result == lock::FileLockResult::again      ? Errc::again
                    : answer.result == lock::FileLockResult::deadlock ? Errc::deadlock
                                                                      : Errc::interrupted;
  co_return fail(code, lock::to_string(lock));
}

void FileLockCalls::cancel(std::uint64_t request) {
  FileLockClient::Step step = begin_step();
  client_.cancel(request, step);
  carry_out(step);
}

Task<Result<FileLock>> FileLockCalls::test(FileLock lock) {
  Task<Answer> calling = call(lock::FileLockKind::test, lock, false, 0);
  CO_TRY(const lock::FileLockAnswer answer, co_await calling);
  co_return answer.lock;
}

Task<Status> FileLockCalls::drop(std::uint64_t inode, bool is_flock, std::uint64_t owner) {
  FileLock lock;
  lock.inode = inode;
  lock.is_flock = is_flock;
  lock.owner = owner;
  if (client_.nothing_to_drop(lock)) co_return Status{};
  Task<Answer> calling = call(lock::FileLockKind::drop, lock, false, 0);
  CO_TRY_STATUS(co_await calling);
  co_return Status{};
}

Task<Status> FileLockCalls::copy(lock::LeaseNumber holder, std::vector<FileLock> locks) {
  for (auto next = locks.begin(); next != locks.end() && lease_;) {
    const auto first = next;
    next += std::min<std::ptrdiff_t>(locks.end() - next, lock::report_file_locks_max);
    FileLockClient::Step step = begin_step();
    auto future = answer_to(client_.begin_copy(holder, {first, next}, step), step);
    CO_TRY(const lock::FileLockAnswer answer, co_await future);
    if (answer.result != lock::FileLockResult::ok) {
      co_return fail_because(Errc::again, "the file locks have ended with their lease");
    }
  }
  co_return lease_;
}

Task<Status> FileLockCalls::reclaim(lock::LeaseNumber former, std::vector<FileLock> locks) {
  former_ = former;
  const FileLock first = locks.at(0);
  const Status copied = co_await copy(former, std::move(locks));
  if (!copied && lease_) CO_TRY_STATUS(co_await drop(first.inode, first.is_flock, first.owner));
  co_return copied;
}

Task<Result<std::uint64_t>> FileLockCalls::taken_from(lock::LeaseNumber former) {
  FileLockClient::Step step = begin_step();
  auto future = answer_to(client_.begin_inquiry(former, step), step);
  CO_TRY(const lock::FileLockAnswer answer, co_await future);
  co_return answer.lock.end;
}

Task<Status> FileLockCalls::drop_all() {
  std::vector<FileLock> owners = held();
  for (FileLock& lock : owners) lock = {lock.inode, lock.is_flock, lock.owner};
  owners.erase(std::unique(owners.begin(), owners.end()), owners.end());
  for (auto next = owners.begin(); next != owners.end();) {
    std::vector<Task<Status>> drops;
    for (; next != owners.end() && drops.size() < drops_together; ++next) {
      drops.push_back(drop(next->inode, next->is_flock, next->owner));
    }
    CO_TRY_STATUS(co_await run_all(world_.executor, std::move(drops)));
  }
  co_return lease_;
}

void FileLockCalls::answered(const lock::FileLockAnswer& answer) {
  FileLockClient::Step step = begin_step();
  client_.answered(answer, step);
  carry_out(step);
}

void FileLockCalls::recalled(std::uint64_t inode) {
  FileLockClient::Step step = begin_step();
  client_.recalled(inode, step);
  carry_out(step);
}

void FileLockCalls::return_delegations() {
  FileLockClient::Step step = begin_step();
  client_.return_delegations(step);
  carry_out(step);
}

void FileLockCalls::return_delegation(std::uint64_t inode) {
  FileLockClient::Step step = begin_step();
  client_.return_delegation(inode, step);
  carry_out(step);
  rearm_();
}

void FileLockCalls::ask_again() {
  FileLockClient::Step step = begin_step();
  client_.ask_again(step);
  carry_out(step);
}

void FileLockCalls::tick() {
  FileLockClient::Step step = begin_step();
  client_.tick(step);
  carry_out(step);
}

void FileLockCalls::lose(const Error& why) {
  mark_at_loss_ = mark();
  lease_ = fail(why);
  client_ = FileLockClient();
  for (const auto& [number, promise] : std::exchange(waiting_, {})) promise.set(fail(why));
}

}  // namespace plumeria::clerk
