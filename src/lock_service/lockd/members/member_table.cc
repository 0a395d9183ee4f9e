#include "lock_service/lockd/members/member_table.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <utility>

#include "runtime/base/check.h"

namespace plumeria::lockd {

namespace {

constexpr std::size_t removed_max = 100;  // how many removed instances are remembered

}  // namespace

Status MemberTable::heard(TimePoint now, net::PeerId from, lock::Serve serve) {
  for (const auto& [instance, why] : removed_) {
    if (instance == serve.instance) return fail(Errc::invalid, why);
  }
  if (!members_.contains(serve.instance) && members_.size() + 1 >= lock::lock_servers_max) {
    return fail(Errc::invalid, absl::StrCat("there are ", lock::lock_servers_max, " lock servers"));
  }
  Member& member = members_[serve.instance];
  serve.known = serve.known || member.said.known;
  member = {from, std::move(serve), now + member_silence_max};
  return Status{};
}

void MemberTable::disconnected(TimePoint now, net::PeerId peer) {
  for (auto& [instance, member] : members_) {
    if (member.peer != peer) continue;
    member.silent_at = std::min(member.silent_at, now + member_reconnect_max);
  }
}

bool MemberTable::remove_member(std::uint64_t instance, const std::string& why) {
  if (members_.erase(instance) == 0) return false;
  removed_.emplace_back(instance, why);
  if (removed_.size() > removed_max) removed_.pop_front();
  return true;
}

bool MemberTable::drop_silent(TimePoint now) {
  bool any_stayed = false;
  absl::erase_if(members_, [&](const auto& one) {
    const bool is_silent = one.second.silent_at <= now;
    any_stayed |= is_silent && !one.second.said.leaves;
    return is_silent;
  });
  return any_stayed;
}

TimePoint MemberTable::next_silent() const {
  TimePoint next = TimePoint::max();
  for (const auto& [instance, member] : members_) next = std::min(next, member.silent_at);
  return next;
}

void MemberTable::extend_all(TimePoint now) {
  for (auto& [instance, member] : members_) member.silent_at = now + member_silence_max;
}

std::vector<lock::ServerPlace> MemberTable::places(bool known) const {
  std::vector<lock::ServerPlace> places;
  for (const auto& [instance, member] : members_) {
    if (!member.said.leaves && member.said.known == known)
      places.push_back({instance, member.said.address});
  }
  return places;
}

void MemberTable::check_invariants() const {
  CHECK(members_.size() < lock::lock_servers_max);  // The coordinator is one, too.
  for (const auto& [instance, member] : members_) CHECK(member.said.instance == instance);
  CHECK(removed_.size() <= removed_max);
  for (const auto& [instance, why] : removed_) CHECK(!members_.contains(instance));
}

}  // namespace plumeria::lockd
