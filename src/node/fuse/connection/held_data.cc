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

HeldData::User& HeldData::add_request(std::uint32_t uid) {
  User& user = users_.try_emplace(uid, executor_).first->second;
  ++user.requests;
  return user;
}

HeldData::Share HeldData::hold_written(std::uint32_t uid, std::uint64_t bytes) {
  add_request(uid).written += bytes;
  written_ += bytes;
  return {*this, uid, 0, bytes};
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
  if (--user.requests == 0 && users_.size() > idle_users_max) users_.erase(uid);
}

}  // namespace plumeria::fuse
