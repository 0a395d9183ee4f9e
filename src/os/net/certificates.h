// A minimal certificate authority: for sites that have none (`plumeria cert`), and for each store
// on a pool. Certificates and keys are texts in PEM format.
//
// Threads     All calls block.
// Errors      The message names the file. No existing file is overwritten (Errc::exist).
#pragma once

#include <string>
#include <vector>

#include "base/result.h"

namespace plumeria::os {

// Anyone who has the key can grant access.
struct Authority {
  std::string certificate, key;
};
// The identity of one machine or process.
struct Credentials {
  std::string authority;  // the certificate that it trusts
  std::string certificate, key;
};

Authority new_authority(int days);
// `names` are the host names or addresses by which others connect to the machine. A pure client
// needs none. Errc::invalid for a name that is none, Errc::corrupt for an unreadable authority.
Result<Credentials> issue_credentials(const Authority& authority, const std::string& machine,
                                      const std::vector<std::string>& names, int days);

// Creates `directory` with ca.crt and ca.key.
Status make_authority(const std::string& directory, int days);
Result<Authority> read_authority(const std::string& directory);
// Creates `directory` with ca.crt, node.crt and node.key.
Status write_credentials(const Credentials& credentials, const std::string& directory);

}  // namespace plumeria::os
