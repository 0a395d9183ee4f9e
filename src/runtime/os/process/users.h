// The names of users, as this machine knows them.
//
// Threads     Any. A call may wait for a directory service, so a daemon makes none.
#pragma once

#include <cstdint>
#include <string>

namespace plumeria::os {

// Empty if there is no such user.
std::string user_name(std::uint32_t uid);

}  // namespace plumeria::os
