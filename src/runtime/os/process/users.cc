#include "runtime/os/process/users.h"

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

}  // namespace plumeria::os
