#include "clerk/file_locks/file_lock_calls.h"

#include <utility>

#include "base/check.h"

namespace plumeria::clerk {

FileLockCalls::FileLockCalls(World world, LockServers& servers, std::function<bool()> may_decide,
                             Callback rearm)
    : world_(world),
      servers_(servers),
      may_decide_(std::move(may_decide)),
      rearm_(std::move(rearm)) {}

void FileLockCalls::carry_out(const FileLockClient::Step& step) {
  for (const FileLockSession::Message& message : step.messages) {
    std::visit([this](const auto& item) { servers_.send(item); }, message);
  }
  for (const lock::FileLockAnswer& answer : step.ended) {
    const auto waiting = waiting_.extract(answer.call);
    CHECK(!waiting.empty());
    waiting.mapped().set(answer);
  }
}

Task<FileLockCalls::Answer> FileLockCalls::call(lock::FileLockKind kind, FileLock lock, bool wait,
                                                std::uint64_t request) {
  FileLockClient::Step step = begin_step();
  Promise<Answer> promise(world_.executor);
  waiting_.emplace(client_.begin(kind, lock, wait, request, step), promise);
  carry_out(step);
  if (!step.messages.empty()) rearm_();
  auto future = promise.future();
  Answer answer = co_await future;
  co_return answer;
}

Task<Status> FileLockCalls::set(FileLock lock, bool wait, std::uint64_t request) {
  if (lock.mode == lock::Mode::none && client_.nothing_to_drop(lock)) co_return Status{};
  Task<Answer> calling = call(lock::FileLockKind::set, lock, wait, request);
  CO_TRY(const lock::FileLockAnswer answer, co_await calling);
  if (answer.result == lock::FileLockResult::ok) co_return Status{};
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
  client_ = FileLockClient();
  for (const auto& [number, promise] : std::exchange(waiting_, {})) promise.set(fail(why));
}

}  // namespace plumeria::clerk
