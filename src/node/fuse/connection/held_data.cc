#include "node/fuse/connection/held_data.h"

#include <algorithm>

namespace plumeria::fuse {

namespace {

// The entries of this many users stay even when they are idle, so that a call allocates nothing.
constexpr std::size_t idle_users_max = 64;

}  // namespace

bool HeldData::has_room_to_write(std::uint32_t uid, std::uint64_t bytes) const {
  const auto user = users_.find(uid);
  const std::uint64_t own = bytes + (user == users_.end() ? 0 : user->second.written);
  return own <= (written_ + bytes <= written_max ? written_by_user_max : written_min);
}

bool HeldData::has_room_for_request(std::uint32_t uid) const {
  const auto user = users_.find(uid);
  return user == users_.end() ||
         user->second.requests < (requests_ < requests_max ? requests_of_user_max : requests_min);
}

HeldData::User& HeldData::add_request(std::uint32_t uid) {
  User& user = users_.try_emplace(uid, executor_).first->second;
  ++user.requests;
  ++requests_;
  return user;
}

HeldData::Share HeldData::hold_written(std::uint32_t uid, std::uint64_t bytes) {
  add_request(uid).written += bytes;
  written_ += bytes;
  return {*this, uid, 0, bytes};
}

Task<HeldData::Share> HeldData::wait_to_write(std::uint32_t uid, std::uint64_t bytes) {
  const Share counted = hold_written(uid, 0);
  const Mutex::Guard is_first = co_await users_.at(uid).waiting.lock();
  while (!has_room_to_write(uid, bytes)) co_await given_back_.next();
  co_return hold_written(uid, bytes);
}

Task<HeldData::Share> HeldData::hold_read(std::uint32_t uid, std::uint64_t bytes) {
  bytes = std::max(bytes, read_min);
  if (!add_request(uid).readable.try_acquire(bytes)) return wait_to_read(uid, bytes);
  return Task<Share>::ready(Share(*this, uid, bytes, 0));
}

Task<HeldData::Share> HeldData::wait_to_read(std::uint32_t uid, std::uint64_t bytes) {
  co_await users_.at(uid).readable.acquire(bytes);
  co_return Share(*this, uid, bytes, 0);
}

void HeldData::give_back(std::uint32_t uid, std::uint64_t read, std::uint64_t written) {
  User& user = users_.at(uid);
  user.readable.release(read);
  user.written -= written;
  written_ -= written;
  --requests_;
  if (written > 0) given_back_.notify_all();
  if (--user.requests == 0 && users_.size() > idle_users_max) users_.erase(uid);
}

}  // namespace plumeria::fuse
