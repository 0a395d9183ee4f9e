// A minimal certificate authority for sites that have none: `plumeria cert`.
//
// Threads     All calls block.
// Errors      The message names the file. No existing file is overwritten (Errc::exist).
#pragma once

#include <string>
#include <vector>

#include "base/result.h"

namespace plumeria::os {

// Creates `directory` with ca.crt and ca.key. Anyone who has that key can grant access.
Status make_authority(const std::string& directory, int days);
// Creates the directory `to` with one machine's identity: ca.crt, node.crt and node.key. `names`
// are the host names or addresses by which others connect to it. A pure client needs none.
Status issue_certificate(const std::string& authority, const std::string& to,
                         const std::string& machine, const std::vector<std::string>& names,
                         int days);

}  // namespace plumeria::os
