// A certificate authority for those who have none: what `plumeria cert` makes.
//
// All block. Errors name the file; nothing that exists is overwritten (Errc::exist).
#pragma once

#include <string>
#include <vector>

#include "base/result.h"

namespace plumeria::os {

// Makes `directory` with ca.crt and ca.key. Whoever has the key can let anybody in.
Status make_authority(const std::string& directory, int days);
// Makes `to` with what one machine needs: ca.crt, node.crt, node.key. `names` are those that others
// connect to it by, host names or addresses; a machine that only connects needs none.
Status issue_certificate(const std::string& authority, const std::string& to,
                         const std::string& machine, const std::vector<std::string>& names,
                         int days);

}  // namespace plumeria::os
