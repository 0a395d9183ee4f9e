#include "clerk/file_locks/file_lock_calls.h"

#include <utility>

#include "base/check.h"

namespace plumeria::clerk {

FileLockCalls::FileLockCalls(World world, LockServers& servers, Callback rearm)
    : world_(world), servers_(servers), rearm_(std::move(rearm)) {}

void FileLockCalls::send(const FileLockClient::Messages& messages) {
  for (const lock::FileLockCall& message : messages) servers_.send(message);
}

Task<FileLockCalls::Answer> FileLockCalls::call(lock::FileLockKind kind, FileLock lock, bool wait,
                                                std::uint64_t request) {
  FileLockClient::Messages messages;
  const CallNumber number = client_.begin(world_.clock.now(), kind, lock, wait, request, messages);
  send(messages);
  Promise<Answer> promise(world_.executor);
  waiting_.emplace(number, promise);
  rearm_();
  auto future = promise.future();
  Answer answer = co_await future;
  co_return answer;
}

Task<Status> FileLockCalls::set(FileLock lock, bool wait, std::uint64_t request) {
  if (lock.mode == lock::Mode::none && client_.nothing_to_drop(lock)) co_return Status{};
  Task<Answer> calling = call(lock::FileLockKind::set, lock, wait, request);
  CO_TRY(const lock::FileLockAnswer answer, co_await calling);
  switch (answer.result) {
    case lock::FileLockResult::ok:
      break;
    case lock::FileLockResult::again:
      co_return fail(Errc::again, lock::to_string(lock));
    case lock::FileLockResult::deadlock:
      co_return fail(Errc::deadlock, lock::to_string(lock));
    case lock::FileLockResult::interrupted:
      co_return fail(Errc::interrupted, lock::to_string(lock));
  }
  co_return Status{};
}

void FileLockCalls::cancel(std::uint64_t request) {
  FileLockClient::Messages messages;
  client_.cancel(world_.clock.now(), request, messages);
  send(messages);
  rearm_();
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
  FileLockClient::Messages messages;
  const std::optional<CallNumber> ended = client_.answered(answer, messages);
  send(messages);
  if (!ended) return;
  auto at = waiting_.find(*ended);
  CHECK(at != waiting_.end());
  const Promise<Answer> promise = at->second;
  waiting_.erase(at);
  promise.set(answer);
}

void FileLockCalls::ask_again() {
  FileLockClient::Messages messages;
  client_.ask_again(world_.clock.now(), messages);
  send(messages);
}

void FileLockCalls::tick() {
  FileLockClient::Messages messages;
  client_.tick(world_.clock.now(), messages);
  send(messages);
}

void FileLockCalls::lose(const Error& why) {
  for (CallNumber number : client_.lose()) {
    auto at = waiting_.find(number);
    const Promise<Answer> promise = at->second;
    waiting_.erase(at);
    promise.set(fail(why));
  }
}

}  // namespace plumeria::clerk
