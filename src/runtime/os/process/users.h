// The names of users, as this machine knows them.
//
// Threads     Any. A call may wait for a directory service, so a daemon makes none.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

namespace plumeria::os {

// Empty if there is no such user.
std::string user_name(std::uint32_t uid);
// Takes a uid or a name. Nothing if there is no user of that name.
std::optional<std::uint32_t> find_user(const std::string& user);

}  // namespace plumeria::os
