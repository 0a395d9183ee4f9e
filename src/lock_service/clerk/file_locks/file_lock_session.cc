#include "lock_service/clerk/file_locks/file_lock_session.h"

#include <utility>

#include "runtime/base/number.h"

namespace plumeria::clerk {
namespace {

constexpr Duration again_after = 500ms;
// A waiting call is cancelled after so many later calls. The server keeps the answers of all calls
// after the oldest outstanding one, which may wait for days.
constexpr std::uint64_t calls_behind_max = 4096;

}  // namespace

void FileLockSession::send(CallNumber number, Messages& out) const {
  const Call& call = calls_.at(number);
  const auto add_numbers = [&](auto& message) {
    message.call = number;
    message.done_below = calls_.begin()->first;
  };
  std::visit(add_numbers, out.emplace_back(call.message));
  if (!call.is_cancelled) return;
  lock::FileLockCall cancellation = std::get<lock::FileLockCall>(out.back());
  cancellation.kind = lock::FileLockKind::cancel;
  out.emplace_back(cancellation);
}

CallNumber FileLockSession::start(TimePoint now, Message message, Messages& out) {
  if (calls_.empty()) again_at_ = now + again_after;
  const CallNumber number{++last_call_};
  calls_.emplace(number, Call{std::move(message)});
  send(number, out);
  const auto& [first, oldest] = *calls_.begin();
  const bool may_wait = std::holds_alternative<lock::FileLockCall>(oldest.message);
  if (may_wait && last_call_ - raw(first) >= calls_behind_max) cancel(first, out);
  return number;
}

void FileLockSession::cancel(CallNumber number, Messages& out) {
  if (!std::exchange(calls_.at(number).is_cancelled, true)) send(number, out);
}

std::optional<FileLockSession::Message> FileLockSession::answered(
    const lock::FileLockAnswer& answer, Messages& out) {
  if (!calls_.contains(answer.call)) return {};
  if (const auto before = calls_.find(answer.after); before != calls_.end()) {
    before->second.answered_next = answer.call;
    return {};
  }
  auto ended = calls_.extract(answer.call);
  if (calls_.contains(ended.mapped().answered_next)) send(ended.mapped().answered_next, out);
  return std::move(ended.mapped().message);
}

void FileLockSession::ask_again(TimePoint now, Messages& out) {
  for (const auto& [number, call] : calls_) send(number, out);
  again_at_ = now + again_after;
}

void FileLockSession::return_again(std::uint64_t inode, Messages& out) const {
  for (const auto& [number, call] : calls_) {
    const auto* page = std::get_if<lock::DelegationReturn>(&call.message);
    if (page != nullptr && page->inode == inode) send(number, out);
  }
}

}  // namespace plumeria::clerk
