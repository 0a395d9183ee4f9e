#include "runtime/os/process/users.h"

#include <absl/strings/numbers.h>
#include <pwd.h>

#include <vector>

namespace plumeria::os {

std::string user_name(std::uint32_t uid) {
  std::vector<char> buffer(16u << 10);
  passwd entry{};
  passwd* found = nullptr;
  ::getpwuid_r(uid, &entry, buffer.data(), buffer.size(), &found);
  return found == nullptr ? "" : found->pw_name;
}

std::optional<std::uint32_t> find_user(const std::string& user) {
  if (std::uint32_t uid = 0; absl::SimpleAtoi(user, &uid)) return uid;
  std::vector<char> buffer(16u << 10);
  passwd entry{};
  passwd* found = nullptr;
  ::getpwnam_r(user.c_str(), &entry, buffer.data(), buffer.size(), &found);
  return found == nullptr ? std::nullopt : std::optional(found->pw_uid);
}

}  // namespace plumeria::os
