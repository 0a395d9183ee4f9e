#include "clerk/file_locks/file_lock_client.h"

#include <algorithm>
#include <utility>

#include "base/number.h"

namespace plumeria::clerk {

using lock::FileLockKind;
using lock::FileLockResult;

namespace {

constexpr Duration again_after = 500ms;
// A waiting call is reissued after so many later calls. The server keeps the answers of all calls
// after the oldest outstanding one, which may wait for days.
constexpr std::uint64_t calls_behind_max = 4096;

}  // namespace

CallNumber FileLockClient::done_below() const {
  return calls_.empty() ? CallNumber{last_call_ + 1} : calls_.begin()->first;
}

void FileLockClient::send(const Call& call, Messages& out) const {
  const auto drop = drops_.lower_bound({key_of(call.message.lock), CallNumber{}});
  const bool is_dropped = drop != drops_.end() && drop->first == key_of(call.message.lock);
  if (is_dropped && drop->second < call.message.call) return;
  lock::FileLockCall message = call.message;
  message.done_below = done_below();
  out.push_back(message);
  if (!call.cancelled && !call.is_renewed) return;
  message.kind = FileLockKind::cancel;
  out.push_back(message);
}

void FileLockClient::start(Call call, Messages& out) {
  call.message.call = CallNumber{++last_call_};
  if (call.message.kind == FileLockKind::drop) {
    drops_.emplace(key_of(call.message.lock), call.message.call);
  }
  send(calls_[call.message.call] = call, out);
}

CallNumber FileLockClient::begin(TimePoint now, FileLockKind kind, const FileLock& lock, bool wait,
                                 std::uint64_t request, Messages& out) {
  const CallNumber number{last_call_ + 1};
  start({.message = {.kind = kind, .wait = wait, .lock = lock},
         .begun_as = number,
         .request = request},
        out);
  Call& oldest = calls_.begin()->second;
  const bool is_old = oldest.message.wait && last_call_ - raw(done_below()) >= calls_behind_max;
  if (is_old && !std::exchange(oldest.is_renewed, true)) send(oldest, out);
  if (again_at_ == TimePoint::max()) again_at_ = now + again_after;
  return number;
}

void FileLockClient::cancel(TimePoint now, std::uint64_t request, Messages& out) {
  for (auto& [number, call] : calls_) {
    if (call.request != request || request == 0 || call.cancelled) continue;
    call.cancelled = true;
    send(call, out);
    again_at_ = now + again_after;
    return;
  }
}

std::optional<CallNumber> FileLockClient::answered(const lock::FileLockAnswer& answer,
                                                   Messages& out) {
  if (!calls_.contains(answer.call)) return {};
  if (const auto before = calls_.find(answer.after); before != calls_.end()) {
    before->second.answered_next = answer.call;
    return {};
  }
  auto ended = calls_.extract(answer.call);
  const auto next = calls_.find(std::exchange(ended.mapped().answered_next, {}));
  if (next != calls_.end()) send(next->second, out);
  const lock::FileLockCall& call = ended.mapped().message;
  if (drops_.erase({key_of(call.lock), answer.call}) > 0) {
    for (auto later = calls_.upper_bound(answer.call); later != calls_.end(); ++later) {
      if (key_of(later->second.message.lock) == key_of(call.lock)) send(later->second, out);
    }
  }
  const bool ok = answer.result == FileLockResult::ok;
  // A flock conversion has released the old lock even if it was refused.
  const bool converts = call.kind == FileLockKind::set && call.lock.is_flock;
  if (converts || call.kind == FileLockKind::drop) held_.erase(key_of(call.lock));
  if (call.kind == FileLockKind::set && ok) {
    auto& held = held_[key_of(call.lock)];
    lock::apply(held, call.lock);
    if (held.empty()) held_.erase(key_of(call.lock));
  }
  // An interrupted call may never have arrived, or the owner may have got another lock while it
  // waited.
  const bool interrupted = answer.result == FileLockResult::interrupted;
  if (converts && interrupted && answer.lock.mode != lock::Mode::none) {
    held_[key_of(call.lock)] = {answer.lock};
  }
  if (interrupted && !ended.mapped().cancelled && std::exchange(ended.mapped().is_renewed, false)) {
    start(ended.mapped(), out);
    return {};
  }
  if (calls_.empty()) again_at_ = TimePoint::max();
  return ended.mapped().begun_as;
}

bool FileLockClient::nothing_to_drop(const FileLock& lock) const {
  if (held_.contains(key_of(lock))) return false;
  for (const auto& [number, call] : calls_) {
    if (key_of(call.message.lock) == key_of(lock)) return false;
  }
  return true;
}

bool FileLockClient::concerns(std::uint64_t inode) const {
  const auto first = held_.lower_bound(Key{inode, false, 0});
  if (first != held_.end() && first->first.inode == inode) return true;
  return std::any_of(calls_.begin(), calls_.end(),
                     [inode](const auto& call) { return call.second.message.lock.inode == inode; });
}

void FileLockClient::ask_again(TimePoint now, Messages& out) {
  for (const auto& [number, call] : calls_) send(call, out);
  if (!calls_.empty()) again_at_ = now + again_after;
}

void FileLockClient::tick(TimePoint now, Messages& out) {
  if (now >= again_at_) ask_again(now, out);
}

TimePoint FileLockClient::next_tick() const { return again_at_; }

std::vector<FileLock> FileLockClient::held() const {
  std::vector<FileLock> all;
  for (const auto& [key, held] : held_) all.insert(all.end(), held.begin(), held.end());
  return all;
}

std::vector<CallNumber> FileLockClient::lose() {
  std::vector<CallNumber> numbers;
  for (const auto& [number, call] : calls_) numbers.push_back(call.begun_as);
  calls_.clear();
  drops_.clear();
  held_.clear();
  again_at_ = TimePoint::max();
  return numbers;
}

}  // namespace plumeria::clerk
